import MoonraftBase

/// Decides what to do with a batch after its outcome, and how large the next one is. A pure value.
///
/// A receiver may reject a batch because of a single line. So the batch is halved until one line is left, which becomes
/// a dead letter. If delivery fails, half of the lines are retried with exponential backoff, starting at 0.2 s.
struct ExportPacer: Sendable, Equatable {
    static let waits = Backoff(first: .milliseconds(200), max: .seconds(30))
    /// The longest delay that a receiver can request, in seconds.
    static let maxRequest = 600.0

    enum Step: Equatable, Sendable {
        /// The first lines were received. Continue with the next ones.
        case drop(Int)
        /// Retry with a smaller batch.
        case divide
        case wait(Double)
        /// Write these lines to the dead-letter file.
        case bury(String)
    }

    private let maxLines: Int
    /// Seconds after which undelivered lines become dead letters; 0: never.
    private let patience: Double
    /// The maximum number of lines in the next batch.
    private(set) var lines: Int
    private(set) var problem: String?
    private var backoff = waits
    private var failingSince: Double?

    init(maxLines: Int, patience: Double) {
        self.maxLines = max(1, maxLines)
        self.patience = patience
        lines = self.maxLines
    }

    /// Call it when the backlog is empty. It resets the retry deadline and the backoff for later lines.
    mutating func forgetFailures() {
        failingSince = nil
        backoff.reset()
    }

    /// - Parameters:
    ///   - now: monotonic seconds.
    ///   - jitter: from 0 to 1, so members do not retry at the same moment.
    mutating func next(after outcome: ExportOutcome, of count: Int, now: Double, jitter: Double) -> Step {
        switch outcome {
        case .received(let received):
            problem = nil
            failingSince = nil
            backoff.reset()
            lines = min(maxLines, max(lines, received) * 2)
            return .drop(received)
        case .busy(let seconds): return .wait(seconds)
        case .rejected(let text):
            failingSince = nil
            backoff.reset()
            guard count > 1 else { return .bury(text) }
            lines = max(1, count / 2)
            return .divide
        case .failed(let text, let after):
            problem = text
            let since = failingSince ?? now
            failingSince = since
            if patience > 0 && now - since >= patience {
                failingSince = now
                return .bury(text)
            }
            // A slow receiver may manage fewer lines in time.
            lines = max(1, count / 2)
            let asked = min(after ?? 0, Self.maxRequest)
            return .wait(max(asked, backoff.next().inSeconds * (0.75 + jitter / 2)))
        }
    }
}
