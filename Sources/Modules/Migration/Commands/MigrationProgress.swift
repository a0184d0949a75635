import MoonraftBase
import MoonraftCommandKit
import MoonraftProgress

/// Tells the user how far the copy of etcd has come.
final class MigrationProgress {
    /// How often to print the revision once the new cluster has caught up.
    private static let quietInterval = Duration.seconds(60)

    private let session: Session
    /// Replaces the line per second on a terminal, until the new cluster has caught up.
    private let bar = ProgressBar("Copying", in: .count("revisions"))
    private var reportedAt = ContinuousClock.now
    private var recordCount = 0
    /// etcd's revision when it was last queried.
    private var goal: Int64 = 0
    /// Whether the copy has ever caught up.
    private(set) var isLevel = false

    init(_ session: Session) { self.session = session }

    func erase() { bar.erase() }

    func announce(_ text: String) {
        bar.erase()
        session.line(text)
    }

    func warn(_ text: String) {
        bar.erase()
        session.warn("Warning: \(text)")
    }

    func expect(_ revision: Int64) { goal = revision }

    func reachLevel() {
        isLevel = true
        announce("caught up with etcd")
    }

    func note(_ revision: Int64, addedRecords: Int) {
        recordCount += addedRecords
        if bar.isShown || ContinuousClock.now - reportedAt > .seconds(1) { report(revision) }
    }

    func report(_ revision: Int64) {
        let now = ContinuousClock.now
        if isLevel, now - reportedAt < Self.quietInterval { return }
        let end = max(goal, revision)
        if bar.isShown, !isLevel { return bar.move(to: UInt64(max(0, revision)), of: UInt64(max(0, end))) }
        let seconds = (now - reportedAt).inSeconds
        let rate = seconds > 0 ? Int(Double(recordCount) / seconds) : 0
        if rate > 0 || !isLevel { announce("revision \(revision) of \(end), \(rate) records/s") }
        reportedAt = now
        recordCount = 0
    }
}

/// Limits the rate of the migration, so that etcd and its disk have time for its clients. The new cluster may well be
/// on the same machines.
struct Pace {
    /// Nil for no limit.
    private let bytesPerSecond: Int64?
    private var due = ContinuousClock.now

    init(bytesPerSecond: Int64?) { self.bytesPerSecond = bytesPerSecond }

    var isLimited: Bool { bytesPerSecond != nil }

    /// Call it after each unit of work. Waits until the next one may begin.
    mutating func rest(after bytes: Int) async {
        guard let bytesPerSecond else { return }
        due += .nanoseconds(Int64(bytes) * 1_000_000_000 / bytesPerSecond)
        let now = ContinuousClock.now
        if due > now { try? await Task.sleep(until: due) } else { due = now }
    }
}
