import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import NIOCore

/// What a request with tracked reads keeps from one evaluation to the next. Confined to the request's loop.
final class Attempts {
    /// How long a request without a deadline is evaluated again.
    static let defaultTimeout = TimeAmount.seconds(30)
    /// How much earlier than its client's deadline a request gives up at most, so the client still gets the reason.
    private static let maxMargin = TimeAmount.milliseconds(250)
    private static let shortestReservation = TimeAmount.milliseconds(20)
    private static let maxDoublings: UInt64 = 6

    let deadline: NIODeadline
    /// How many of its entries have had a conflict.
    private(set) var losses: UInt64 = 0
    /// The index of its first lost entry, or the next index when it first had to wait.
    var seniority: UInt64?
    /// Whether the next evaluation must not see pending writes.
    var needsAppliedState = false
    var footprint = ConflictQueue.Footprint()
    var sideEffects = HookChain.SideEffects()
    /// The plugin whose reads are the reason to wait.
    var reader = ""

    init(until deadline: NIODeadline) { self.deadline = deadline }

    convenience init(_ call: ServerCall) {
        let deadline = call.deadline.map {
            $0 - min(Self.maxMargin, .nanoseconds(($0 - call.arrivedAt).nanoseconds / 10))
        }
        self.init(until: deadline ?? .now() + Self.defaultTimeout)
    }

    /// How long the other members wait for its next entry if this one loses. Each loss doubles the time.
    ///
    /// - Parameter roundTrip: how long an entry of this member takes, which depends on its distance from the leader.
    func reservationMilliseconds(roundTrip: TimeAmount) -> UInt64 {
        UInt64(Duration(max(Self.shortestReservation, roundTrip * 2)).wholeMilliseconds)
            << min(losses, Self.maxDoublings)
    }

    /// Records that its entry at this index has had a conflict.
    func lost(at index: UInt64, readBy plugin: String) {
        seniority = losses == 0 ? index : seniority
        losses += 1
        reader = plugin
        needsAppliedState = false
        footprint.settled = []
    }

    var timeout: RPCStatus {
        RPCStatus(
            .aborted, plugin: reader, "the keys that it reads kept changing until the deadline; nothing is written")
    }
}

/// What plugins add to the entry of one evaluation, from the last hook to the result.
final class ProposedAdditions {
    let encoded: [UInt8]
    /// What the added writes count towards the quota.
    let cost: Int64
    /// The plugin that errors name.
    let plugin: String
    /// The id of the plugin that made each tracked read.
    private let readers: [String]
    private let set: PluginSet
    private var ticket: (queue: ConflictQueue, ticket: PendingWrites.Ticket, since: NIODeadline)?
    /// Set if the entry has tracked reads. `again` starts the next evaluation.
    var retry: (attempts: Attempts, again: () -> Void)?

    init(_ additions: Additions, plugin: String, readers: [String], of set: PluginSet) {
        self.set = set
        encoded = additions.encoded
        cost = QuotaCost.additions(additions)
        self.plugin = plugin
        self.readers = readers
    }

    /// Lets later requests of this loop read the writes.
    func publish(_ ops: [PluginOp], after reads: ReadSet, in queue: ConflictQueue) {
        ticket = (queue, queue.pending.add(ops, after: reads), .now())
    }

    /// Must be called when the request ends, however it ends.
    func finish(isApplied: Bool) {
        if let (queue, ticket, since) = ticket.take() { queue.finish(ticket, isApplied: isApplied, since: since) }
        retry = nil
    }

    /// Records a conflict, and returns what evaluates the request again.
    ///
    /// - Parameter script: counts the conflict if the request runs a procedure, timer or job.
    func lost(_ result: ApplyResult, at index: UInt64, _ script: ScriptStatistics?) -> (
        status: RPCStatus, again: () -> Void
    )? {
        guard let retry, let read = result.unmet.first, readers.indices.contains(read) else { return nil }
        retry.attempts.lost(at: index, readBy: readers[read])
        for case .contention(let contention) in result.scriptEffects {
            (script ?? set[readers[read]]?.shared.hookConflicts)?.noteConflict(at: contention.changedKey)
        }
        let text = "moonraft: keys have changed since plugin \(readers[read]) read them; the request is evaluated again"
        return (RPCStatus(.aborted, text), retry.again)
    }
}
