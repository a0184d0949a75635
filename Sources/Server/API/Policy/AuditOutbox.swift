// Passes audit records from an event loop to the plugin thread.

import Node
import Plugins
import RPC

/// Collects the audit records of one loop turn and sends them together. Confined to one event loop.
final class AuditOutbox {
    private let thread: PluginThread
    private let loop: ServerLoop
    private let waiters: AuditWaiters
    /// A pool of records for requests in progress.
    var entries = AuditEntryPool()
    /// Records of this turn for which no request waits. They are sent when the turn ends, or when there are
    /// ``gatherLimit``. Those in `waiting` come after those in `gathered` and in the scribe.
    private var waiting: [AuditEntry] = []
    private var gathered = AuditBatch()
    private static let gatherLimit = 256
    private static let gatherBytes = 1 << 20
    /// Writes records for the plugins that leave this to the node.
    private var scribe = RecordScribe()
    private var requestNumber: UInt64 = 0
    /// Prefix of the ids of this loop's requests.
    private let idPrefix: [UInt8]

    /// What comes before the ids where people see them: `MEMBER/`, or nothing.
    let memberPrefix: String

    /// Gets the decisions that fall when a write is applied.
    let recent: RecentDecisions

    /// Sums up the requests of strangers, and describes sets of plugins.
    var node: NodeAudit { thread.nodeAudit }

    /// - Parameter startID: identifies this run of the process, so that request ids stay unique after a restart.
    init(
        _ thread: PluginThread, _ loop: ServerLoop, _ recent: RecentDecisions, startID: String, memberPrefix: String
    ) {
        self.thread = thread
        self.recent = recent
        self.memberPrefix = memberPrefix
        self.loop = loop
        waiters = AuditWaiters(thread, loop)
        idPrefix = Array("\(startID)-\(loop.index).".utf8)
        loop.turnEnded = { [unowned self] in handOverGathered() }
    }

    deinit { handOverGathered() }

    /// Sets the plugins.
    func use(_ set: PluginSet) {
        handOverGathered()
        scribe = RecordScribe(set)
    }

    /// Queues a record for which no request waits. The caller must not use the entry afterwards, because another
    /// request may reuse it.
    func handOver(_ entry: AuditEntry) {
        // The records are written after the replies of this turn have gone out, so that clients need not wait for that.
        waiting.append(entry)
        // While the node stops, the loop no longer ends turns, but answers still arrive. Then send records at once.
        if waiting.count >= Self.gatherLimit || entry.bytes > AuditEntryPool.keptBytes || loop.turnEnded == nil {
            return handOverGathered()
        }
        if waiting.count == 1 { loop.gathered() }
    }

    /// Queues a copy of a record for which no request waits. The caller keeps the entry for the next stage.
    func handOverCopy(_ entry: AuditEntry) {
        if entry.bytes > AuditEntryPool.keptBytes && scribe.othersUse(entry) {
            return handOver(AuditEntry(entry.record))
        }
        gatherWaiting()
        gather(entry)
        if loop.turnEnded == nil { sendGathered() } else { loop.gathered() }
    }

    /// Counts a record in the next summary and in metrics instead of writing it. The caller must not use the entry
    /// afterwards.
    func sum(_ entry: AuditEntry) {
        node.sum(entry.record)
        scribe.take(entry, isWritten: false)
        entries.give(entry)
        if loop.turnEnded != nil { loop.gathered() }
    }

    private func handOverGathered() {
        gatherWaiting()
        sendGathered()
    }

    private func gatherWaiting() {
        if waiting.isEmpty { return }
        for entry in waiting {
            if entry.bytes > AuditEntryPool.keptBytes && scribe.othersUse(entry) {
                scribe.take(entry)
                sendGathered()
                thread.audit(entry)
            } else {
                gather(entry)
                entries.give(entry)
            }
        }
        waiting.removeAll(keepingCapacity: true)
    }

    private func gather(_ entry: AuditEntry) {
        scribe.take(entry)
        if scribe.othersUse(entry) { gathered.append(entry) }
        if max(gathered.count, scribe.count) >= Self.gatherLimit || scribe.bytes >= Self.gatherBytes { sendGathered() }
    }

    private func sendGathered() {
        if let lines = scribe.finish() { thread.audit(lines) }
        if gathered.count == 0 { return }
        thread.audit(gathered)
        gathered = AuditBatch()
    }

    /// Whether a required plugin may write this record, so that its request must wait.
    func isRequired(_ entry: AuditEntry) -> Bool { scribe.isRequired(entry) }

    /// Calls `body` with nil once the record is written, or with an error text.
    func whenWritten(_ record: AuditEntry, _ body: @escaping (String?) -> Void) {
        // Send earlier records first to keep the order.
        gatherWaiting()
        scribe.take(record)
        sendGathered()
        waiters.wait(for: record, body)
    }

    /// Returns a new request id.
    func nextRequestID() -> String {
        requestNumber &+= 1
        return makeID(requestNumber)
    }

    /// The format is `START-LOOP.NUMBER`, with the number in base 36. For the first million requests, the id has at
    /// most 15 bytes, which a String stores without an allocation.
    private func makeID(_ number: UInt64) -> String {
        var digits = 1
        var rest = number / 36
        while rest > 0 {
            digits += 1
            rest /= 36
        }
        return String(unsafeUninitializedCapacity: idPrefix.count + digits) { out in
            _ = out.update(fromContentsOf: idPrefix)
            var rest = number
            for i in stride(from: idPrefix.count + digits - 1, through: idPrefix.count, by: -1) {
                let digit = UInt8(truncatingIfNeeded: rest % 36)
                out[i] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") - 10 + digit
                rest /= 36
            }
            return idPrefix.count + digits
        }
    }
}
