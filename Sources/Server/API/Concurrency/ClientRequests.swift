// Runs the requests that the Lock and Election services make for their clients. These services consist of transactions,
// ranges and leases (etcd api/v3lock, api/v3election over client/v3/concurrency). Plugins check each of them as if the
// client had sent it, so that a lock cannot bypass a policy.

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
    /// - Parameter method: `txn`, `deleteRange` or `leaseGrant`, depending on the type of `message`.
    func carryOut(
        _ method: Method, _ kind: Command.Kind, _ message: [UInt8], for client: OriginalClient,
        _ then: @escaping (Result<ApplyResult, RPCStatus>) -> Void
    ) {
        let admission = Admission(Request(client.call, self), method, .message, for: client)
        message.withUnsafeBytes { bytes in
            admission.run(bytes) { [self] request, rejection, admitted in
                if rejection == nil { client.caller = client.caller ?? request.caller }
                let final = [UInt8](admitted)
                let hasOtherKeys = method == .txn && request.original != nil && !Self.haveSameKeys(final, message)
                if let status = rejection ?? (hasOtherKeys ? .changedKeys : nil) {
                    then(.failure(request.trail?.shown(status, on: client.call) ?? status))
                    request.trail?.completed(status)
                    return
                }
                propose(kind, final, for: client, request.user, request.trail, request.activation) { [self] result in
                    // The cluster has activated other plugins before this command, which had no effect.
                    if case .failure(RPCStatus(ApplyError.pluginsChanged)) = result {
                        return carryOut(method, kind, message, for: client, then)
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
        guard let caller = client.caller else { return RPCStatus(ApplyError.userNameEmpty) }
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

    /// Proposes an admitted request. After a conflict `then` is not called, because the admission completes again.
    func propose(
        _ kind: Command.Kind, _ message: [UInt8], for client: OriginalClient, _ user: SignedInUser?,
        _ trail: AuditTrail?, _ activation: UInt64, origin: Command.Origin = .client,
        _ then: @escaping (Result<ApplyResult, RPCStatus>) -> Void
    ) {
        func reject(_ status: RPCStatus) {
            then(.failure(trail?.shown(status, on: client.call) ?? status))
            trail?.completed(status)
        }
        let waiter = PendingQuery(loopIndex: context.loop.index) { response in
            switch response {
            case .applied(let result, let index, let term):
                if trail?.retriesConflict(result, index: index, term: term, client.call) == true { return }
                trail?.applied(result)
                let denial = result.unmet.isEmpty ? nil : trail?.failed(result.unmet, client.call)
                let status = denial ?? result.error.map { Self.asClientsSee($0) }
                then(status.map { .failure(trail?.shown($0, on: client.call) ?? $0) } ?? .success(result))
                trail?.completed(status ?? .ok, revision: result.revision, index: index, term: term)
            case .rejected(let error): reject(trail?.failed(with: error) ?? RPCStatus(error))
            default: preconditionFailure("a command got the response \(response)")
            }
        }
        let command = message.withUnsafeBytes {
            Command.encode(kind: kind, origin: origin, body: $0, caller: user?.caller, activation: activation)
        }
        func offer() {
            if let error = context.offer(trail?.entry(for: command) ?? command, waiter) {
                reject(RPCStatus(error))
            }
        }
        // Commands without a cost, such as an unlock, are allowed even if there is no space.
        let cost = cost(kind, message) &+ (trail?.additions?.cost ?? 0)
        if cost == 0 || context.hasSpace(cost: cost) { return offer() }
        context.waitForSpace(cost: cost, holding: command.count) { error in
            guard let error else { return offer() }
            reject(error == .noSpace ? Self.asClientsSee(.noSpace) : error)
        }
    }

    private func cost(_ kind: Command.Kind, _ message: [UInt8]) -> Int64 {
        switch kind {
        case .leaseGrant: QuotaCost.lease
        case .txn: message.withUnsafeBytes { (try? TxnRequestView($0)).map(QuotaCost.txn) ?? 0 }
        default: 0
        }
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

    // MARK: Keys of candidates

    /// The attempts are one second apart. After the last one, the key stays until its lease ends.
    private static let maxAttemptsToGiveUp = 10

    /// Deletes a key that a call created for a client that never got the response. Plugins are not asked: the deletion
    /// follows from a request that they allowed, like a lease expiry. A rejected deletion is retried, because a client
    /// that is still alive renews the lease, and all later candidates would wait forever.
    ///
    /// - Parameter txn: deletes the key only if it is still the one that the call created. So it is idempotent.
    func giveUp(_ txn: [UInt8], attempts: Int = maxAttemptsToGiveUp) {
        // The waiter also makes the replica forward the command to the next leader.
        let waiter = PendingQuery(loopIndex: context.loop.index) { [weak self] response in
            if case .rejected(let error) = response, error != .stopped { self?.giveUpLater(txn, attempts - 1) }
        }
        let command = Command.encode(kind: .txn, origin: .core, body: txn)
        if !context.node.propose(command, waiter: waiter, context.turns) { giveUpLater(txn, attempts - 1) }
    }

    private func giveUpLater(_ txn: [UInt8], _ attempts: Int) {
        guard attempts > 0 else { return }
        let loop = context.loop
        let again = LoopContinuation(on: context.loop) { [weak self] (_: Void) in self?.giveUp(txn, attempts: attempts)
        }
        loop.eventLoop.scheduleTask(in: .seconds(1)) { loop.batch { again.body(()) } }
    }
}

extension RPCStatus {
    static let changedKeys = RPCStatus(
        .failedPrecondition, "moonraft: a plugin changed a key of a lock or an election")
}
