import MoonraftRaftCore
import MoonraftStateMachine

/// Times and limits of a replica. Times are in the host's monotonic clock.
package struct ReplicaConfiguration: Sendable {
    /// One tick (`heartbeat-interval`).
    package var tickInterval: Duration = .milliseconds(100)
    /// Ticks of an election timeout (`election-timeout`).
    package var electionTicks = 10
    /// Commit to the backend at least this often (`backend-batch-interval`).
    package var backendInterval: Duration = .milliseconds(100)
    /// Commit early after this many applied entries (`backend-batch-limit`).
    package var backendBatchRecords = 10_000
    /// A request that has no response after this time fails with "request timed out". As in etcd: 5 s
    /// plus two election timeouts.
    package var requestTimeout: Duration = .seconds(7)
    /// Index entries examined in one step of a compaction, and deletions that make a commit due
    /// (`compaction-batch-limit`).
    package var compactionBatch = 1000
    /// Pause between two steps (`compaction-sleep-interval`).
    package var compactionPause: Duration = .milliseconds(10)
    package var autoCompaction = AutoCompaction.off
    package var quotaCompaction = QuotaCompaction()
    /// Wait before a failed snapshot transfer to a member is repeated. It doubles with each
    /// further failure.
    package var firstSnapshotRetry: Duration = .seconds(1)
    /// Longest such wait. Waits end with a tick.
    package var maxSnapshotRetry: Duration = .seconds(30)
    /// Applied entries between two releases of log segments (`snapshot-count`).
    package var snapshotCount: UInt64 = 10_000
    /// Entries kept in the log before the released index (`snapshot-catchup-entries`).
    package var catchUpEntries: UInt64 = 5_000
    /// Log segments are also released after this many bytes of applied entries, however few the entries are.
    package var maxLogGrowthBytes = 32 << 20
    /// Requests waiting for their entry, for a leader or for the leader's response; further ones are rejected.
    package var maxPendingProposals = 50_000
    package var leaseLimit = LeaseLimit(maxBytes: .max)
    /// Reads and renewals that wait for the next confirmation; further ones are rejected.
    package var maxPendingReads = 65_536
    /// Commit early after this many applied bytes. A large commit needs memory, and keeps the disk from the log.
    package var backendBatchBytes = 8 << 20
    /// Applied bytes that are not in the backend yet. Above this limit proposals are rejected, and a follower takes no more
    /// entries.
    package var maxPendingBytes = 512 << 20
    /// The same limit for the memory of deletes that are not in the backend yet. Above it, nothing is applied either.
    package var maxPendingDeleteBytes = Int.max
    /// Entries applied per hold of the store's write lock. It limits how long readers wait.
    package var maxEntriesPerApplyBatch = 256
    /// A leader batches new entries if a recent commit took less than this (``CommitPacer``); 0: never.
    package var quickCommitTime: Duration = .milliseconds(2)
    /// Whether a distant leader lets followers commit entries before it does (`raft.commit-offers`).
    package var offersCommits = false
    /// Bytes of forwarded commands in one message to the leader. A single larger command is still sent.
    package var maxForwardBytes = 1 << 20
    /// Membership changes that wait for the one in progress; further ones are rejected.
    package var maxQueuedChanges = 16
    /// Runs of other members whose request numbers are remembered, to detect repeated requests. A leader that meets more
    /// in one term ends that term.
    package var maxKnownRuns = 1024
    /// Time between two comparisons of the members' running hashes.
    package var hashComparisonInterval: Duration = .seconds(1)
    /// Time between two comparisons of the members' histories (`corrupt-check-time`); nil for one in each run.
    package var historyComparisonInterval: Duration?
    /// Wait before a damaged member gets another snapshot after a failed transfer.
    package static let repairRetry: Duration = .seconds(3)
    /// Reject membership changes that would risk the quorum (`strict-reconfig-check`).
    package var strictReconfiguration = true
    /// Requests that wait for a commit to the backend (Hash, Snapshot); further ones are rejected.
    package var maxCommitWaiters = 1024
    /// The maximum number of learners at one time (etcd `max-learners`). Each one costs the leader a full log stream,
    /// although no write waits for it. The leader's setting applies.
    package var maxLearners = 1
    /// How long a new initial member waits for the other members' Hello messages; 0: until all have
    /// arrived (`cluster.founding-wait`).
    package var bootstrapWait: Duration = .zero
    /// The same limit once a member of the running cluster has admitted it, or it has met a majority that was restored from
    /// its backup. It applies if the other limit is 0.
    package var joinWait: Duration = .seconds(10)
    /// The wanted members at the start; nil if the operator changes the membership (`cluster.size`).
    package var wantedMembers: WantedMembers?
    /// The level above which this member does not let the cluster rise; nil for none (`cluster.max-feature-level`).
    package var maxFeatureLevel: FeatureLevel?
    package var handOver = HandOverConfiguration()
    /// Whether an unused cluster serves no clients until an import has ended (`cluster.await-migration`).
    package var awaitsMigration = false
    /// An activation of plugins fails when a member that can be reached has not responded after this time.
    package var activationTimeout: Duration = .seconds(60)
    /// The time since 1970 at the moment when the host's monotonic clock was 0.
    package var wallClockOffset = Duration.zero
    /// Whether the log keeps applied entries in memory until ``ReplicaInput/consumed(_:)`` releases them.
    package var retainsEntries = false
    /// The cluster version, which a leader writes with the first entry of its term.
    package var clusterVersion = ""

    package init() {}

    package var electionTimeout: Duration { tickInterval * max(1, electionTicks) }
}

/// When a working leader makes way for another member.
package struct HandOverConfiguration: Sendable {
    /// The operator's preference for this member, at the start (`cluster.leader-priority`).
    package var priority = 0
    /// For how long the other member must be clearly faster. `Succession` derives its other waits from this.
    package var minWait: Duration = .seconds(10)
    /// The wait is this many times shorter for a leader that is far slower from the start.
    package var hurryFactor = 20
}
