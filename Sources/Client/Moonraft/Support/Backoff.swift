/// Pauses between attempts. They double up to a limit, and vary, so that clients do not retry in step.
struct Backoff: Sendable {
    private var current: Duration
    private let longest: Duration

    /// The default limit is short, because a lease may end during a pause.
    init(first: Duration = .milliseconds(20), longest: Duration = .milliseconds(400)) {
        current = first
        self.longest = longest
    }

    mutating func next() -> Duration {
        defer { current = min(current * 2, longest) }
        return current * Double.random(in: 0.5...1)
    }

    mutating func sleep() async throws { try await Task.sleep(for: next()) }
}
