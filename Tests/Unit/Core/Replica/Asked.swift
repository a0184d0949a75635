import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

@testable import MoonraftReplica

/// Records its responses; the cluster takes them from the effects.
final class Asked: ResponseWaiter, @unchecked Sendable {
    /// One type for all responses lets a test treat requests of different kinds alike.
    enum Response {
        case applied(ApplyResult, index: LogIndex, term: Term)
        case rejected(NodeError)
        case leaseRenewed(timeToLiveSeconds: Int64?)
        case leaseTimeToLive(LeaseStatus?)
        case leaseSummaries([LeaseSummary])
        case membershipChanged([Member])
        case defragmented(failure: String?)
        case readReady, leadershipTransferred, committedToBackend
    }

    // Unchecked: one thread runs a test.
    var responses: [Response] = []
    var requester: String?
    /// The report about its proposal, if that took long.
    var late: FinishedProposal?
    var hasGivenUp = false

    init(requester: String? = nil) { self.requester = requester }

    func isAbandoned(at now: Instant) -> Bool { hasGivenUp }

    func finished(_ proposal: FinishedProposal) { late = proposal }

    var loopIndex: Int { 0 }

    func replicaResponded(_ response: Result<AppliedProposal, NodeError>) {
        record(response.map { .applied($0.result, index: $0.index, term: $0.term) })
    }

    fileprivate func waiter<Other>(_ response: @escaping @Sendable (Other) -> Response) -> Waiter<Other> {
        Waiter(requester: requester, owner: self) { self.record($0.map(response)) }
    }

    private func record(_ result: Result<Response, NodeError>) {
        switch result {
        case .success(let response): responses.append(response)
        case .failure(let error): responses.append(.rejected(error))
        }
    }

    var wasApplied: Bool {
        if case .applied(let result, _, _)? = responses.first, responses.count == 1 { return result.error == nil }
        return false
    }

    var rejection: NodeError? {
        if case .rejected(let error)? = responses.first, responses.count == 1 { return error }
        return nil
    }
}

/// The requests with an `Asked` in place of their typed waiters.
extension ReplicaInput {
    static func read(_ asked: Asked) -> Self {
        .read(asked.waiter { _ in .readReady })
    }

    static func leaseRenew(_ id: Int64, _ asked: Asked) -> Self {
        .leaseRenew(id, asked.waiter { .leaseRenewed(timeToLiveSeconds: $0) })
    }

    static func leaseTimeToLive(_ id: Int64, withKeys: Bool, _ asked: Asked) -> Self {
        .leaseTimeToLive(id, withKeys: withKeys, asked.waiter { .leaseTimeToLive($0) })
    }

    static func leaseSummaries(_ limit: Int, _ asked: Asked) -> Self {
        .leaseSummaries(limit, asked.waiter { .leaseSummaries($0) })
    }

    static func changeMembership(_ changes: [MembershipChange], _ asked: Asked) -> Self {
        .changeMembership(changes, asked.waiter { .membershipChanged($0) })
    }

    static func transferLeadership(to target: MemberID, _ asked: Asked) -> Self {
        .transferLeadership(to: target, asked.waiter { _ in .leadershipTransferred })
    }

    static func commitToBackend(_ asked: Asked) -> Self {
        .commitToBackend(asked.waiter { _ in .committedToBackend })
    }

    static func defragment(_ asked: Asked) -> Self {
        .defragment(asked.waiter { .defragmented(failure: $0) })
    }
}

/// A waiter for any kind of request. By default it ignores its response.
final class Waiter<Value: Sendable>: ResponseWaiter {
    let loopIndex = 0
    let requester: String?
    private let body: @Sendable (Result<Value, NodeError>) -> Void
    private let owner: Asked?

    init(
        requester: String? = nil, owner: Asked? = nil,
        _ body: @escaping @Sendable (Result<Value, NodeError>) -> Void = { _ in }
    ) {
        self.requester = requester
        self.owner = owner
        self.body = body
    }

    func isAbandoned(at now: Instant) -> Bool { owner?.hasGivenUp ?? false }

    func replicaResponded(_ response: Result<Value, NodeError>) { body(response) }
}
