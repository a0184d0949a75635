// Opens directory, backend, store, log and replica, in the order in which they need each other.

import MoonraftBase
import MoonraftDisk
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText
import MoonraftThreads
import MoonraftUpgrade

/// The opened and consistent contents of a data directory.
struct OpenedData {
    let directory: DataDirectory
    let volume: DataVolume
    let backend: Backend
    let files: ReceivedSnapshots
    let machine: StateMachine
    let recovered: Recovered
    let savedIndex: SavedIndex
    let usesSavedIndex: Bool
    /// Peers to contact until this member has received the membership; empty when it already has it.
    let knownPeers: [Member]
    var clusterID: UInt64 { recovered.wal.metadata.clusterID }
    var memberID: MemberID { recovered.wal.metadata.memberID }

    /// What the start has done to the log.
    var logEvents: [NodeLogEvent] {
        var events: [NodeLogEvent] = []
        if let cut = recovered.tornTail { events.append(.unfinishedWriteCut(at: "\(cut)")) }
        if let loss = recovered.logLoss {
            events.append(.damagedLogDiscarded(reason: loss, isSoleVoter: recovered.replica.isSoleVoter))
        }
        return events
    }

    init(options: NodeOptions, fatal: @escaping FatalHandler) throws {
        directory = try DataDirectory(checking: options.dataDirectory)
        var options = options
        let space = DiskSpace.usage(directory.member)
        options.machine.translateEarlierEntry = EarlierEntries.translate
        options.wal = DiskBudget.fit(options.wal, freeBytes: space?.free ?? .max)
        volume = DataVolume(directory, budget: DiskBudget(options.wal, volumeBytes: space?.size))
        volume.turnSpareSegmentIntoBallast()
        let disk = volume.disk
        savedIndex = SavedIndex(directory, options)
        let isNew = try !WAL.exists(disk: disk, directory: directory.wal)
        let membership = isNew ? nil : MembershipStore(disk: disk, directory: directory.member).load()
        let database: OpenedDatabase
        var damage: String?
        do {
            database = try OpenedDatabase(directory, savedIndex, options, fatal)
        } catch let error as BackendError where error.isDamage && membership != nil {
            // The other members have a good copy.
            damage = "\(error)"
            try DamagedDatabases(directory).setAsideAtStart()
            database = try OpenedDatabase(directory, savedIndex, options, fatal)
        }
        backend = database.backend
        usesSavedIndex = database.usesSavedIndex
        files = ReceivedSnapshots(directory: directory.snapshots)
        machine = StateMachine(
            store: MVCCStore(configuration: options.store),
            reader: try LMDBRecordReader(backend, fatal: fatal), configuration: options.machine)
        if isNew, options.formed == nil, options.replica.wantedMembers != nil {
            throw RecoveryError(description: "this member has run before, but there is no log in \"\(directory.wal)\"")
        }
        let place = try isNew ? Place(options) : Place.known
        var recovery = Self.recovery(options, place, directory)
        recovery.damage = damage
        recovered = try Recovered(
            machine: machine, host: NodeRecovery(backend: backend, files: files, disk: disk, fatal: fatal), disk: disk,
            options: recovery, contents: database.contents)
        if !database.damagedRecords.isEmpty {
            recovered.replica.handle(.damaged(.records(database.damagedRecords)), now: recovery.now)
        }
        files.removeAll()
        let saved = membership.flatMap { $0.members.isEmpty ? nil : $0.members }
        knownPeers = try Self.knownPeers(options, isNew ? place.others : saved, recovered, machine)
        recovered.replica.join(knownPeers)
        if recovered.replica.hasLeft {
            throw NodeStartError(
                description: """
                    the member has been permanently removed from the cluster, and cannot return with the id \
                    \(recovered.wal.metadata.memberID); remove "\(options.dataDirectory)" and add the member again
                    """,
                rejoin: .removed(
                    clusterID, lineage: recovered.replica.isDamaged ? nil : recovered.replica.lineageSummary))
        }
    }

    /// A joining member receives the membership in a snapshot from the leader. To accept that snapshot it must
    /// already know the leader as a member. If it stopped before the snapshot arrived, it asks the cluster again.
    private static func knownPeers(
        _ options: NodeOptions, _ found: [Member]?, _ recovered: Recovered, _ machine: StateMachine
    ) throws -> [Member] {
        if !machine.members.isEmpty || recovered.replica.isSoleVoter { return [] }
        if let found { return found }
        let clusterID = recovered.wal.metadata.clusterID
        guard options.replica.wantedMembers == nil else {
            // It has never voted, so it can begin again.
            let isEmpty = recovered.replica.lastIndex == 0 && !recovered.replica.isDamaged
            throw NodeStartError(
                description: "this member stopped before it had joined",
                rejoin: .removed(clusterID, lineage: isEmpty ? LineageSummary() : nil))
        }
        guard let lookup = options.lookup else { return [] }
        let response = try lookup()
        guard response.clusterID == clusterID else {
            throw NodeStartError(
                description: """
                    the initial cluster is cluster \(response.clusterID.hexadecimal), but \
                    "\(options.dataDirectory)" belongs to cluster \(clusterID.hexadecimal)
                    """)
        }
        return response.members
    }

    private static func recovery(
        _ options: NodeOptions, _ place: Place, _ directory: DataDirectory
    ) -> RecoveryOptions {
        var raft = RaftConfiguration(id: max(1, place.memberID))
        raft.electionTicks = options.replica.electionTicks
        raft.preVote = options.preVote
        raft.maxRetainedEntries = Int(clamping: options.replica.catchUpEntries)
        // A few of the largest entries must not cost a follower a snapshot.
        raft.maxRetainedBytes = max(options.memory.retainedEntries, 4 * options.maxEntryBytes)
        raft.maxInflightBytes = raft.maxRetainedBytes / 2
        raft.maxUncommittedBytes = min(raft.maxUncommittedBytes, options.memory.maxBacklog)
        raft.maxEntryBytes = min(options.maxEntryBytes, options.wal.maxEntryBytes)
        let member = Member(
            id: place.memberID, name: options.name, peerURLs: options.ownPeerURLs,
            clientURLs: options.clientURLs)
        var recovery = RecoveryOptions(
            beginning: place.beginning, clusterID: place.clusterID, memberID: place.memberID,
            member: member, walDirectory: directory.wal, raft: raft,
            salt: .random(in: .min ... .max), randomSeed: .random(in: .min ... .max),
            run: .random(in: .min ... .max), now: Instant.now)
        recovery.memberDirectory = directory.member
        recovery.wal = options.wal
        recovery.replica = options.replica
        recovery.replica.wallClockOffset = timeSince1970() - recovery.now.uptime
        recovery.listedMembers = options.initialMembers.map {
            WantedMembers.Entry(name: $0.name, peerURLs: $0.peerURLs)
        }
        if let wanted = options.replica.wantedMembers { recovery.listedMembers += wanted.entries + wanted.spares }
        return recovery
    }
}

/// A backend whose state buckets are verified, and the index of its records.
private struct OpenedDatabase {
    let backend: Backend
    let contents: StoreContents
    let usesSavedIndex: Bool
    /// Records whose values are damaged. They are in the index, so a read of their keys fails.
    private(set) var damagedRecords: [Revision] = []

    /// - Throws: a `BackendError` that `isDamage` for any other damage.
    init(
        _ directory: DataDirectory, _ savedIndex: SavedIndex, _ options: NodeOptions, _ fatal: @escaping FatalHandler
    ) throws {
        try options.migrateDatabase(in: directory)
        let (backend, saved) = try savedIndex.load(fatal: fatal) { checksRecords in
            try Backend(path: directory.database, configuration: options.backend, checksRecords: checksRecords)
        }
        self.backend = backend
        usesSavedIndex = saved != nil
        let state = try backend.makeReader()
        try state.renew()
        defer { state.reset() }
        try state.verifyState()
        var damaged: [Revision] = []
        let reader = try LMDBRecordReader(backend, fatal: fatal)
        reader.salvaged = { damaged.append(Revision($0)) }
        do {
            contents = try saved ?? StoreContents(of: reader, configuration: options.store)
        } catch MVCCError.corruptRecord(let revision) {
            throw reader.failure
                ?? .damagedRecord(path: backend.path, RevisionKey(main: revision.main, sub: revision.sub))
        }
        damagedRecords = damaged
    }
}

/// The cluster and id of a member that has no log yet.
private struct Place {
    var beginning: RecoveryOptions.StartMode
    var clusterID: UInt64
    var memberID: MemberID
    /// The members of the cluster that this member joins.
    var others: [Member] = []

    /// For a member that already has a log: the ids in its log are used.
    static let known = Place(beginning: .found([]), clusterID: 0, memberID: 0)

    private init(beginning: RecoveryOptions.StartMode, clusterID: UInt64, memberID: MemberID) {
        self.beginning = beginning
        self.clusterID = clusterID
        self.memberID = memberID
    }

    private init(_ formed: FormedPlace, _ options: NodeOptions) {
        switch formed {
        case .founder(let clusterID, let memberID):
            let own = Member(id: memberID, name: options.name, peerURLs: options.ownPeerURLs, clientURLs: [])
            self.init(beginning: .found([own]), clusterID: clusterID, memberID: memberID)
        case .learner(let clusterID, let memberID, let members):
            self.init(beginning: .join, clusterID: clusterID, memberID: memberID)
            others = members
        }
    }

    init(_ options: NodeOptions) throws {
        if let formed = options.formed {
            self.init(formed, options)
            return
        }
        if options.joinsExisting {
            try self.init(joining: options)
            return
        }
        let members = options.initialMembers.map { member in
            Member(
                id: Identity.memberID(peerURLs: member.peerURLs, token: options.clusterToken),
                name: member.name, peerURLs: member.peerURLs, clientURLs: [])
        }
        guard let own = members.first(where: { $0.name == options.name }) else {
            throw NodeStartError(
                description: "couldn't find local name \"\(options.name)\" in the initial cluster")
        }
        self.init(
            beginning: .found(members),
            clusterID: Identity.clusterID(memberIDs: members.map(\.id)), memberID: own.id)
    }

    /// A member that was added to a running cluster asks another member for its id.
    private init(joining options: NodeOptions) throws {
        guard let lookup = options.lookup else {
            throw NodeStartError(
                description: """
                    "\(options.dataDirectory)" is empty, and there is no other member to ask about the existing cluster
                    """)
        }
        let found = try lookup()
        let own = options.ownPeerURLs.sorted()
        guard let member = options.ownMember(among: found.members) else {
            throw NodeStartError(
                description: """
                    cluster \(found.clusterID.hexadecimal) has no member with the peer URLs \
                    \(own.joined(separator: ",")); add it first (member add)
                    """)
        }
        // After an import from etcd no incarnation is known.
        if found.incarnations[member.id] != nil || !member.clientURLs.isEmpty {
            let id = member.id.description
            throw NodeStartError(
                description: """
                    member \(id) has run with another data directory before, and "\(options.dataDirectory)" is empty. \
                    The writes that it had acknowledged are lost with the other directory, so it must not vote again with \
                    this id. Run `moonctl member replace \(id) \(options.name) \
                    --peer-urls=\(own.joined(separator: ",")) --yes` and start this member again
                    """)
        }
        let listed = Set(options.initialMembers.flatMap(\.peerURLs))
        guard found.members.count == options.initialMembers.count,
            found.members.allSatisfy({ $0.peerURLs.contains { options.isURL($0, among: Array(listed)) } })
        else {
            let known = found.members.map { $0.peerURLs.joined(separator: ",") }
            throw NodeStartError(
                description: """
                    the initial cluster names \(listed.sorted().joined(separator: " ")), but the members of cluster \
                    \(found.clusterID.hexadecimal) are \(known.joined(separator: " "))
                    """)
        }
        self.init(beginning: .join, clusterID: found.clusterID, memberID: member.id)
        others = found.members
    }
}

extension NodeOptions {
    /// Brings the database to the present format, if an earlier release has written it.
    func migrateDatabase(in directory: DataDirectory) throws {
        try DatabaseMigration(backend, report: onMigration).run(in: directory.database)
    }

    /// The member with the peer URLs of this process.
    package func ownMember(among members: [Member]) -> Member? {
        let own = ownPeerURLs.sorted()
        // Names are resolved only if no member has the same spelling, because a lookup can take seconds.
        return members.first { $0.peerURLs.sorted() == own }
            ?? members.first { $0.peerURLs.count == own.count && $0.peerURLs.allSatisfy { isURL($0, among: own) } }
    }

    /// Whether one of the URLs leads to the same place, however its host is spelled. etcd compares them like this too.
    fileprivate func isURL(_ url: String, among urls: [String]) -> Bool {
        if urls.contains(url) { return true }
        return (try? EndpointURL(url))?.isAmong(urls.compactMap { try? EndpointURL($0) }, names) ?? false
    }
}

extension BackendReader {
    /// The contents of bucket `meta`; nil when a value is malformed.
    package func storedMeta() throws(BackendError) -> StoredMeta? {
        var meta = StoredMeta()
        var isSound = true
        try scan(.meta) { key, value in
            isSound = meta.read(key, value)
            return isSound
        }
        return isSound ? meta : nil
    }
}

extension Backend {
    /// Bucket `meta` as of the last commit; nil if a value is malformed.
    package func committedMeta() throws(BackendError) -> StoredMeta? {
        let reader = try makeReader()
        try reader.renew()
        return try reader.storedMeta()
    }
}

/// Why a node could not be opened. The message names the file and the position where there is one.
package struct NodeStartError: Error, CustomStringConvertible {
    /// Why a member can come back only under a new id. Each case holds the id of its cluster.
    package enum Rejoin: Sendable {
        /// The member was removed, or never finished joining. `lineage` is nil if its data is damaged.
        case removed(UInt64, lineage: LineageSummary?)
        /// The data directory is damaged, or belongs to another member. The operator may still fix it.
        case unusable(UInt64, reason: String)
    }

    package let description: String
    /// Nil if a new data directory would not help.
    package var rejoin: Rejoin?
}

extension NodeStartError {
    /// Describes an error that occurred while the data directory at `root` was opened.
    init(opening root: String, _ error: any Error) {
        if let known = error as? NodeStartError {
            self = known
            return
        }
        // Nothing is wrong with the files, so a managed member must not give them up.
        if case MoonraftStateMachine.RestoreError.newerData(let level) = error {
            self.init(description: level.description)
            return
        }
        self.init(description: "\(error)")
        guard Self.concernsContents(error) else { return }
        let termFile = try? WALTermFile(disk: PosixDisk(), directory: root + "/member")
        rejoin = .unusable(termFile?.metadata?.clusterID ?? Formation.unknownCluster, reason: description)
    }

    /// Whether the files are wrong. A full disk, a missing permission or another format is no reason to give them up.
    private static func concernsContents(_ error: any Error) -> Bool {
        switch error {
        case is RecoveryError, is MoonraftRaftCore.RestoreError, is MoonraftStateMachine.RestoreError: true
        case WALError.corrupt, WALError.beginsTooLate, WALError.missing: true
        case let error as BackendError: error.isDamage
        default: false
        }
    }
}
