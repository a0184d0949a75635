// Runs the requests that the Lock and Election services make for their clients. These services consist of transactions,
// ranges and leases (etcd api/v3lock, api/v3election over client/v3/concurrency). Plugins check each of them as if the
// client had sent it, so that a lock cannot bypass a policy.

import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire
import NIOCore

extension RequestPath {
    /// Runs a transaction, deletion or lease grant for a client: the plugins check it, then it is proposed and applied.
    ///
    /// - Parameters:
    ///   - method: `txn`, `deleteRange` or `leaseGrant`, depending on the type of `message`.
    ///   - outlivesCall: whether it cleans up after the client's call, which may have ended.
    func carryOut(
        _ method: Method, _ kind: Command.Kind, _ message: [UInt8], for client: OriginalClient,
        outlivesCall: Bool = false, _ then: @escaping (Result<ApplyResult, RPCStatus>) -> Void
    ) {
        let admission = Admission(Request(client.call, self), method, [.size] + [AdmissionCheck].message, for: client)
        message.withUnsafeBytes { bytes in
            admission.run(bytes) { [self] request, rejection, admitted in
                if rejection == nil { client.user = client.user ?? request.user }
                let final = [UInt8](admitted)
                let hasOtherKeys = method == .txn && request.original != nil && !Self.haveSameKeys(final, message)
                if let status = rejection ?? (hasOtherKeys ? .changedKeys : nil) {
                    then(.failure(request.trail?.shown(status, on: client.call) ?? status))
                    request.conclude(status)
                    return
                }
                request.propose(kind, final, origin: .client, status: Self.asClientsSee, outlivesCall: outlivesCall) {
                    [self] result in
                    // The cluster has activated other plugins before this command, which had no effect.
                    if case .failure(RPCStatus(ApplyError.pluginsChanged)) = result {
                        return carryOut(method, kind, message, for: client, outlivesCall: outlivesCall, then)
                    }
                    then(result)
                }
            }
        }
    }

    /// Whether a client may still hold its position in a queue.
    ///
    /// - Returns: why it must leave; nil if it may stay.
    func rejection(of client: OriginalClient, holding key: [UInt8]) -> RPCStatus? {
        guard access.isAuthEnabled else { return nil }
        guard let caller = client.user?.caller else { return RPCStatus(ApplyError.userNameEmpty) }
        guard let user = access.user(caller) else { return .invalidToken }
        return key.withUnsafeBytes { user.permissions.allows(.write, key: $0) } ? nil : .permissionDenied
    }

    /// Whether two transactions have the same keys. The client gets its key in the response, so plugins must not change
    /// it.
    private static func haveSameKeys(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        func keys(_ txn: [UInt8]) -> [[[UInt8]]]? {
            let request = txn.withUnsafeBytes { try? RequestOps.request(.txn, .txn, $0) }
            return request?.ops.map { [$0.key, $0.rangeEnd] }
        }
        return keys(left) == keys(right)
    }

    /// As in etcd, these services return the message of such an error but not its code.
    private static func asClientsSee(_ error: ApplyError) -> RPCStatus {
        error == .permissionDenied || error == .sessionEnded || error == .pluginsChanged
            ? RPCStatus(error) : RPCStatus(.unknown, RPCStatus(error).message)
    }

    /// Passes the client's lease to `then`. If it is 0, grants a new lease of 60 s that nobody renews, as etcd does.
    func withLease(
        _ lease: Int64, for client: OriginalClient, _ then: @escaping (Result<Int64, RPCStatus>) -> Void
    ) {
        if lease != 0 { return then(.success(lease)) }
        let id = Int64.random(in: 1 ... .max)
        let grant = Etcdserverpb_LeaseGrantRequest.with {
            $0.ttl = 60
            $0.id = id
        }
        carryOut(.leaseGrant, .leaseGrant, grant.encoded, for: client) { then($0.map { _ in id }) }
    }
}

extension RPCStatus {
    static let changedKeys = RPCStatus(
        .failedPrecondition, "moonraft: a plugin changed a key of a lock or an election")
}

// State that Lock and Election calls share.

/// The waiting Lock and Election calls of one event loop, and their reads. Confined to that loop.
final class ConcurrencyContext {
    let path: RequestPath
    let reads: ConcurrencyReads
    let subscribers: RangeSubscribers

    var context: LoopContext { path.context }

    init(_ path: RequestPath, _ rangeThread: RangeThread) {
        self.path = path
        reads = ConcurrencyReads(path.context, rangeThread)
        subscribers = RangeSubscribers(path.context)
    }
}
