// Follows a request from the plugins' decision to its result: its requirements, its additions and its audit record.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

/// Holds the audit record of a request from the plugins' decision to the result. Confined to the request's loop.
final class AuditTrail {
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
    /// What plugins require for the write; nil if they require nothing.
    private let requirements: RequestRequirements?
    /// What plugins add to the write; nil if they add nothing.
    let additions: ProposedAdditions?
    /// The fields of the response after its header, if they do not come from the command. A procedure has these.
    var response: [UInt8]?
    /// Counts the outcome of the request's procedure, timer or job.
    var statistics: ScriptStatistics?
    /// Whether a plugin wants the completed record.
    private let isWanted: Bool
    /// Whether the id of the request leads anywhere: to a plugin's record, or to the error of a script.
    private let isRecorded: Bool
    private let fate: Disposition

    /// - Parameter admittedAt: when the hooks finished.
    init(
        _ outbox: AuditOutbox, _ record: AuditRecord, admittedAt: Instant, _ requirements: RequestRequirements? = nil,
        _ additions: ProposedAdditions? = nil, isWanted: Bool = true, isRecorded: Bool = true,
        fate: Disposition = .written
    ) {
        self.outbox = outbox
        self.record = record
        self.admittedAt = admittedAt
        self.requirements = requirements
        self.additions = additions
        self.isWanted = isWanted
        self.isRecorded = isRecorded && fate != .summed
        self.fate = fate
    }

    /// The log entry with the requirements and additions, if there are any.
    func entry(for command: [UInt8]) -> [UInt8] {
        Command.entry(command, requirements: requirements?.encoded, additions: additions?.encoded)
    }

    /// Evaluates the request again if its entry has had a conflict. That ends this trail.
    ///
    /// - Returns: whether it has had one.
    func retriesConflict(_ result: ApplyResult, index: UInt64, term: UInt64, _ call: ServerCall) -> Bool {
        guard result.error == .conflict, let (status, again) = additions?.lost(result, at: index, statistics.take())
        else { return false }
        completed(status, revision: result.revision, index: index, term: term)
        call.dropTrailers()
        again()
        return true
    }

    /// Records the requirements that were not met, and warns the client of those that are only advisory. Must be called
    /// before ``completed(_:revision:index:term:)``.
    ///
    /// - Returns: the error of the plugin that forbids the write; nil if the write was applied.
    func failed(_ unmet: [Int], _ call: ServerCall) -> RPCStatus? {
        guard !unmet.isEmpty, let requirements else { return nil }
        let outcome = requirements.failed(unmet, record.request, record.identity)
        record.decisions += outcome.decisions
        outbox.recent.note(outcome.decisions, record.request, record.identity)
        if !outcome.warnings.isEmpty { call.addTrailers(outcome.warnings.map { (Trailer.warning, $0) }) }
        guard let denial = outcome.denial else { return nil }
        record.isAllowed = false
        return denial
    }

    /// Records that the write has no result, and returns the client's error.
    func failed(with error: NodeError) -> RPCStatus {
        record.isOutcomeUnknown = [.timedOut, .timedOutByLeaderFailure, .leaderChanged, .stopped].contains(error)
        return RPCStatus(error)
    }

    /// The rejection as the client gets it, with the id under which `moonraft audit query` finds the request.
    ///
    /// Clients compare etcd's error messages, so only plugin messages end with the id. The trailing metadata always has
    /// it.
    func shown(_ status: RPCStatus, on call: ServerCall? = nil) -> RPCStatus {
        if !isRecorded { return status }
        let id = outbox.memberPrefix + record.id
        call?.addTrailers([(Trailer.requestID, id)])
        return status.plugin == nil ? status : status.appending(" [id \(id)]")
    }

    /// Records the result of the request after its response was sent. Must be called once.
    func completed(_ status: RPCStatus, revision: Int64 = 0, index: UInt64 = 0, term: UInt64 = 0) {
        additions?.finish(isApplied: status.code == .ok)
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
        let isDecision =
            status.isDenial && status.code != .aborted && !record.decisions.contains { $0.verdict == .error }
        return isDecision && record.request.rpc == .call ? .rejection : .failure
    }
}

extension RPCStatus {

    /// Whether a plugin, a missing permission or a wrong credential is the reason.
    fileprivate var isDenial: Bool {
        plugin != nil || code == .permissionDenied || code == .unauthenticated || self == .authenticationFailed
    }
}

extension Command {
    /// The log entry for a command with what plugins require and add, both encoded.
    static func entry(_ command: [UInt8], requirements: [UInt8]?, additions: [UInt8]?) -> [UInt8] {
        let entry = requirements.map { requiring($0, for: command) } ?? command
        return additions.map { adding($0, to: entry) } ?? entry
    }
}
