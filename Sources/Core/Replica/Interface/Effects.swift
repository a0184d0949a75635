// What the host must do after it has fed the replica. Effects are values: the node carries them out with threads,
// files and sockets, the simulator with models of these.
//
// The order matters in four places:
// - Messages are sent before the host waits for `persist`, so the leader and its followers write their logs at the
//   same time.
// - Batches are written in order.
// - A commit goes to the backend before a later snapshot is taken of it.
// - `restoredRevision` is published before `applied`, because the applied entries come on top of the snapshot.
//   Otherwise watchers would not look for the events before them.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage

/// An applied log entry.
package struct AppliedEntry: Sendable {
    package var index: LogIndex
    package var term: Term
    /// The kind of the entry's command; nil for a membership change.
    package var kind: Command.Kind?
    package var result: ApplyResult
}

/// Everything that the host must do.
package struct Effects: Sendable {
    /// Do these first: the other effects may depend on them.
    package var handshakes: [HandshakeEffect] = []
    /// Send these at once, in order. They may be lost.
    package var messages: [PeerMessage] = []
    /// Write and sync this batch, in order with the others, then report `ReplicaInput.persisted`. If it carries a
    /// snapshot, that snapshot's file is already durable.
    package var persist: PersistBatch?
    /// Entries applied since the last call, in log order, for the event bus and the counters. Entries without a
    /// command are left out, for example the first entry of a new leader.
    package var applied: [AppliedEntry] = []
    package var responses: [PendingResponse] = []
    /// Set when role, term or leader changed.
    package var softState: SoftState?
    /// All members, for the transport. Set at first and whenever the membership has changed.
    package var peers: [Member]?
    /// Removed members whose connections the transport must reject. Set together with `peers`.
    package var removedPeers: [MemberID] = []
    /// Commit this to the backend in one transaction, then report `ReplicaInput.backendCommitted`. At most one commit
    /// is in progress.
    package var commit: PendingCommit?
    /// Rebuild the backend's file in its state after `commit`, then report `defragmented`.
    package var defragment = false
    /// End the running rebuild soon. Its outcome is `interrupted` unless it finishes first.
    package var interruptDefragmentation = false
    /// What the log may delete.
    package var release: LogRelease?
    /// Peers that need a snapshot. Send each the backend in its state after `commit`, and report `snapshotSent`
    /// whether that succeeds or not.
    package var snapshots: [SnapshotRequest] = []
    /// The pace of all running and later transfers. Set when it has changed.
    package var snapshotPace: SnapshotPace?
    /// This snapshot's marker is durable in the log. Put its file in the backend's place, then report
    /// `snapshotInstalled`.
    package var install: SnapshotMetadata?
    /// A received snapshot that is not needed. Delete its file.
    package var unusedSnapshot: SnapshotMetadata?
    /// The store's revision after a snapshot was installed. The revisions before it were not applied here entry by
    /// entry; watchers read them from history.
    package var restoredRevision: Int64?
    /// Whether that snapshot was taken inside an import, so that watchers must not learn of its revision yet.
    package var isRestoredSealed = false
    /// Compute this hash of the store and report `historyHashed`, unless a later compaction or damage prevents it.
    package var hashHistory: HistoryHashJob?
    /// A snapshot is about to repair this member. If the disk lacks room for it, delete the files of earlier repairs.
    package var makeRoomForRepair = false
    /// Run the scripts that subscribe to the keys of these leases, and propose their revocations with origin `core` and
    /// a write set.
    package var expiredLeases: [ExpiredLease] = []
    /// Log events for the operator, in the order in which they happened.
    package var logEvents: [NodeLogEvent] = []
    /// How far the followers are behind, while this member is the leader. Set when it has changed; empty after this
    /// member stops leading.
    package var followerLag: [FollowerLag]?
    /// Warnings for the operator, for example about a rejected message.
    package var warnings: [String] = []
    /// Whether `Replica.advice` has changed.
    package var isAdviceChanged = false
    /// Why this process must stop at once. The host must not carry out any other effect.
    package var fatal: String?
    /// The host may stop: leadership has been transferred, or no other member could take it.
    package var isStopped = false
    /// The host must stop: this member was removed from the cluster some election timeouts ago.
    package var isRemoved = false

    package init() {}

    /// Whether there is anything to do. It is `mutating` only to avoid copying all effects.
    var hasAny: Bool {
        mutating get {
            !messages.isEmpty || !handshakes.isEmpty || persist != nil || !applied.isEmpty || !responses.isEmpty
                || softState != nil || peers != nil || commit != nil || release != nil
                || !snapshots.isEmpty || snapshotPace != nil || unusedSnapshot != nil || install != nil
                || restoredRevision != nil || makeRoomForRepair || isAdviceChanged || followerLag != nil
                || !warnings.isEmpty || !expiredLeases.isEmpty
                || !logEvents.isEmpty || fatal != nil || isStopped || isRemoved || defragment
                || interruptDefragmentation || hashHistory != nil
        }
    }
}

/// An expired lease whose keys scripts must see.
package struct ExpiredLease: Sendable, Equatable {
    package var id: Int64
    /// The ids of the plugins that follow its keys.
    package var subscribers: [String]
    /// When the replica revokes it without them.
    package var deadline: Instant
}

/// What the log may delete, because the backend holds everything up to `applied`.
package struct LogRelease: Sendable, Equatable {
    package var applied: WALSnapshot
    /// Segments that only hold entries below this index are no longer needed.
    package var keepFrom: LogIndex
    package var commit: LogIndex
}

/// A peer whose next entry is no longer in the log.
package struct SnapshotRequest: Sendable, Equatable {
    package var to: MemberID
    package var name: MemberName
    /// How many entries the peer lacked when it turned out to need a snapshot.
    package var entriesBehind: UInt64
    /// The leader's message. The host replaces its metadata by those of the copy, which may be later.
    package var message: Message
}

/// How far a member's log is behind the leader's.
package struct FollowerLag: Equatable, Sendable {
    package var member: MemberID
    /// Entries that the leader does not know the member to hold.
    package var entries: UInt64
    /// When the first missing entry was appended to the leader's log; nil when none is missing.
    package var since: Instant?
}

/// The last applied entries of a member, and the state after them.
package struct AppliedLog: Sendable {
    /// They end at `index`.
    package var entries: [Entry]
    package var index: LogIndex
    package var revision: Int64
    package var runningHash: UInt32
    package var times: RevisionTimes
    /// See `Lineage.forkIndex`.
    package var forkIndex: LogIndex
    /// The last entry that this process has dropped from its log. If it lacks later ones, the cause is a restart or a snapshot.
    package var compactedIndex: LogIndex = 0

    /// The index of the entry before `entries`.
    package var previousIndex: LogIndex { index - LogIndex(entries.count) }
}

/// How fast a leader sends its snapshots.
package struct SnapshotPace: Equatable, Sendable {
    /// The rate of each transfer that clients tolerate; nil if no client is active.
    package var bytesPerSecond: Int?
    /// Members that the quorum waits for. No limit applies to them.
    package var awaited: [MemberID]
    /// Members whose snapshot the log is about to be compacted past. No limit applies to them either, or they might
    /// never catch up.
    package var pressed: [MemberID]

    package init(bytesPerSecond: Int? = nil, awaited: [MemberID] = [], pressed: [MemberID] = []) {
        self.bytesPerSecond = bytesPerSecond
        self.awaited = awaited
        self.pressed = pressed
    }
}

/// How a snapshot transfer ended.
package enum SnapshotOutcome: Equatable, Sendable {
    /// The file is durable on the receiver.
    case delivered
    /// The connection broke, and the receiver keeps what it has for the next transfer. `reusedBytes`: how much this
    /// transfer took over from earlier ones.
    case interrupted(reusedBytes: UInt64)
    case failed
}
