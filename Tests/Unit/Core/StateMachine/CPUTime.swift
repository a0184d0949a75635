import Glibc

/// The CPU time that this thread needs for `work`. Unlike the time on a clock, it does not grow on a busy machine.
func cpuTime(of work: () -> Void) -> Duration {
    func used() -> Duration {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }
    let before = used()
    work()
    return used() - before
}
