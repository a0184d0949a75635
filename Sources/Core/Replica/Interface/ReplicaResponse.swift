import MoonraftRaftCore
import MoonraftStateMachine

/// Receives the replica's response to a request. Called exactly once, on the event loop with `loopIndex`.
package protocol ResponseWaiter: AnyObject, Sendable {
    var loopIndex: Int { get }
    func replicaResponded(_ response: ReplicaResponse)
    /// The client's address for the log; nil when it is not needed. Any thread.
    var requester: String? { get }
    /// Called before the response to a proposal that was applied or has timed out. Runs on the thread that runs the
    /// replica's turn.
    func finished(_ proposal: FinishedProposal)
}

extension ResponseWaiter {
    package var requester: String? { nil }
    package func finished(_ proposal: FinishedProposal) {}
}

package enum ReplicaResponse: Sendable {
    /// The proposal was applied. The result may still be an error of the state machine.
    case applied(ApplyResult, index: LogIndex, term: Term)
    case rejected(NodeError)
    /// A linearizable read may now be served from the store.
    case readReady(term: Term)
    /// The new time to live in seconds; nil when the lease does not exist.
    case leaseRenewed(timeToLiveSeconds: Int64?)
    case leaseTimeToLive(LeaseStatus?)
    /// Nil when the lease does not exist.
    case leaseKeys(LeaseKeys?)
    case leaseAccess(isAllowed: Bool)
    /// Nil while the member installs a snapshot.
    case dryRun(DryRunResult?)
    /// Nil when the user lacks permission to list them.
    case leases([Int64]?)
    /// Nil unless this member is the leader.
    case nextLeases([EndingLease]?)
    case members([Member])
    case alarms([Alarm])
    /// The members after the change.
    case membershipChanged([Member])
    case leadershipTransferred
    /// Everything that was applied at the time of the request is in the backend.
    case committedToBackend
    case appliedLog(AppliedLog)
    /// `failure` is the reason when the file was not rebuilt; nil when it was.
    case defragmented(failure: String?)
}

/// A response that is delivered to its event loop at the end of the turn.
package struct PendingResponse: Sendable {
    package let waiter: any ResponseWaiter
    package let response: ReplicaResponse
}
