import MoonraftBase

/// Pauses between attempts that vary, so that clients do not retry in step.
struct JitteredBackoff: Sendable {
    private var backoff: Backoff

    /// The default limit is short, because a lease may end during a pause.
    init(first: Duration = .milliseconds(20), max: Duration = .milliseconds(400)) {
        backoff = Backoff(first: first, max: max)
    }

    mutating func next() -> Duration { backoff.next() * Double.random(in: 0.5...1) }

    mutating func sleep() async throws { try await Task.sleep(for: next()) }
}
