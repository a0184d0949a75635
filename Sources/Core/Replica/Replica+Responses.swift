// Turns the outcome of each kind of request into an effect.

import MoonraftRaftCore

extension Replica {
    func respond(toProposal waiter: any ResponseWaiter<AppliedProposal>, _ response: Result<AppliedProposal, NodeError>)
    {
        // A cast alone would be a slow call into the runtime for every write.
        if type(of: waiter as AnyObject) == RenewalAfterCheckpoint.self, let renewal = waiter as? RenewalAfterCheckpoint
        {
            return renewalCheckpointed(renewal, response)
        }
        effects.responses.append(.proposal(waiter, response))
    }

    func respond(toRead waiter: any ResponseWaiter<Term>, _ response: Result<Term, NodeError>) {
        effects.responses.append(.read(waiter, response))
    }

    func respond<Value: Sendable>(_ waiter: any ResponseWaiter<Value>, _ response: Result<Value, NodeError>) {
        effects.responses.append(PendingResponse(response, for: waiter))
    }

    /// Responds to a local client, or to the member that forwarded the request.
    func respond<Value>(_ requester: RequestOrigin<Value>, _ value: Value, as body: (Value) -> PeerResponse.Body) {
        respond(requester, local: .success(value), peer: body(value))
    }

    private func respond<Value>(
        _ requester: RequestOrigin<Value>, local response: Result<Value, NodeError>, peer body: PeerResponse.Body
    ) {
        switch requester {
        case .local(let waiter): respond(waiter, response)
        case .peer(let peer, let run, let number):
            effects.messages.append(
                .response(PeerResponse(from: raft.id, to: peer, run: run, number: number, count: 1, body: body)))
        }
    }

    func complete(_ request: CommitWaiter) {
        switch request {
        case .commit(let waiter): respond(waiter, .success(()))
        case .compaction(let waiter, let applied): respond(toProposal: waiter, .success(applied))
        }
    }

    // MARK: Rejections

    func reject<Value>(_ requester: RequestOrigin<Value>, _ error: NodeError) {
        respond(requester, local: .failure(error), peer: .rejected(error))
    }

    func reject(_ query: LeaderQuery, _ error: NodeError) {
        switch query {
        case .renew(_, let requester): reject(requester, error)
        case .timeToLive(_, _, let requester): reject(requester, error)
        }
    }

    func reject(_ request: ConfirmableRequest, _ error: NodeError) {
        switch request.kind {
        case .read(let waiter): respond(toRead: waiter, .failure(error))
        case .query(let query): reject(query, error)
        }
    }

    func reject(_ request: WaitingRequest, _ error: NodeError) {
        switch request {
        case .proposal(let queued): reject([queued], error)
        case .read(let waiter, _): respond(toRead: waiter, .failure(error))
        case .query(let query, _): reject(query, error)
        case .changes(_, let waiter, _): respond(waiter, .failure(error))
        }
    }

    func reject(_ request: CommitWaiter, _ error: NodeError) {
        switch request {
        case .commit(let waiter): respond(waiter, .failure(error))
        case .compaction(let waiter, _): respond(toProposal: waiter, .failure(error))
        }
    }
}
