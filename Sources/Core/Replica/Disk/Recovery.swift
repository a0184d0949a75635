// Builds a replica from what is on disk. The node runs this over LMDB and files, the simulator over its models of
// them.
//
// The backend holds the state after some entry, and the log holds at least the entries after it. Replay is not enough
// after two kinds of crash. If the crash came before the bootstrap state reached the backend, the log holds only its
// base entry. If it came between a received snapshot's marker in the log and its state in the backend, the snapshot's
// file still holds that state. If the backend has lost its state in another way, the member starts halted, and the leader
// repairs it (Replica+Repair.swift).

import DequeModule
import MoonraftBase
import MoonraftDisk
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage

/// What recovery needs from the host.
package protocol RecoveryHost {
    /// The state buckets as of the last commit.
    func stateReader() throws -> any StateReader
    func commit(_ pending: PendingCommit) throws
    /// Replaces the backend by the received snapshot with this index and term; false when there is no such file.
    func installSnapshot(index: UInt64, term: UInt64) throws -> Bool
}

/// The settings and identity with which a member starts.
package struct RecoveryOptions {
    /// What to do when the data directory has no log.
    package enum StartMode {
        /// Bootstrap a cluster with these members. All initial members get the same list.
        case found([Member])
        /// Join a running cluster to which this member was added. It gets its state from there.
        case join
    }

    package var beginning: StartMode
    package var clusterID: UInt64
    /// Used only when there is no log yet. After that, the ids in the log are used.
    package var memberID: MemberID
    /// What this member publishes about itself. Recovery sets its id.
    package var member: Member
    /// The members that the settings name. Recovery rejects the data directory of another one.
    package var listedMembers: [WantedMembers.Entry] = []
    package var walDirectory: String
    /// The directory of the incarnation table.
    package var memberDirectory = "/"
    package var wal = WALConfiguration()
    package var raft: RaftConfiguration
    package var replica = ReplicaConfiguration()
    /// A random number for a new log. An existing log keeps its own.
    package var salt: UInt64
    package var randomSeed: UInt64
    package var run: UInt64
    package var now: Instant
    /// Why the host has replaced the backend by an empty one; nil if it has not.
    package var damage: String?

    package init(
        beginning: StartMode, clusterID: UInt64, memberID: MemberID, member: Member,
        walDirectory: String, raft: RaftConfiguration, salt: UInt64, randomSeed: UInt64,
        run: UInt64, now: Instant
    ) {
        self.beginning = beginning
        self.clusterID = clusterID
        self.memberID = memberID
        self.member = member
        self.walDirectory = walDirectory
        self.raft = raft
        self.salt = salt
        self.randomSeed = randomSeed
        self.run = run
        self.now = now
    }
}

/// A replica and its log.
package struct Recovered {
    package let replica: Replica
    package let wal: WAL
    package let incarnationStore: IncarnationStore
    package let membershipStore: MembershipStore
    /// Where an incomplete last write was cut off the log.
    package let tornTail: WALPosition?
    /// The part of the log that was discarded although it may have been acknowledged, in words.
    package let logLoss: String?
    package let replayedEntries: Int

    /// Restores a member from its disk. `machine` must be new.
    ///
    /// - Parameter contents: the index of the backend's records, if the host already has it.
    package init(
        machine: StateMachine, host: some RecoveryHost, disk: any Disk, options: RecoveryOptions,
        contents: StoreContents? = nil
    ) throws {
        incarnationStore = IncarnationStore(disk: disk, directory: options.memberDirectory)
        membershipStore = MembershipStore(disk: disk, directory: options.memberDirectory)
        let membership = membershipStore.load()
        var isStateLost = false
        let incarnations = try incarnationStore.load()
        try machine.restore(from: try host.stateReader(), contents: contents)
        var kept = KeptEntries(options)
        if try WAL.exists(disk: disk, directory: options.walDirectory) {
            let applied = machine.appliedIndex
            let keep = UInt64(max(0, options.raft.maxRetainedEntries))
            let opened = try OpenedLog(
                disk: disk, directory: options.walDirectory, memberDirectory: options.memberDirectory,
                configuration: options.wal, applied: WALSnapshot(index: applied, term: machine.appliedTerm),
                keepFrom: applied > keep ? applied - keep : 1,
                discardsDamage: Self.hasOtherVoters(machine, incarnations)
            ) { step in kept.take(step, applied: applied) }
            wal = opened.wal
            try Self.checkOwner(
                wal.metadata.memberID, machine.members.isEmpty ? membership?.members ?? [] : machine.members, options)
            tornTail = opened.tornTail
            logLoss = opened.loss
            kept.voidMembershipChanges(through: machine.forcedMembershipIndex)
            // The first entry of a restored parent may have raised the revision, on which its later entries depend.
            if machine.lineage.backupIndex == 0 { kept.voidLineageBeginnings(through: machine.forcedMembershipIndex) }
            if wal.snapshot.index > applied {
                isStateLost = try !Self.catchUp(
                    machine, with: wal.snapshot, host: host, options: options, mayRepair: membership != nil)
            } else {
                // The log was lost too. A member that is still joining has saved no members.
                isStateLost = applied == 0 && membership?.members.isEmpty == false
            }
        } else {
            wal = try Self.begin(machine, host: host, disk: disk, options: options)
            try wal.keep(WALTermFile(disk: disk, directory: options.memberDirectory))
            tornTail = nil
            logLoss = nil
        }
        replayedEntries = kept.entries.count { $0.index > machine.appliedIndex }
        var peerInfo = PeerInfo()
        peerInfo.incarnation = PeerInfo.incarnation(ofLog: wal.metadata.salt)
        peerInfo.incarnations = incarnations
        replica = try Self.makeReplica(
            machine, wal: wal, kept: kept, hasTornTail: tornTail != nil, peerInfo: peerInfo, membership: membership,
            isStateLost: isStateLost, options: options)
        // The full segments of earlier runs count too, or a member that restarts often would never release them.
        replica.backend.schedule.logGrew(bytes: (wal.segmentCount - 1) * options.wal.fileBytes)
        // On a full disk, the first commit may need the space of these segments.
        replica.backend.disk.committed(WALSnapshot(index: machine.appliedIndex, term: machine.appliedTerm))
        if isStateLost {
            let reason = "it is missing, or older than the start of the log"
            replica.handle(.damaged(.file(options.damage ?? reason)), now: options.now)
        }
    }

    private static func checkOwner(_ id: MemberID, _ members: [Member], _ options: RecoveryOptions) throws {
        guard let stored = members.first(where: { $0.id == id }),
            DirectoryOwner.isCopy(
                stored, others: members.filter { $0.id != id }, runningAs: options.member, listed: options.listedMembers
            )
        else { return }
        throw RecoveryError(
            description: """
                the data directory belongs to member \(id) (\(stored.name)) at \
                \(stored.peerURLs.joined(separator: ",")), but this process is \(options.member.name) at \
                \(options.member.peerURLs.joined(separator: ",")). A copy of another member's directory must not vote; see \
                "A volume was cloned" in \(MemberView.mistakesPage)
                """)
    }

    /// Whether other members hold what this one has acknowledged. Without any state, only its earlier handshakes say so.
    private static func hasOtherVoters(_ machine: StateMachine, _ incarnations: IncarnationTable) -> Bool {
        guard machine.appliedIndex > 0 else { return !incarnations.entries.isEmpty }
        guard let state = ConfState(stored: machine.confState) else { return false }
        return state.members.count(where: state.isVoter) > 1
    }

    /// Handles a log that begins after the state in the backend.
    ///
    /// - Returns: false when only another member can provide that state.
    private static func catchUp(
        _ machine: StateMachine, with marker: WALSnapshot, host: some RecoveryHost,
        options: RecoveryOptions, mayRepair: Bool
    ) throws -> Bool {
        let base = RaftLog.bootstrap
        if machine.appliedIndex == 0, marker.index == base.snapshotIndex, !mayRepair,
            case .found(let members) = options.beginning
        {
            // Without a list of members this one would bootstrap a cluster of its own.
            guard !members.isEmpty else {
                throw RecoveryError(
                    description: """
                        the log in "\(options.walDirectory)" belongs to an initial member, but the backend is \
                        empty. Restore a backup if it was the only member; otherwise replace the member (see \
                        docs/operating/recovery.md)
                        """)
            }
            try found(machine, members, host: host)
            return true
        }
        guard try host.installSnapshot(index: marker.index, term: marker.term) else {
            if mayRepair { return false }
            throw RecoveryError(
                description: """
                    the log starts after a snapshot at entry \(marker.index) of term \(marker.term), but the \
                    backend has only applied entries up to \(machine.appliedIndex), and the snapshot's file is missing
                    """)
        }
        machine.reset()
        try machine.restore(from: try host.stateReader())
        guard machine.appliedIndex == marker.index else {
            throw RecoveryError(
                description: """
                    the snapshot at entry \(marker.index) contains the state at entry \(machine.appliedIndex)
                    """)
        }
        return true
    }

    /// Starts a data directory that never ran. Ignores what an incomplete earlier start left in the backend.
    private static func begin(
        _ machine: StateMachine, host: some RecoveryHost, disk: any Disk, options: RecoveryOptions
    ) throws -> WAL {
        let base = RaftLog.bootstrap
        guard machine.appliedIndex <= base.snapshotIndex else {
            throw RecoveryError(
                description: """
                    the backend has applied entry \(machine.appliedIndex), but there is no log in \
                    "\(options.walDirectory)"
                    """)
        }
        var start = WALSnapshot()
        switch options.beginning {
        case .found(let members):
            machine.reset()
            try found(machine, members, host: host)
            start = WALSnapshot(index: base.snapshotIndex, term: base.snapshotTerm)
        case .join:
            guard machine.appliedIndex == 0 else {
                throw RecoveryError(
                    description: """
                        the backend holds the bootstrap state of a cluster, so this member cannot join another one
                        """)
            }
        }
        return try WAL.create(
            disk: disk, directory: options.walDirectory, configuration: options.wal,
            metadata: WALMetadata(
                clusterID: options.clusterID, memberID: options.memberID, salt: options.salt),
            base: start)
    }

    /// Stores the initial membership at index 1, as if it came from a snapshot (`RaftLog.bootstrap`). A member that
    /// joins later therefore gets it in its own snapshot. The backend holds this state before the log exists.
    private static func found(
        _ machine: StateMachine, _ members: [Member], host: some RecoveryHost
    ) throws {
        let base = RaftLog.bootstrap
        machine.found(members: members, index: base.snapshotIndex, term: base.snapshotTerm)
        machine.confState = ConfState(voters: members.map(\.id)).encoded
        machine.lineage = Lineage(.bootstrap)
        if let pending = machine.freeze() {
            try host.commit(pending)
            if let records = pending.records { machine.store.release(records) }
        }
    }

    private static func makeReplica(
        _ machine: StateMachine, wal: WAL, kept: KeptEntries, hasTornTail: Bool, peerInfo: PeerInfo,
        membership: SavedMembership?, isStateLost: Bool, options: RecoveryOptions
    ) throws -> Replica {
        let id = wal.metadata.memberID
        var applied = WALSnapshot(index: machine.appliedIndex, term: machine.appliedTerm)
        let confState: ConfState
        if isStateLost, let membership {
            (applied, confState) = kept.committedPoint(in: wal, membership)
        } else if !machine.confState.isEmpty {
            guard let stored = ConfState(stored: machine.confState) else {
                throw RecoveryError(description: "the backend's membership cannot be read")
            }
            confState = stored
        } else if machine.appliedIndex > 0 {
            throw RecoveryError(description: "the backend has no list of voters")
        } else {
            confState = ConfState()
        }
        var configuration = options.raft
        configuration.id = id
        if !options.replica.clusterVersion.isEmpty {
            // The tag makes the entry differ from that of any other leader of the same term (`TermStarts`).
            let tag = EntryTag(run: options.run, number: 0)
            configuration.firstEntry = Command.tagged(
                Command.clusterVersion(options.replica.clusterVersion), tag: tag.bytes)
        }
        let state = wal.hardState
        var raft = try RaftCore(
            configuration: configuration,
            hardState: HardState(term: state.term, vote: state.vote, commit: state.commit),
            confState: confState,
            log: try kept.log(
                applied: applied.index, term: applied.term, of: options.walDirectory),
            appliedIndex: applied.index, randomSeed: options.randomSeed)
        raft.restore(lostTerm: wal.termFile?.lostTerm ?? 0, hasTornTail: hasTornTail)
        var member = options.member
        member.id = id
        return Replica(
            raft: raft, machine: machine, member: member, run: options.run, peerInfo: peerInfo,
            savedMembership: membership,
            configuration: options.replica, now: options.now)
    }
}

/// Entries read back from the log: all entries after the applied one, and some before it for followers that lag.
private struct KeptEntries {
    private(set) var entries: Deque<Entry> = []
    private var appliedBytes = 0
    private let maxAppliedBytes: Int

    init(_ options: RecoveryOptions) { maxAppliedBytes = options.raft.maxRetainedBytes }

    mutating func take(_ step: WALReplayStep, applied: LogIndex) {
        switch step {
        case .entry(let entry):
            entries.append(
                Entry(
                    index: entry.index, term: entry.term,
                    kind: EntryKind(rawValue: entry.kind) ?? .normal, data: [UInt8](entry.payload)))
            if entry.index <= applied { appliedBytes += entry.payload.count }
            while appliedBytes > maxAppliedBytes, let first = entries.first, first.index <= applied {
                appliedBytes -= first.data.count
                entries.removeFirst()
            }
        case .discard(let from):
            while let last = entries.last, last.index >= from {
                if last.index <= applied { appliedBytes -= last.data.count }
                entries.removeLast()
            }
        }
    }

    /// Replaces membership changes up to `index` by entries without a command. `--force-new-cluster` separated this
    /// member from its cluster when its log ended at `index`, so earlier changes must not take effect
    /// (Node/ForceNewCluster.swift).
    mutating func voidMembershipChanges(through index: LogIndex) {
        for position in entries.indices
        where entries[position].index <= index && entries[position].kind == .configChange {
            entries[position].kind = .normal
            entries[position].data = []
        }
    }

    /// The same for the entries that have begun the parent of a forced lineage. They would raise the revision too early, before
    /// the writes that follow them.
    mutating func voidLineageBeginnings(through index: LogIndex) {
        for position in entries.indices
        where entries[position].index <= index && Command.kind(of: entries[position].data) == .beginLineage {
            entries[position].data = []
        }
    }

    /// For a member without state: a committed entry, and the membership there. The membership is empty if it belongs to a
    /// snapshot that never reached the log. The member then follows and votes, but does not campaign.
    func committedPoint(in wal: WAL, _ saved: SavedMembership) -> (WALSnapshot, ConfState) {
        var marker = wal.snapshot
        // The member's own markers are not synced, so a power failure can undo one although the segments before it are
        // deleted. Only applied entries are deleted, and the first one that stays is applied too.
        if let first = entries.first {
            if first.index > marker.index + 1 { marker = WALSnapshot(index: first.index, term: first.term) }
        } else {
            marker = WALSnapshot(index: wal.lastIndex, term: wal.lastTerm)
        }
        if saved.index <= marker.index { return (marker, saved.confState) }
        guard entries.contains(where: { $0.index == saved.index && $0.term == saved.term }) else {
            return (marker, ConfState())
        }
        return (WALSnapshot(index: saved.index, term: saved.term), saved.confState)
    }

    /// The Raft log around the applied entry. The oldest kept entry becomes its compaction point.
    func log(applied: LogIndex, term: Term, of directory: String) throws -> RaftLog {
        let ahead = entries.filter { $0.index > applied }
        if let known = entries.last(where: { $0.index <= applied }),
            known.index == applied, known.term == term, let first = entries.first
        {
            return try RaftLog(
                snapshotIndex: first.index, snapshotTerm: first.term,
                entries: Array(entries.dropFirst()))
        }
        if let known = entries.first(where: { $0.index == applied }), known.term != term {
            throw RecoveryError(
                description: """
                    the backend has applied entry \(applied) of term \(term), but the log in \
                    "\(directory)" has that entry in term \(known.term)
                    """)
        }
        return try RaftLog(snapshotIndex: applied, snapshotTerm: term, entries: Array(ahead))
    }
}

/// Why a member cannot start.
package struct RecoveryError: Error, CustomStringConvertible {
    package let description: String

    package init(description: String) { self.description = description }
}

// How a restore or an import changes bucket `meta` (Snapshots/SnapshotRestore.swift).

extension StoredMeta {
    /// Raises the revision above all that were used (`RestoredRevision`), and marks everything below as compacted.
    ///
    /// - Parameter time: microseconds since 1970.
    package mutating func raiseRevisionByClock(memberCount: Int, time: UInt64) {
        // Several members are restored at different times, and must all begin with the same revision. Their leader raises it.
        lineage.needsRevisionBump = memberCount > 1
        currentRevision =
            lineage.needsRevisionBump ? currentRevision &+ 1 : RestoredRevision.after(currentRevision, at: time)
        scheduledCompactRevision = currentRevision
    }

    /// Forgets what belongs to the old cluster.
    package mutating func begin(_ lineage: Lineage, members: [Member]) {
        self.lineage = lineage
        // No entry of an earlier release follows.
        featureLevel = max(featureLevel, .oldest)
        forcedMembershipIndex = 0
        termStarts = TermStarts()
        lastWrite = nil
        origin = 0
        confState =
            ConfState(
                voters: members.filter { !$0.isLearner }.map(\.id), learners: members.filter(\.isLearner).map(\.id)
            )
            .encoded
    }
}

/// Tells a member's own data directory from the copy of another member's, such as a cloned volume.
enum DirectoryOwner {
    /// Whether the directory of `stored` must not run with these settings. A member may change its name or its peer URLs.
    /// It may change both at once only if it has moved: the new ones are no other member's, and the settings list the
    /// cluster without the old ones. A member that is alone needs no list.
    ///
    /// - Parameters:
    ///   - others: the other members that the directory knows.
    ///   - own: the name and peer URLs in the settings.
    ///   - listed: all members that the settings name.
    static func isCopy(_ stored: Member, others: [Member], runningAs own: Member, listed: [WantedMembers.Entry]) -> Bool
    {
        func isSame(_ member: Member, _ name: String, _ peerURLs: [String]) -> Bool {
            name == member.name || peerURLs.contains(where: member.peerURLs.contains)
        }
        if isSame(stored, own.name, own.peerURLs) { return false }
        return others.contains { isSame($0, own.name, own.peerURLs) }
            || listed.contains { isSame(stored, $0.name, $0.peerURLs) } || (!others.isEmpty && listed.count <= 1)
    }
}
