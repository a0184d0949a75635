import CMoonraftTerminal
import DequeModule
import Glibc
import Synchronization

/// Shows the progress of a long operation on standard error. Writes nothing if that is not a terminal, so scripts and
/// logs stay clean.
///
///     let bar = ProgressBar("Saving", of: size)
///     defer { bar.erase() }
///     … bar.move(to: done) …
///
/// For one thread. Call ``erase()`` before anything else is printed; the next move draws the bar again.
package final class ProgressBar {
    /// The time between two redraws.
    private static let pause = Duration.milliseconds(100)
    /// Work that finishes within this time gets no bar.
    private static let initialDelay = Duration.milliseconds(300)

    private var meter: ProgressMeter
    package let isShown: Bool
    private var isDrawn = false
    private var next: ContinuousClock.Instant

    /// - Parameters:
    ///   - done: the amount already done, for work that resumes.
    ///   - total: nil while it is unknown.
    package init(_ title: String, in unit: ProgressMeter.Unit = .bytes, done: UInt64 = 0, of total: UInt64? = nil) {
        let now = ContinuousClock.now
        meter = ProgressMeter(title, in: unit, done: done, of: total, at: now)
        next = now + Self.initialDelay
        isShown = Self.isTerminal
    }

    /// - Parameter total: the new total. Nil leaves the old one.
    package func move(to done: UInt64, of total: UInt64? = nil) {
        guard isShown else { return }
        let now = ContinuousClock.now
        guard now >= next else { return }
        next = now + Self.pause
        meter.move(to: done, of: total, at: now)
        // The last column stays free, because some terminals begin a new line after it.
        var columns: Int32 = 80
        var rows: Int32 = 24
        _ = moonraft_terminal_size(STDERR_FILENO, &columns, &rows)
        write("\r" + meter.line(width: Int(columns) - 1) + "\u{1B}[K")
        isDrawn = true
    }

    /// Removes the bar from the screen.
    package func erase() {
        if isDrawn { write("\r\u{1B}[K") }
        isDrawn = false
    }

    private static var isTerminal: Bool {
        guard isatty(STDERR_FILENO) == 1 else { return false }
        return getenv("TERM").map { String(cString: $0) } != "dumb"
    }

    private func write(_ text: String) {
        // A bar that cannot be drawn must not disturb the work.
        _ = Array(text.utf8).withUnsafeBytes { Glibc.write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }
}

/// Work in several steps, each with a bar of its own.
package final class ProgressSteps: Sendable {
    private struct State {
        var step = ""
        var bar: ProgressBar?
    }

    private let state = Mutex(State())

    package init() {}

    /// Shows the progress of a step. A new name begins a new bar.
    @Sendable package func move(_ step: String, to done: UInt64, of total: UInt64) {
        state.withLock { state in
            if state.bar == nil || step != state.step {
                state.bar?.erase()
                state.bar = ProgressBar(step, of: total)
                state.step = step
            }
            state.bar?.move(to: done, of: total)
        }
    }

    /// Runs all steps and leaves no bar behind.
    package func run<Result>(_ work: () throws -> Result) rethrows -> Result {
        defer { state.withLock { $0.bar?.erase() } }
        return try work()
    }
}

/// The progress and rate of a long operation, and the line that shows them. Uses no clock and no terminal.
package struct ProgressMeter: Sendable {
    package enum Unit: Sendable {
        case bytes
        /// Named items, such as `records`.
        case count(String)
    }

    /// The rate is that of the last seconds, because disks and networks change their pace.
    private static let window = Duration.seconds(10)
    private static let maxBarLength = 30
    private static let shortestBar = 10

    private let title: String
    private let unit: Unit
    private let start: ContinuousClock.Instant
    private var now: ContinuousClock.Instant
    private var marks: Deque<(at: ContinuousClock.Instant, done: UInt64)>
    private var done: UInt64
    /// Nil if it is unknown.
    private var total: UInt64?

    /// - Parameter done: the amount already done, for work that resumes.
    package init(
        _ title: String, in unit: Unit = .bytes, done: UInt64 = 0, of total: UInt64? = nil,
        at start: ContinuousClock.Instant
    ) {
        self.title = title
        self.unit = unit
        self.start = start
        self.done = done
        self.total = total
        now = start
        marks = [(start, done)]
    }

    /// - Parameter total: the new total. Nil leaves the old one.
    package mutating func move(to done: UInt64, of total: UInt64? = nil, at now: ContinuousClock.Instant) {
        self.done = done
        self.total = total ?? self.total
        self.now = now
        marks.append((now, done))
        // The first mark is the last one before the window, so that the rate covers all of it.
        while marks.count > 2, now - marks[1].at >= Self.window { marks.removeFirst() }
    }

    /// In units per second. Nil in the first half second, and while there is no progress.
    package var rate: Double? {
        guard let first = marks.first, now - first.at >= .milliseconds(500), done > first.done else { return nil }
        return Double(done - first.done) / ((now - first.at) / .seconds(1))
    }

    /// The time that is left at this rate.
    package var left: Duration? {
        guard let rate, let total, total >= done else { return nil }
        let seconds = Double(total - done) / rate
        return seconds < 1e9 ? .seconds(seconds) : nil
    }

    /// For example `Saving  [=====>     ]  45 %  512 MB of 1.1 GB  84 MB/s  7 s left`. What does not fit into `width`
    /// characters is left out from the end.
    package func line(width: Int) -> String {
        var parts: [String] = []
        if let total {
            let share = total > 0 ? min(1, Double(done) / Double(total)) : 1
            parts.append("\(Int(share * 100)) %")
            parts.append("\(amount(done)) of \(amount(total))\(suffix)")
        } else if done > 0 {
            parts.append(amount(done) + suffix)
        }
        if let rate { parts.append(amount(UInt64(exactly: rate.rounded()) ?? .max) + "/s") }
        // The elapsed time stays in seconds, because it may be all that moves.
        parts.append(
            left.map { Quantity.period($0 / .seconds(1)) + " left" } ?? "\((now - start).components.seconds) s")

        var line = title
        for part in parts where line.count + 2 + part.count <= width { line += "  " + part }
        let room = min(Self.maxBarLength, width - line.count - 4)
        guard let total, room >= Self.shortestBar else { return String(line.prefix(max(0, width))) }
        let bar = Self.bar(done: done, total: total, width: room)
        return "\(title)  \(bar)" + line.dropFirst(title.count)
    }

    private static func bar(done: UInt64, total: UInt64, width: Int) -> String {
        let share = total > 0 ? min(1, Double(done) / Double(total)) : 1
        let filled = Int(share * Double(width))
        let head = filled < width ? ">" : ""
        let full = String(repeating: "=", count: filled) + head
        return "[" + full + String(repeating: " ", count: width - full.count) + "]"
    }

    private func amount(_ value: UInt64) -> String {
        if case .bytes = unit { ByteSize.text(value) } else { "\(value)" }
    }

    private var suffix: String {
        if case .count(let name) = unit { " " + name } else { "" }
    }
}
