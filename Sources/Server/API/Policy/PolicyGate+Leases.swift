// Finds the keys of the leases that a request uses.
//
// A lease deletes its keys when it ends. So, as in etcd, the permission to use a lease depends on its keys. This
// applies to revoking, renewing and listing a lease. It also applies to attaching another key, because the owner of the
// lease could then not delete it.

import KVCodec
import Node
import Plugins
import RPC
import Replica
import StateMachine

extension PolicyGate {
    /// Whether a hook decides on calls of this kind.
    func decides(on kind: RPCKind) -> Bool {
        !plugins.set.selects(kind).isDisjoint(with: [.authz, .admitMutate, .admitValidate])
    }

    /// Reads the keys of the leases, then runs the hooks. `body` gets the verdict and the message.
    func ask(
        _ question: LeaseQuestion, _ call: ServerCall, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (Verdict, UnsafeRawBufferPointer) -> Void
    ) {
        let kept = message.array
        func goOn(_ leases: Result<LeaseAnswer, RPCStatus>) {
            refreshIfReloaded()
            kept.withUnsafeBytes { message in
                switch leases {
                case .success where !question.outlivesCall && !call.isOpen:
                    body(.refused(.abandoned, nil), message)
                case .success(let leases):
                    let verdict = judge(
                        call, question.method, message, from: .known(question.caller),
                        outlivesCall: question.outlivesCall,
                        leases: leases, hasReadPoint: question.needsRound)
                    body(verdict, message)
                case .failure(let status): body(.refused(status, nil), message)
                }
            }
        }
        if context.heldBytes + kept.count > LoopContext.maximumHeldBytes { return goOn(.failure(.tooManyRequests)) }
        context.heldBytes += kept.count
        func whenReadable(_ problem: RPCStatus?) {
            if let problem {
                context.heldBytes -= kept.count
                return goOn(.failure(problem))
            }
            lookUp(question) { [self] leases in
                context.heldBytes -= kept.count
                goOn(leases)
            }
        }
        if question.needsRound && !isAtReadPoint { atReadPoint(whenReadable) } else { whenReadable(nil) }
    }

    private func lookUp(_ question: LeaseQuestion, _ then: @escaping (Result<LeaseAnswer, RPCStatus>) -> Void) {
        var found = LeaseAnswer(question.method)
        var failure: RPCStatus?
        var waiting = question.leases.count
        func answered(_ lease: Int64, _ answer: ReplicaAnswer?) {
            switch answer {
            case .leaseKeys(let keys): found.add(lease, keys)
            case .refused(let error): failure = RPCStatus(error)
            case nil: failure = .tooManyRequests
            case .some(let other): preconditionFailure("a lease query was answered with \(other)")
            }
            waiting -= 1
            if waiting == 0 { then(failure.map { .failure($0) } ?? .success(found)) }
        }
        for lease in question.leases {
            let query = PendingQuery(loopIndex: context.loop.index) { answered(lease, $0) }
            if !context.node.leaseKeys(lease, atMost: PluginRequest.maximumLeaseKeys, query, context.turns) {
                answered(lease, nil)
            }
        }
    }
}
