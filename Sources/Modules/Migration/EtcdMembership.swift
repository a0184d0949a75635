// Finds the members of an etcd cluster as etcd does when it starts: it takes those of its newest Raft snapshot, and
// applies the log from there.
//
// The list in the database cannot be trusted. etcd 3.5.1 to 3.5.19 never update a member there, so promotions, peer URLs,
// names and client URLs are missing (etcd issue 19557). A restore by 3.4 leaves the members of the old cluster in it.
//
// etcd checks a change when it applies it, so the log also has changes that had no effect. The checks here are those of
// ValidateConfigurationChange in etcd's server/etcdserver/api/membership/cluster.go.

import CMoonraftSupport
import FoundationEssentials
import MoonraftBase
import MoonraftDisk
import MoonraftFormats
import MoonraftRaftCore
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftText

/// The members after one entry of etcd's log.
struct EtcdMembership {
    /// It decides where the effect of a change depends on the version or the settings of etcd.
    private let stored: EtcdState.Stored
    private var memberByID: [MemberID: Member] = [:]
    private var removed: Set<MemberID>
    /// Learners that etcd may list as voters: older versions lose the flag in an update (etcd issue 21694), and then
    /// reject the promotion. Raft still treats them as learners.
    private var updatedLearners: Set<MemberID> = []

    /// Sorted by id. A member has client URLs only if it has run.
    var members: [Member] { memberByID.values.sorted { $0.id < $1.id } }
    var removedIDs: [MemberID] { removed.sorted() }

    /// The members after the last entry that is in the database.
    init(_ state: EtcdState, _ snapshot: EtcdRaftSnapshot, _ log: EtcdLog) throws {
        guard log.isComplete(after: snapshot.index) else {
            guard state.hasReliableMembers else {
                throw SnapshotError(
                    """
                    etcd's members are unknown: its log does not continue after entry \(snapshot.index), and no later file \
                    in member/snap is intact. Replace this member (moonctl member replace), or make a new cluster from the \
                    directory (moonraft snapshot restore)
                    """)
            }
            let members = state.stored.members
            self.init(
                EtcdRaftSnapshot(
                    voters: members.filter { !$0.isLearner }.map(\.id), learners: members.filter(\.isLearner).map(\.id),
                    members: members, removedIDs: state.stored.removedIDs), state.stored)
            return
        }
        self.init(snapshot, state.stored)
        for entry in log.memberEntries where entry.index > snapshot.index && entry.index <= state.meta.appliedIndex {
            // The database has this entry. If it shows no effect, there was none.
            _ = try apply(entry)
        }
    }

    /// Raft's configuration decides who is a member and who votes. The store adds names and URLs.
    init(_ snapshot: EtcdRaftSnapshot, _ stored: EtcdState.Stored) {
        self.stored = stored
        let ids = snapshot.voters + snapshot.learners
        removed = Set(snapshot.removedIDs).subtracting(ids)
        for id in ids {
            var member =
                (snapshot.members + stored.members).first { $0.id == id }
                ?? Member(id: id, name: "", peerURLs: [], clientURLs: [])
            if snapshot.learners.contains(id), !member.isLearner { updatedLearners.insert(id) }
            member.isLearner = snapshot.learners.contains(id)
            // The store lacks the name of an initial member until that member has run.
            if member.name.isEmpty { member.name = stored.members.first { $0.id == id }?.name ?? "" }
            memberByID[id] = member
        }
    }

    /// Applies a committed entry.
    ///
    /// - Returns: false, and changes nothing, if only the database can show that etcd accepts the entry, and it does not.
    mutating func apply(_ entry: EtcdLog.Entry) throws -> Bool {
        if !entry.isCommand { return apply(try EtcdConfChange(entry.data)) }
        if let published = Member.published(inEtcd: entry.data) {
            memberByID[published.id]?.name = published.name
            memberByID[published.id]?.clientURLs = published.clientURLs
        }
        return true
    }

    private mutating func apply(_ change: EtcdConfChange) -> Bool {
        let id = change.id
        switch (change.action, memberByID[id]) {
        case (.add(let member), nil):
            if id == 0 || removed.contains(id) || isTaken(member.peerURLs, for: id) { return true }
            // The limit on learners is a setting of etcd, and at least 1.
            let mayExceedLimit = member.isLearner && memberByID.values.contains(where: \.isLearner)
            let isStored = stored.members.contains { $0.id == id } || stored.removedIDs.contains(id)
            if mayExceedLimit, !isStored { return false }
            memberByID[id] = member
        case (.promote, _?):
            if updatedLearners.contains(id), !stored.voters.contains(id) { return false }
            memberByID[id]?.isLearner = false
        case (.update(let peerURLs), let member?):
            if isTaken(peerURLs, for: id) { return true }
            memberByID[id]?.peerURLs = peerURLs
            if member.isLearner { updatedLearners.insert(id) }
        case (.remove, _?):
            memberByID[id] = nil
            removed.insert(id)
        case (.add, _?), (.promote, nil), (.update, nil), (.remove, nil): break
        }
        return true
    }

    private func isTaken(_ peerURLs: [String], for id: MemberID) -> Bool {
        memberByID.values.contains { $0.id != id && $0.peerURLs.contains(where: peerURLs.contains) }
    }
}

/// A membership change in etcd's log.
struct EtcdConfChange {
    enum Action: Equatable {
        case add(Member)
        case promote
        case update(peerURLs: [String])
        case remove
    }

    let id: MemberID
    let action: Action

    init(_ data: [UInt8]) throws {
        let change = try EtcdFile_ConfChange(serializedBytes: data)
        let context = try? JSONValue.parse(Array(change.context), .lenient)
        let id = change.nodeID
        self.id = MemberID(id)
        switch (change.kind, context.map { Member(MemberID(id), etcd: $0) }) {
        case (.addNode, _) where context?["isPromote"]?.boolean == true: action = .promote
        case (.addNode, var member?), (.addLearnerNode, var member?):
            member.isLearner = change.kind == .addLearnerNode
            member.clientURLs = []
            action = .add(member)
        case (.removeNode, _): action = .remove
        case (.updateNode, let member?): action = .update(peerURLs: member.peerURLs)
        default:
            throw SnapshotError("the log of etcd has a change of member \(self.id) that is malformed")
        }
    }
}

// Translates the Raft state of an etcd member to ours.
//
// The logs of a stopped cluster differ in their last entries, and no single member knows which of these were
// acknowledged. So each member keeps its id, its term, its vote, and the index and term of each entry. The first election
// then decides as it would have in etcd.

extension NewMember {
    private static let restart = """
        Start this etcd once, write a key and stop it, then try again. If the other members already run Moonraft, replace \
        this one instead (moonctl member replace)
        """

    /// - Parameters:
    ///   - membership: after the last entry that is in the database.
    ///   - report: of the database that `state` comes from.
    init(_ state: EtcdState, _ membership: EtcdMembership, _ log: EtcdLog, _ report: SnapshotReport) throws {
        var membership = membership
        var meta = report.meta
        if log.appliedTerm == 0, log.hardState.commit < meta.appliedIndex, membership.members.count > 1 {
            throw SnapshotError("the log of etcd ends before its database, so this member may have lost its vote")
        }
        if log.appliedTerm != 0 { meta.appliedTerm = log.appliedTerm }
        // The database often lacks the last entries that change no key.
        var later = log.entries[...]
        while let entry = later.first, entry.index <= log.hardState.commit {
            guard try !entry.isCommand || EtcdCommands.command(entry.data) == nil, try membership.apply(entry) else {
                break
            }
            meta.appliedIndex = entry.index
            meta.appliedTerm = entry.term
            later.removeFirst()
        }
        guard membership.members.contains(where: { $0.id == log.memberID }) else {
            let id = log.memberID.description
            throw SnapshotError(
                membership.removedIDs.contains(log.memberID)
                    ? "member \(id) has been removed from its cluster"
                    : "etcd does not list its own member, \(id). \(Self.restart)")
        }
        guard meta.appliedIndex > 0, meta.appliedTerm > 0 else {
            throw SnapshotError("the log of etcd lacks entry \(meta.appliedIndex). \(Self.restart)")
        }
        self.init(
            clusterID: log.clusterID, memberID: log.memberID, meta: meta, members: membership.members)
        removedIDs = membership.removedIDs
        alarms = report.alarms
        var hasAuthChange = false
        for entry in later {
            guard entry.index - 1 == lastIndex, entry.term >= lastTerm else {
                throw SnapshotError("entry \(entry.index) of etcd's log does not follow entry \(lastIndex)")
            }
            guard entry.isCommand else {
                throw SnapshotError("the log of etcd has a change of members that its database lacks. \(Self.restart)")
            }
            if let published = Member.published(inEtcd: entry.data) {
                entries.append((entry.term, Command.memberUpdate(published)))
                continue
            }
            let command = try EtcdCommands.command(entry.data, authRevision: state.authRevision) ?? []
            entries.append((entry.term, command))
            guard let kind = command.withUnsafeBytes({ try? Command.parse($0).kind }) else { continue }
            // Other members may have this entry in their databases, so it must have the effect that it had there. But etcd
            // rejects a write that races a change of users, and we check it again.
            if hasAuthChange, kind.requiredPermission == .keys, state.authRevision != 0, members.count > 1 {
                throw SnapshotError("the log of etcd has a change of users that its database lacks. \(Self.restart)")
            }
            hasAuthChange = hasAuthChange || kind.rawValue >= Command.Kind.authEnable.rawValue
        }
        hardState = log.hardState
        if hardState.term < lastTerm {
            hardState.term = lastTerm
            hardState.vote = 0
        }
        hardState.commit = min(max(hardState.commit, meta.appliedIndex), lastIndex)
    }
}

// A file `member/snap/TERM-INDEX.snap` of etcd (proto/formats/etcd_files.proto).
//
// Its store is that of API version 2, as JSON. It is a tree of nodes with "Children" or a "Value". Below "Root" it has
// /0/members/ID/raftAttributes, /0/members/ID/attributes and /0/removed_members/ID. The values are JSON again.

/// The members of an etcd cluster after one entry of its log. The default is the state before the first entry.
struct EtcdRaftSnapshot {
    var index: UInt64 = 0
    /// Raft's configuration.
    var voters: [MemberID] = []
    var learners: [MemberID] = []
    /// As the store describes them.
    var members: [Member] = []
    var removedIDs: [MemberID] = []

    /// Like etcd, it skips damaged files, and files that a crash has left before their database arrived.
    ///
    /// - Parameter applied: the last entry that is in the database.
    static func newest(in directory: String, upTo applied: UInt64) throws(DiskError) -> EtcdRaftSnapshot {
        for name in try PosixDisk().list(directory).sorted(by: >) where name.hasSuffix(".snap") {
            let data = try? Data(contentsOf: URL(fileURLWithPath: "\(directory)/\(name)"), options: .mappedIfSafe)
            if let found = try? data.flatMap(parse), found.index <= applied { return found }
        }
        return EtcdRaftSnapshot()
    }

    /// Nil if the checksum is wrong, or the store has no members.
    private static func parse(_ bytes: Data) throws -> EtcdRaftSnapshot? {
        let file = try EtcdFile_SnapshotFile(serializedBytes: bytes)
        guard file.crc == file.data.withUnsafeBytes({ moonraft_crc32c(0, $0.baseAddress, $0.count) }) else {
            return nil
        }
        let body = try EtcdFile_Snapshot(serializedBytes: file.data)
        var snapshot = EtcdRaftSnapshot(
            index: body.metadata.index, voters: body.metadata.confState.voters.map { MemberID($0) },
            learners: body.metadata.confState.learners.map { MemberID($0) })
        let cluster = try JSONValue.parse(Array(body.store), .lenient)["Root"]?["Children"]?["0"]?["Children"]
        snapshot.members = try children(of: cluster?["members"]).map { try member($0.id, $0.node) }
        snapshot.removedIDs = children(of: cluster?["removed_members"]).map(\.id)
        return snapshot.members.isEmpty ? nil : snapshot
    }

    private static func children(of directory: JSONValue?) -> [(id: MemberID, node: JSONValue)] {
        guard case .object(let pairs)? = directory?["Children"] else { return [] }
        return pairs.compactMap { pair in MemberID(hexadecimal: pair.key).map { ($0, pair.value) } }
    }

    private static func member(_ id: MemberID, _ node: JSONValue) throws -> Member {
        func part(_ name: String) throws -> Member {
            let text = node["Children"]?[name]?["Value"]?.string ?? "{}"
            return Member(id, etcd: try JSONValue.parse(Array(text.utf8), .lenient))
        }
        var member = try part("raftAttributes")
        let published = try part("attributes")
        member.name = published.name
        member.clientURLs = published.clientURLs
        return member
    }
}
