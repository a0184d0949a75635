// etcdserverpb.Maintenance without Snapshot.

import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import MoonraftWire
import SwiftProtobuf

/// The Maintenance service of one event loop. These calls are rare, so they use generated messages.
final class MaintenanceService {
    private let context: LoopContext

    init(_ context: LoopContext) {
        self.context = context
    }

    // MARK: Status

    func status(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_StatusRequest = try decodeMessage(message)
        request.admit(.status, message) { [self] request, _ in
            request.ask({ context.node.alarms($0, context.turns) }) { [self] alarms in
                request.respond(statusResponse(alarms).encoded)
            }
        }
    }

    private func statusResponse(_ alarms: [Alarm]) -> Etcdserverpb_StatusResponse {
        let status = context.node.status
        var response = Etcdserverpb_StatusResponse()
        response.header = context.generatedHeader()
        response.version = ProductVersion.server
        response.dbSize = Int64(clamping: status.backend.fileBytes.load(ordering: .relaxed))
        response.dbSizeInUse = Int64(clamping: status.backendBytesInUse.load(ordering: .relaxed))
        response.leader = status.leader.load(ordering: .relaxed)
        response.raftIndex = status.commitIndex.load(ordering: .relaxed)
        response.raftTerm = context.term
        response.raftAppliedIndex = status.appliedIndex.load(ordering: .relaxed)
        response.storageVersion = ProductVersion.storage
        response.dbSizeQuota = context.options.quotaBytes ?? 0
        response.isLearner = status.isLearner.load(ordering: .relaxed)
        response.downgradeInfo = Etcdserverpb_DowngradeInfo()
        if response.leader == 0 { response.errors.append("etcdserver: no leader") }
        for alarm in alarms {
            response.errors.append("memberID:\(alarm.member.rawValue) alarm:\(alarm.type.wireName) ")
        }
        if status.isDamaged.load(ordering: .relaxed) { response.errors.append("moonraft: the database is damaged") }
        return response
    }

    // MARK: Alarm

    func alarm(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        var alarm: Etcdserverpb_AlarmRequest = try decodeMessage(message)
        // Drop unknown fields. They include known fields with a wrong wire type, which are malformed in a log entry.
        alarm.unknownFields = UnknownStorage()
        let body = alarm.encoded
        request.admit(.alarm, message) { [alarm] request, _ in
            if alarm.action != .get { request.trail?.describe(nil, [("member", .id(alarm.memberID))]) }
            // The state machine rejects unknown actions and types, so that all members agree.
            request.propose(
                Command.encode(kind: .alarm, body: body, caller: request.caller), requester: request.requester)
        }
    }

    // MARK: Hashes

    /// Returns the part of a value that members compare, or nil to skip the key. The applied index changes with every
    /// election and restart, and the remaining time of leases changes all the time, so neither is compared (etcd
    /// server/storage/schema/bucket.go, DefaultIgnores). Neither is what a member records about its own copy, or Raft's list
    /// of voters, which has more than one encoding. The records of the members are compared in its place.
    private static func compared(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> UnsafeRawBufferPointer? {
        switch bucket {
        case .meta:
            let passing = [
                StateKey.appliedIndex, StateKey.appliedTerm, StateKey.leaseClock, StateKey.termStarts, StateKey.origin,
                StateKey.lastWrite, StateKey.confState,
            ]
            return passing.contains { key.elementsEqual($0.utf8) } ? nil : value
        case .lease: return StoredState.leaseWithoutTimeLeft(value)
        default: return value
        }
    }

    /// Commits the backend first, as etcd does, so that the hash covers all acknowledged writes.
    func hash(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_HashRequest = try decodeMessage(message)
        request.admit(.hash, message) { [context] request, _ in
            request.ask(context.node.commitToBackend) { _ in
                guard request.call.isOpen else { throw RPCStatus.abandoned }
                request.onBackend { [counters = context.sharedCounters] backend throws -> UInt32 in
                    let start = Instant.now
                    defer { counters.hashedBackend(in: Instant.now - start) }
                    do throws(BackendError) {
                        return try backend.hash(comparing: Self.compared)
                    } catch {
                        throw RPCStatus(.unknown, "\(error)")
                    }
                } response: { hash in
                    var response = Etcdserverpb_HashResponse()
                    response.header = context.generatedHeader()
                    response.hash = hash
                    return response.encoded
                }
            }
        }
    }

    func hashKV(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let hash: Etcdserverpb_HashKVRequest = try decodeMessage(message)
        let revision = hash.revision
        let node = context.node
        let sharedCounters = context.sharedCounters
        request.admit(.hashKV, message) { [context] request, _ in
            request.onBackend { _ in
                let start = Instant.now
                defer { sharedCounters.hashed(in: Instant.now - start) }
                do {
                    return try node.store.hash(
                        revision: revision, reader: try node.makeReader(), pause: node.status.background.steps().giveWay
                    )
                } catch let error as MVCCError {
                    throw error
                } catch {
                    throw RPCStatus(.unknown, "\(error)")
                }
            } response: { found in
                var response = Etcdserverpb_HashKVResponse()
                response.header = context.generatedHeader()
                response.hash = found.hash
                response.compactRevision = found.compactRevision
                response.hashRevision = found.hashRevision
                return response.encoded
            }
        }
    }

    // MARK: Defragment

    /// The work continues even if the client does not wait for the response.
    func defragment(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_DefragmentRequest = try decodeMessage(message)
        request.admit(.defragment, message) { [context] request, _ in
            request.ask(context.node.defragment) { failure in
                if let failure { throw RPCStatus(.failedPrecondition, failure) }
                var response = Etcdserverpb_DefragmentResponse()
                response.header = context.generatedHeader()
                request.respond(response.encoded)
            }
        }
    }

    // MARK: Downgrade

    /// Moonraft has no earlier version of etcd's storage to go back to. So it responds as etcd does to a version that it
    /// cannot reach.
    func downgrade(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let downgrade: Etcdserverpb_DowngradeRequest = try decodeMessage(message)
        switch downgrade.action {
        case .validate, .enable:
            let parts = downgrade.version.prefix { $0 != "-" && $0 != "+" }
                .split(separator: ".", omittingEmptySubsequences: false)
            let isVersion = (2...3).contains(parts.count) && parts.allSatisfy { UInt64($0) != nil }
            throw RPCStatus(
                .invalidArgument,
                isVersion
                    ? "etcdserver: invalid downgrade target version"
                    : "etcdserver: wrong downgrade target version format")
        case .cancel: throw RPCStatus(.failedPrecondition, "etcdserver: no inflight downgrade job")
        case .UNRECOGNIZED: throw RPCStatus(.unknown, "etcdserver: unknown method")
        }
    }

    // MARK: MoveLeader

    /// Responds when the other member has become the leader, or with an error after a timeout. Only the leader can do
    /// this.
    func moveLeader(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let move: Etcdserverpb_MoveLeaderRequest = try decodeMessage(message)
        request.admit(.moveLeader, message) { [context] request, _ in
            request.ask({ context.node.transferLeadership(to: MemberID(move.targetID), $0) }) { _ in
                // As in etcd, only this response has no header.
                request.respond(Etcdserverpb_MoveLeaderResponse().encoded)
            }
        }
    }
}
