// Observes a request from the plugins' decision to its result. Nothing here changes what the request does.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire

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

// Adds the effects of a request to its audit record. They come from the response and the command's result.

extension AuditTrail {
    /// Records what a command did. Must be called before ``completed(_:revision:index:term:)``.
    func applied(_ result: ApplyResult) {
        if case .leaseRevoked(_, _, let keys) = result.effect { record.deleted = Int64(keys) }
        guard result.error == nil else {
            // A full database or a response that is too large fails the request after its changes.
            record.isAppliedDespiteError = result.events != nil
            return
        }
        switch record.request.rpc {
        case .txn: result.body.withUnsafeBytes(ran)
        case .deleteRange: record.deleted = result.body.withUnsafeBytes { try? TxnEffects.deleted($0) }
        case .leaseRevoke: revoked(result.events)
        case .pluginPush:
            if let pushed = try? Moonraftpb_PluginPutSetResponse(serializedBytes: result.body) {
                describe("set \(pushed.number)", outbox.node.details(ofSet: pushed.number))
            }
        case .pluginActivate, .pluginRollback, .pluginDeactivate:
            if let begun = try? Moonraftpb_PluginActivateResponse(serializedBytes: result.body).activation {
                let details = outbox.node.details(ofSet: begun.set) + [("activation", .counter(begun.id))]
                describe("set \(begun.set)", details)
                outbox.node.remember(begun.id, by: record.identity)
            }
        default: break
        }
    }

    private func revoked(_ batch: EventBatch?) {
        var keys: [[UInt8]] = []
        if let batch {
            for (position, event) in batch.events.enumerated() where batch.plugin(of: position) == nil {
                keys.append(Array(batch.bytes[event.key]))
            }
        }
        record.request.showRevokedKeys(keys, count: keys.count)
    }

    /// Records which operations of a transaction ran.
    ///
    /// - Parameter response: the fields of its TxnResponse.
    func ran(_ response: UnsafeRawBufferPointer) { (try? TxnEffects(response))?.mark(&record) }

    /// Records the lease of a grant, which the member may have chosen.
    func name(lease: Int64) { record.request.lease = lease }

    /// Records details that only the service knows.
    package func describe(_ name: String? = nil, _ details: AuditRecord.Details) {
        if let name { record.request.name = name }
        record.details += details
    }
}

/// What a transaction did, by the paths of its operations (`success.0.failure.1`).
struct TxnEffects {
    /// The branch that each transaction took, by the start of the paths in it: "" for the outermost, `success.0.` for a
    /// nested one. A nested transaction that did not run is missing.
    private var branches: [Substring: AuditRecord.Branch] = [:]
    private var deleted: [String: Int64] = [:]

    init(_ response: UnsafeRawBufferPointer) throws(DecodeError) { try read(response, at: "") }

    /// TxnResponse {2 succeeded, 3 responses*}, with ResponseOp {1 range, 2 put, 3 delete, 4 txn}. This member wrote the
    /// response, so it is nested no deeper than the request.
    private mutating func read(_ response: UnsafeRawBufferPointer, at start: String) throws(DecodeError) {
        var branch = AuditRecord.Branch.failure
        var responses: [UnsafeRawBufferPointer] = []
        var reader = ProtoReader(response)
        while let tag = try reader.next() {
            switch tag.field {
            case 2: branch = try reader.bool(tag) ? .success : .failure
            case 3: responses.append(try reader.slice(tag))
            default: try reader.skip(tag)
            }
        }
        branches[start[...]] = branch
        for (index, response) in responses.enumerated() {
            var reader = ProtoReader(response)
            guard let tag = try reader.next(), tag.field >= 3 else { continue }
            let path = "\(start)\(branch.rawValue).\(index)"
            let inner = try reader.slice(tag)
            if tag.field == 3 { deleted[path] = try Self.deleted(inner) } else { try read(inner, at: path + ".") }
        }
    }

    /// DeleteRangeResponse {2 deleted}.
    static func deleted(_ response: UnsafeRawBufferPointer) throws(DecodeError) -> Int64 {
        var reader = ProtoReader(response)
        while let tag = try reader.next() {
            if tag.field == 2 { return try reader.int64(tag) }
            try reader.skip(tag)
        }
        return 0
    }

    func mark(_ record: inout AuditRecord) {
        record.branch = branches[""]
        if !deleted.isEmpty { record.deleted = deleted.values.reduce(0, +) }
        for i in record.request.ops.indices {
            let path = record.request.ops[i].path
            // An added write has the path of the operation with which it runs, or none.
            record.request.ops[i].isSkipped = !path.isEmpty && !ran(path)
            if record.request.ops[i].author == nil { record.request.ops[i].deleted = deleted[path] }
        }
    }

    private func ran(_ path: String) -> Bool {
        guard let list = path.split(separator: ".").dropLast().last, let branch = branches[path[..<list.startIndex]]
        else { return false }
        return list == "compare" || list == branch.rawValue
    }
}
