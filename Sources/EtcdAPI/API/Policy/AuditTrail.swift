// Observes a request from the plugins' decision to its result. Nothing here changes what the request does.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

/// Holds the audit record of a request from the plugins' decision to the result. Confined to the request's loop.
package final class AuditTrail {
    /// How the record is handled. Only unauthenticated requests are summarized (``UnauthenticatedTally``).
    enum Disposition {
        case written
        case summed
        /// Written if the request succeeds or the rate allows it; otherwise summarized.
        case limitedIfRejected
    }

    let outbox: AuditOutbox
    var record: AuditRecord
    private let admittedAt: Instant
    /// Counts the outcome of the request's procedure, timer or job.
    var statistics: ScriptStatistics?
    /// Whether a plugin wants the completed record.
    private let isWanted: Bool
    /// Whether the id of the request leads anywhere: to a plugin's record, or to the error of a script.
    private let isRecorded: Bool
    private let fate: Disposition

    /// - Parameter admittedAt: when the hooks finished.
    init(
        _ outbox: AuditOutbox, _ record: AuditRecord, admittedAt: Instant, isWanted: Bool = true,
        isRecorded: Bool = true,
        fate: Disposition = .written
    ) {
        self.outbox = outbox
        self.record = record
        self.admittedAt = admittedAt
        self.isWanted = isWanted
        self.isRecorded = isRecorded && fate != .summed
        self.fate = fate
    }

    /// Records the decisions about preconditions that did not hold. Must be called before ``completed(_:revision:index:term:)``.
    func decidedAtApply(_ decisions: [DecisionRecord], isDenied: Bool) {
        record.decisions += decisions
        if isDenied { record.isAllowed = false }
    }

    /// Records that the write has no result.
    func failed(with error: NodeError) {
        record.isOutcomeUnknown = [.timedOut, .timedOutByLeaderFailure, .leaderChanged, .stopped].contains(error)
    }

    var requestID: String { outbox.memberPrefix + record.id }

    /// The rejection as the client gets it, with the id under which `moonraft audit query` finds the request.
    ///
    /// Clients compare etcd's error messages, so only plugin messages end with the id. The trailing metadata always has
    /// it.
    func shown(_ status: RPCStatus, on call: ServerCall? = nil) -> RPCStatus {
        if !isRecorded { return status }
        let id = requestID
        call?.addTrailers([(Trailer.requestID, id)])
        return status.plugin == nil ? status : status.appending(" [id \(id)]")
    }

    /// Records the result of the request after its response was sent. Must be called once.
    package func completed(_ status: RPCStatus, revision: Int64 = 0, index: UInt64 = 0, term: UInt64 = 0) {
        if let statistics, let outcome = outcome(status) { statistics.note(outcome, now: timeSince1970().inSeconds) }
        if !isWanted && fate != .summed { return }
        let now = Instant.now
        record.stage = .completed
        record.microseconds = timeSince1970().wholeMicroseconds
        record.code = Int(status.code.rawValue)
        record.message = status.message
        // Plugin conditions and changed permissions are evaluated when the write is applied.
        if status.code != .ok && status.isDenial { record.isAllowed = false }
        record.resultRevision = revision
        record.index = index
        record.term = term
        record.raftMicroseconds = (now - admittedAt).wholeMicroseconds
        record.totalMicroseconds = record.hooksMicroseconds &+ record.raftMicroseconds
        let isLimited = fate == .limitedIfRejected && status.code != .ok
        if isLimited { record.isOfUnauthenticatedClient = true }
        if fate == .summed || (isLimited && !outbox.node.admitsUnauthenticated()) { return outbox.sum(record) }
        outbox.add(record)
    }

    /// Nil if the script runs again, here or on another member.
    private func outcome(_ status: RPCStatus) -> ScriptStatistics.Outcome? {
        if status.code == .ok { return .success }
        if status.reason == .pluginsChanged || status.reason == .timerStepTaken { return nil }
        if status.isOfCluster, record.identity.source == .timer { return nil }
        let isDecision =
            status.isDenial && status.code != .aborted && !record.decisions.contains { $0.verdict == .error }
        return isDecision && record.request.rpc == .call ? .rejection : .failure
    }
}

extension RPCStatus {
    /// Whether a conflict or the state of the cluster is the reason, which says nothing about a timer or a job.
    var isOfCluster: Bool {
        code == .unavailable || code == .aborted || [.noLeader, .overloaded, .interrupted].contains(reason)
    }

    /// Whether a plugin, a missing permission or a wrong credential is the reason.
    fileprivate var isDenial: Bool {
        plugin != nil || code == .permissionDenied || code == .unauthenticated || self == .authenticationFailed
    }
}
