// The replica's inputs and responses. The node feeds them from its mailbox, the simulator from its event queue.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine

/// One input of the replica.
package enum ReplicaInput: Sendable {
    case propose(Proposal)
    /// Responds with the term once a linearizable read may be served from the store.
    case read(any ResponseWaiter<Term>)
    /// Asks whether this member leads and has applied all that it has committed.
    case isUpToDateLeader(any ResponseWaiter<Bool>)
    /// Responds with the new time to live in seconds, or with nil if the lease does not exist.
    case leaseRenew(Int64, any ResponseWaiter<Int64?>)
    case leaseTimeToLive(Int64, withKeys: Bool, any ResponseWaiter<LeaseStatus?>)
    /// The keys of a lease, according to the entries applied on this member.
    /// The response is nil if the lease does not exist.
    case leaseKeys(Int64, user: String, LeaseKeys.Detail, any ResponseWaiter<LeaseKeys?>)
    /// Whether a user may use a lease (`StateMachine.mayUse`), according to the entries applied on this member.
    case leaseAccess(Int64, user: Principal, any ResponseWaiter<Bool>)
    /// Checks an entry against the applied state, without proposing it.
    /// The response is nil while the member installs a snapshot.
    case dryRun([UInt8], any ResponseWaiter<DryRunResult?>)
    /// The ids of all leases. The user is nil while authentication is off.
    /// The response is nil if the user lacks permission to list them.
    case leases(for: Principal?, any ResponseWaiter<[Int64]?>)
    /// At most this many leases, as this member knows them.
    case leaseSummaries(Int, any ResponseWaiter<[LeaseSummary]>)
    /// The leases with these ids, or at most `limit` of all.
    case grantedLeases(ids: [Int64]?, limit: Int, any ResponseWaiter<GrantedLeases>)
    case members(any ResponseWaiter<[Member]>)
    case alarms(any ResponseWaiter<[Alarm]>)
    /// The changes take effect together, through a joint configuration, or not at all.
    /// Responds with the members after the change.
    case changeMembership([MembershipChange], any ResponseWaiter<[Member]>)
    case transferLeadership(to: MemberID, any ResponseWaiter<Void>)
    /// Completes once everything applied is in the backend (etcd server/storage/backend, ForceCommit).
    case commitToBackend(any ResponseWaiter<Void>)
    /// The applied entries from this index on, as far as the log still has them.
    case appliedLog(from: LogIndex, any ResponseWaiter<AppliedLog>)
    /// The consumer of applied entries has the entries up to this index.
    case consumed(LogIndex)
    /// Completes once the backend's free pages have been returned to the file system.
    /// The response is the reason why the file was not rebuilt; nil if it was.
    case defragment(any ResponseWaiter<String?>)
    /// A message from a peer. The transport has authenticated the sender.
    case received(PeerMessage)
    /// A part of a message has arrived from a peer.
    case receiving(from: MemberID)
    /// A peer has sent its Hello, or has responded to this member's Hello.
    case receivedHello(PeerHello)
    /// The process that sent a peer's messages so far has probably ended. None of its messages follows, unless that is wrong.
    case gone(MemberID)
    /// A peer can be reached again.
    case reachable(MemberID)
    /// The connection to a peer failed. The last messages to it are probably lost.
    case unreachable(MemberID)
    /// A ping to a peer has returned after this time. It may influence speed, but never a response.
    case roundTripMeasured(MemberID, Duration)
    /// The log is durable up to and including this batch.
    case persisted(sequence: UInt64)
    /// A recent sync of the log took this long, without any wait in a queue. About one sample in a second is enough.
    case syncMeasured(Duration)
    /// The backend has committed these frozen changes.
    case backendCommitted(PendingCommit)
    /// The room on the disk has changed. The effect of a commit must be reported before `backendCommitted`.
    case diskMeasured(DiskRoom)
    /// A snapshot has arrived, was checked and is durable as a file. `message` is the leader's message with the
    /// index of the data that was actually sent.
    case snapshotArrived(Message)
    /// The snapshot's file has replaced the backend's file.
    case snapshotInstalled(InstalledSnapshot)
    /// A transfer requested by `Effects.snapshots` has ended.
    case snapshotSent(to: MemberID, succeeded: Bool)
    /// Replaces `snapshotSent` for a transfer that the next one can continue (`SnapshotOutcome.interrupted`).
    case snapshotInterrupted(to: MemberID, reusedBytes: UInt64)
    /// The rebuild requested by `Effects.defragment` has ended.
    case defragmented(DefragmentationOutcome)
    /// The hash requested by `Effects.hashHistory`.
    case historyHashed(HistoryHashJob, hash: UInt32)
    /// The host has found damage in the backend. Reads through the store report theirs to the store instead.
    case damaged(Damage)
    /// The host has verified the whole backend and found no damage.
    case scrubbed
    /// The configuration has changed; nil ends managed membership.
    case wantedMembers(WantedMembers?)
    /// The operator has changed `ReplicaConfiguration.handOver.priority`.
    case leaderPriority(Int)
    indirect case storagePolicy(StoragePolicy)
    case joinRequest(JoinRequest)
    /// The plugins have changed. Expired leases with such keys go to `Effects.expiredLeases`.
    case keySubscriptions([KeySubscription])
    /// Tell the other members that this one will stop. `Replica.mayStop` says when they can do without it.
    case announceStop
    /// Transfer leadership, then report `Effects.isStopped`.
    case stop
}

/// What is wrong with a member's backend.
package enum Damage: Sendable, Equatable {
    /// These records fail their checksums or are missing.
    case records([Revision])
    /// Any other damage, in words.
    case file(String)
    /// The commit in progress has failed because of damage. It takes the place of `backendCommitted`.
    case failedCommit(String)

    static let diverged = Damage.file("its hash differs from that of the majority of the members")
}

/// The state of a received snapshot, ready to be loaded.
package struct InstalledSnapshot: Sendable {
    package let state: any StateReader & Sendable
    /// The records, if the host has already read them. Reading takes about a second per million records.
    package let contents: StoreContents?
    /// Makes readers see the new records. Called once, at the moment when the store changes.
    package let activate: @Sendable () -> Void

    package init(
        state: any StateReader & Sendable, contents: StoreContents? = nil,
        activate: @escaping @Sendable () -> Void = {}
    ) {
        self.state = state
        self.contents = contents
        self.activate = activate
    }
}

/// A command to be appended to the log.
package struct Proposal: Sendable {
    /// An encoded `Command`.
    package var entry: [UInt8]
    /// Nil when no client waits, as for the core's own commands.
    package let waiter: (any ResponseWaiter<AppliedProposal>)?

    package init(entry: [UInt8], waiter: (any ResponseWaiter<AppliedProposal>)?) {
        self.entry = entry
        self.waiter = waiter
    }
}

/// How a rebuild ended.
package enum DefragmentationOutcome: Sendable, Equatable {
    /// Rebuilt, or there were no free pages.
    case done
    /// The old file is still in place and unchanged.
    case failed(String)
    /// Cancelled because a snapshot arrived. The replica will request it again.
    case interrupted
}
