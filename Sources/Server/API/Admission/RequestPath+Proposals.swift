// Proposes the requests that the member makes itself, or for a client whose call may have ended.

import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire
import NIOCore

extension RequestPath {
    /// Proposes an admitted request. After a conflict `then` is not called, because the admission completes again.
    ///
    /// - Parameter shown: the status for an error of the state machine.
    func propose(
        _ kind: Command.Kind, _ message: [UInt8], for client: OriginalClient, _ user: SignedInUser?,
        _ trail: AuditTrail?, _ activation: UInt64, origin: Command.Origin = .client,
        shown: @escaping (ApplyError) -> RPCStatus = RPCStatus.init,
        _ then: @escaping (Result<ApplyResult, RPCStatus>) -> Void
    ) {
        func reject(_ status: RPCStatus) {
            then(.failure(trail?.shown(status, on: client.call) ?? status))
            trail?.completed(status)
        }
        func responded(_ response: ReplicaResponse) {
            switch response {
            case .applied(let result, let index, let term):
                if trail?.retriesConflict(result, index: index, term: term, client.call) == true { return }
                trail?.applied(result)
                let denial = result.unmet.isEmpty ? nil : trail?.failed(result.unmet, client.call)
                let status = denial ?? result.error.map { shown($0) }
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
            let entry = trail?.entry(for: command) ?? command
            context.ask(about: entry, for: client.call, rejected: reject, responded) { [context] in
                context.offer(entry, $0)
            }
        }
        // Commands without a cost, such as an unlock, are allowed even if there is no space.
        let cost = cost(kind, message) &+ (trail?.additions?.cost ?? 0)
        if cost == 0 || context.hasSpace(cost: cost) { return offer() }
        context.waitForSpace(cost: cost, holding: command.count) { error in
            guard let error else { return offer() }
            reject(error == .noSpace ? shown(.noSpace) : error)
        }
    }

    private func cost(_ kind: Command.Kind, _ message: [UInt8]) -> Int64 {
        switch kind {
        case .leaseGrant: QuotaCost.lease
        case .txn: message.withUnsafeBytes { (try? TxnRequestView($0)).map(QuotaCost.txn) ?? 0 }
        default: 0
        }
    }
}
