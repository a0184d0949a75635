import NIOCore

extension Duration {
    /// Ten years. Longer times are cut to it, so that no sum of times overflows.
    package static let maxWait = Duration.seconds(315_360_000)

    /// The instant at which this time has passed.
    var fromNow: ContinuousClock.Instant { .now + min(max(self, .zero), .maxWait) }
}

extension EventLoop {
    func schedule(at instant: ContinuousClock.Instant, _ task: @escaping @Sendable () -> Void) -> Scheduled<Void> {
        scheduleTask(in: TimeAmount(max(.zero, instant - .now)), task)
    }
}
