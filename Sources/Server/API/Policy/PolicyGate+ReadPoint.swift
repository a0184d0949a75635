// Requests whose hooks read the store.
//
// Hooks run on the member that received the request. This member may not have applied yet what another one has
// acknowledged. So before a hook reads the store, its request waits for a read point: the moment at which this member
// has applied everything that was acknowledged before the hooks started. Then the request continues with that hook.
//
// All requests of a turn share one round to the leader (Replica+Reads.swift). Requests whose hooks do not read the
// store never wait, and a member that is the only voter is always at a read point.

import KVCodec
import Node
import Plugins
import RPC
import Replica
import StateMachine

extension PolicyGate {
    /// Whether the store contains everything acknowledged so far, as far as this is known without asking the leader.
    var isAtReadPoint: Bool { context.node.status.readsNeedNoRound.load(ordering: .acquiring) }

    /// Calls `body` on this loop with nil at the next read point, or with an error.
    func atReadPoint(_ body: @escaping (RPCStatus?) -> Void) {
        context.whenReadIndexIsApplied { body($0.map { RPCStatus($0) }) }
    }

    /// Holds a request until its read point, and until the lease is known that its hook asks for. Then continues it.
    /// `body` gets the verdict and the message.
    func hold(
        _ held: HeldRequest, _ call: ServerCall, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (Verdict, UnsafeRawBufferPointer) -> Void
    ) {
        func goOn(_ error: RPCStatus?, _ message: UnsafeRawBufferPointer) {
            let isGone = !held.outlivesCall && !call.isOpen
            body(resume(held, call, message, error ?? (isGone ? .abandoned : nil)), message)
        }
        guard let lease = held.halfway?.replay.wantedLease else {
            return context.hold(message) { error, message in goOn(error.map { RPCStatus($0) }, message) }
        }
        let kept = message.array
        guard context.heldBytes + kept.count <= LoopContext.maximumHeldBytes else {
            return goOn(.tooManyRequests, message)
        }
        context.heldBytes += kept.count
        func findLease(_ error: RPCStatus?) {
            func found(_ answer: Result<PluginLease.Answer, RPCStatus>) {
                context.heldBytes -= kept.count
                var problem: RPCStatus?
                switch answer {
                case .success(let lease): held.halfway?.replay.answer(lease)
                case .failure(let status): problem = status
                }
                kept.withUnsafeBytes { goOn(problem, $0) }
            }
            if let error { found(.failure(error)) } else { self.lease(lease, found) }
        }
        if held.halfway?.hasReadPoint == true || isAtReadPoint { findLease(nil) } else { atReadPoint(findLease) }
    }

    /// Finds the keys of a lease on this member, and asks the leader for its remaining time.
    private func lease(_ id: Int64, _ body: @escaping (Result<PluginLease.Answer, RPCStatus>) -> Void) {
        let node = context.node
        let loop = context.loop.index
        func keysFound(_ keys: LeaseKeys?) {
            guard let keys else { return body(.success(.absent)) }
            let query = PendingQuery(loopIndex: loop) { answer in
                switch answer {
                case .leaseTimeToLive(let status?):
                    body(
                        .success(
                            .found(
                                PluginLease(
                                    ttl: status.grantedTTLSeconds, remaining: status.remainingSeconds ?? 0,
                                    keyCount: keys.count, keys: keys.keys.count == keys.count ? keys.keys : nil))))
                case .leaseTimeToLive(nil): body(.success(.absent))
                case .refused(let error): body(.failure(RPCStatus(error)))
                default: preconditionFailure("a question about a lease was answered with \(answer)")
                }
            }
            if !node.leaseTimeToLive(id, withKeys: false, query) { body(.failure(.tooManyRequests)) }
        }
        let query = PendingQuery(loopIndex: loop) { answer in
            switch answer {
            case .leaseKeys(let keys): keysFound(keys)
            case .refused(let error): body(.failure(RPCStatus(error)))
            default: preconditionFailure("a question about a lease was answered with \(answer)")
            }
        }
        if !node.leaseKeys(id, atMost: PluginRequest.maximumLeaseKeys, query, context.turns) {
            body(.failure(.tooManyRequests))
        }
    }
}
