// Activity on this member: plugin decisions and audit records.

import FoundationEssentials
import MoonraftAdminWire
import MoonraftAuditSearch
import MoonraftBase
import MoonraftPluginHost
import MoonraftThreads
import MoonraftWire

/// Builds the messages of `Console.Activity`. Confined to the feed's thread.
final class ConsoleActivity {
    /// Decisions and lines that a new viewer gets.
    private static let keptDecisions = 100
    private static let keptRecords = 100

    private let policy: PolicyEngine?
    private var tail: AuditFollower?
    private var isWatched = false
    private var state = Moonraftpb_ConsoleActivityResponse()
    private var sentState = Moonraftpb_ConsoleActivityResponse()
    private var decisions: [Moonraftpb_PluginDecision] = []
    private var records: [String] = []
    /// What has happened since the last message; nil if nothing has.
    private(set) var changes: [UInt8]?

    init(policy: PolicyEngine?) {
        self.policy = policy
    }

    /// Called when the first viewer connects.
    func begin() {
        if isWatched { return }
        isWatched = true
        policy?.decisions.watch(true)
        tail = policy.map { AuditFollower(directory: $0.sinkDirectory) }
        update()
    }

    /// Called when the last viewer disconnects.
    func end() {
        guard isWatched else { return }
        isWatched = false
        policy?.decisions.watch(false)
        tail = nil
        decisions = []
        records = []
        changes = nil
    }

    func update() {
        guard isWatched else { return }

        state.plugins = policy?.listJSON ?? "[]"
        let made = policy?.decisions.take() ?? RecentDecisions.Batch()
        let written = tail?.read() ?? AuditTail.Lines()
        decisions = Array((decisions + made.decisions).suffix(Self.keptDecisions))
        records = Array((records + written.lines).suffix(Self.keptRecords))
        if state == sentState && made.decisions.isEmpty && written.lines.isEmpty {
            changes = nil
            return
        }
        var message = state
        if state.plugins == sentState.plugins { message.plugins = "" }
        message.decisions = made.decisions
        message.moreDecisions = made.more
        message.records = written.lines
        message.moreRecords = written.isCut
        sentState = state
        changes = message.encoded
    }

    /// For a new viewer: the current state and recent activity.
    var everything: [UInt8] {
        var message = state
        message.decisions = decisions
        message.records = records
        return message.encoded
    }
}

// Reads new audit records for the console without blocking on their disk.

/// Runs each read of an ``AuditTail`` on a separate thread. While a read hangs, the console gets no records, but it
/// still gets all other data. Confined to the feed's thread.
final class AuditFollower {
    private static let maxWait: Duration = .milliseconds(250)

    /// Nil while a thread reads.
    private var tail: AuditTail?
    private let results = Mailbox<Handover<(tail: AuditTail, lines: AuditTail.Lines)>>(capacity: 1)

    init(directory: String) { tail = AuditTail(directory: directory) }

    /// The lines since the last call. The lines of a slow read come with a later call.
    func read() -> AuditTail.Lines {
        if let idle = tail.take().map(Handover.init) {
            OwnedThread(name: "console-audit") { [results] in
                var tail = idle.value
                let lines = tail.read()
                results.post(Handover((tail, lines)))
            }.detach()
        }
        var finished: [Handover<(tail: AuditTail, lines: AuditTail.Lines)>] = []
        results.take(into: &finished, deadline: Instant.now + Self.maxWait)
        tail = finished.first?.value.tail
        return finished.first?.value.lines ?? AuditTail.Lines()
    }
}
