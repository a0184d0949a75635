// A member: everything that outlives its process (disk, backend, received snapshots), and the process while it
// runs. This file holds only data; Host.swift and Host+Turns.swift contain the behaviour.

import DequeModule
import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

/// A job of the log writer. Jobs run in order.
enum LogJob {
    case persist(PersistBatch)
    case release(LogRelease)
}

/// A job of the backend's thread. Jobs run in order.
enum BackendJob {
    case commit(PendingCommit)
    case copy(SnapshotRequest)
    case install(SnapshotMetadata)
    case hashHistory(HistoryHashJob)
}

/// The file of a received snapshot, complete and durable.
struct SimulatedSnapshot {
    var metadata: SnapshotMetadata
    var state: BackendState
}

/// Identifies one process of a member.
struct PeerRun: Hashable {
    var id: MemberID
    var run: Int
}

/// The process of a member.
final class MemberProcess {
    let replica: Replica
    let wal: WAL
    let incarnations: IncarnationStore
    let membership: MembershipStore
    /// Used for clients' reads. The replica has its own reader.
    let reader: BackendStateRecordReader
    let clock: SimulatedClock

    var mailbox: [ReplicaInput] = []
    var isTurnScheduled = false
    /// When it last learned of a new leader, by its own clock.
    var lastElection: Nanoseconds = 0
    var scheduledWake: Nanoseconds = .max
    var pausedSince: Nanoseconds?
    var isPaused: Bool { pausedSince != nil }

    /// Members whose connections the transport rejects.
    var rejectedPeers: [MemberID] = []
    /// Members to which it connects and whose connections it accepts.
    var links: [SimulatedLink] = []
    /// Hello messages that this replica has not decided on yet, by number.
    var undecided: [UInt64: PeerRun] = [:]
    /// Processes whose messages are accepted. Only looked up, never iterated.
    var admitted: Set<PeerRun> = []

    /// Jobs that were handed out but are not durable. `vouchesThrough` is the index up to which the batch will make
    /// the current log durable. Later batches may lower it.
    var logQueue: Deque<(job: LogJob, vouchesThrough: LogIndex)> = []
    /// How many of them are being written; 0 when the log is idle.
    var logJobsUnderWay = 0
    var backendQueue: Deque<BackendJob> = []
    var isBackendBusy = false

    // Values that the checker saw last.
    /// The past of the member that last said that this one was removed.
    var removalReporter: Past?
    var commitIndex: LogIndex
    var publishedRevision: Int64
    var confState: ConfState
    /// The term in which it is the leader; 0 when it is not.
    var leadsTerm: Term = 0
    /// Whether another lineage served in place of this one at the end of the last turn.
    var hasConceded = false
    /// Whether it is an old sole voter that has reached a member of its grown cluster at its start.
    var isOutgrown = false
    /// The last append that contradicted a committed entry.
    var contradiction: (leader: MemberID, term: Term, index: LogIndex)?
    /// Since when a batch has been waiting for a stalled disk.
    var stalledSince: Nanoseconds?

    init(_ recovered: Recovered, reader: BackendStateRecordReader, clock: SimulatedClock) {
        replica = recovered.replica
        wal = recovered.wal
        incarnations = recovered.incarnationStore
        membership = recovered.membershipStore
        self.reader = reader
        self.clock = clock
        commitIndex = replica.commitIndex
        publishedRevision = replica.machine.store.currentRevision
        confState = replica.raft.confState
    }

    var clusterID: UInt64 { wal.metadata.clusterID }

    func link(to peer: MemberID) -> SimulatedLink? { links.first { $0.peer == peer } }
}

/// A member of the simulated cluster.
final class SimulatedMember {
    enum Fate {
        case alive
        /// It knew no other voter and refused to start with a damaged log, or its disk was emptied and it must not return.
        case lost
        /// It left the cluster and ended.
        case removed
    }

    let id: MemberID
    let address: Address
    var clusterID: UInt64 = 1
    /// The members in its configuration at the first start; empty for a joining member.
    let initialMembers: [Member]
    /// Whether it was added as a learner.
    let isLearner: Bool
    var disk = SimulatedDisk()
    private(set) var backend = SimulatedBackend()
    var snapshots: [SimulatedSnapshot] = []
    var fate = Fate.alive
    /// Its data after it has ended for good, unless that was lost.
    var remains: Remains?
    /// With managed membership: the members that it learned of when it was added.
    var joined: [Member] = []
    /// Whether the operator keeps it from starting.
    var isHeldDown = false
    /// Whether the operator has replaced or changed its data directory.
    var isTampered = false
    /// Whether it has another cluster token than the members of the first bootstrap.
    var isStaging = false
    /// No write of its log completes before this time.
    var stalledUntil: Nanoseconds = 0
    /// What it suffers from while it is outside the core of a liveness check.
    var lastingFault: LastingFault?
    /// The highest numbers of the writes and of the linearizable reads that have succeeded through it.
    var lastWrite: UInt64 = 0
    var lastRead: UInt64 = 0
    /// Counts starts. It identifies events of an earlier process.
    var run = 0
    var process: MemberProcess?
    var mirror = LogMirror(snapshotIndex: 0, snapshotTerm: 0)
    /// A bit of its log was flipped, and the log has not been repaired yet.
    var isDamaged = false
    /// The log that it had durably before it last lost something to damage. Its acknowledgements still count.
    var logBeforeDamage: LogMirror?
    /// Whether its disk was replaced by an empty one.
    var isEmptied: Bool { lostLog != nil }
    /// The log that it had durably before. Its acknowledgements may still be in flight, and they count.
    private(set) var lostLog: LogMirror?

    init(id: MemberID, initialMembers: [Member], isLearner: Bool = false, address: Address? = nil) {
        self.id = id
        self.address = address ?? id.rawValue
        self.initialMembers = initialMembers
        self.isLearner = isLearner
    }

    var isRunning: Bool { process != nil }
    var servesClients: Bool { process?.replica.serving == .yes }

    /// Deletes all of the member's data. Its process must not be running.
    func emptyDisk() {
        disk = SimulatedDisk()
        backend = SimulatedBackend()
        snapshots = []
        lostLog = mirror
        logBeforeDamage = nil
        mirror = LogMirror(snapshotIndex: 0, snapshotTerm: 0)
    }

    /// Replaces the database by an empty one. The file of an installed snapshot has become the database, and is lost with it.
    func loseDatabase() {
        snapshots.removeAll { $0.metadata.index <= backend.state.appliedIndex }
        backend.state = .lost
    }
}

extension MemberProcess {
    /// The log has written the jobs that were under way. That ends a stall, so the next one counts from its own beginning.
    func finishLogJobs() {
        logQueue.removeFirst(logJobsUnderWay)
        logJobsUnderWay = 0
        stalledSince = nil
    }
}
