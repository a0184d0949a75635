import Glibc
import MoonraftBase
import MoonraftThreads
import Synchronization

/// Decides from the syncs of the log and from late writes how long background work must pause. It reads no clock.
struct PaceController {
    static let period = Duration.milliseconds(100)
    /// Work pauses for at most this multiple of its own time, so it always ends.
    static let maxFactor = 4.0
    /// Without a sync for this long, nobody writes.
    private static let idleTime = Duration.seconds(1)

    private var factor = 0.0
    private var lastSync = Instant.distantPast
    private var periodEnd = Instant.distantPast
    private var isPeriodSlow = false
    private var signal = LatencySignal(.syncs)

    mutating func synced(in time: Duration, now: Instant) {
        if now >= periodEnd {
            if !isPeriodSlow { factor *= 0.8 }
            isPeriodSlow = false
            periodEnd = now + Self.period
        }
        lastSync = now
        let latency = time.wholeNanoseconds
        signal.observe(nanoseconds: latency, now: now)
        if signal.isLate(nanoseconds: latency) { slowDown() }
    }

    /// Call it when clients have felt a delay.
    mutating func slowDown() {
        if isPeriodSlow { return }
        isPeriodSlow = true
        factor = min(max(2 * factor, 1), Self.maxFactor)
    }

    func isIdle(now: Instant) -> Bool { now > lastSync + Self.idleTime }

    /// How many times as long as it has run, work must pause now.
    func factor(now: Instant) -> Double { isIdle(now: now) ? 0 : factor }

    /// The pause after work that has taken this time.
    func pause(after work: Duration, now: Instant) -> Duration { work * factor(now: now) }
}

/// Lets copies, scrubs and other work that no write waits for give way to writes, which need the same disk and processors. Any
/// thread.
package final class BackgroundPacer: Sendable {
    /// A thread must notice in time that it should stop.
    private static let maxPause = Duration.milliseconds(250)

    private let controller = Mutex(PaceController())
    private let pausedNanoseconds = Atomic<Int64>(0)

    package init() {}

    /// The time for which all threads together have paused.
    package var pausedTime: Duration { .nanoseconds(pausedNanoseconds.load(ordering: .relaxed)) }

    /// For work that cannot block: how many times as long as it has run, it should pause.
    var factor: Double { controller.withLock { $0.factor(now: .now) } }

    var isLogIdle: Bool { controller.withLock { $0.isIdle(now: .now) } }

    func noteSync(_ time: Duration, endedAt now: Instant) { controller.withLock { $0.synced(in: time, now: now) } }

    /// Call it when a small write has taken much longer than usual, for whatever reason.
    package func noteLateWrite() { controller.withLock { $0.slowDown() } }

    /// Blocks for a while if writes are slow. Call it after each step of a few milliseconds, with no lock held.
    ///
    /// - Parameter start: when the step began.
    package func giveWay(after start: Instant) {
        let now = Instant.now
        let pause = min(controller.withLock { $0.pause(after: now - start, now: now) }, Self.maxPause)
        guard pause.wholeMicroseconds > 0 else { return }
        pausedNanoseconds.add(pause.wholeNanoseconds, ordering: .relaxed)
        usleep(UInt32(pause.wholeMicroseconds))
    }

    /// The steps of one job. One thread may use it.
    package final class Steps {
        private let pacer: BackgroundPacer
        private var start = Instant.now

        fileprivate init(_ pacer: BackgroundPacer) { self.pacer = pacer }

        /// Ends a step, and begins the next.
        package func giveWay() {
            pacer.giveWay(after: start)
            begin()
        }

        /// Call it after a wait, which is no work.
        package func begin() { start = .now }
    }

    package func steps() -> Steps { Steps(self) }
}
