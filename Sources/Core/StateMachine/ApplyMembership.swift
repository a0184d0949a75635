// The members of the cluster (etcd server/etcdserver/api/membership/cluster.go). Raft configuration entries add,
// remove and promote members; their context is a `MembershipChange`. Ordinary commands set a member's name, client
// URLs and peer URLs.
//
// The rules in this file only use replicated state, so every member reaches the same decision. The leader checks before
// it proposes a change whether that would put the quorum at risk.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire

extension StateMachine {
    /// All members, sorted by id.
    package var members: [Member] { memberByID.values.sorted { $0.id < $1.id } }

    /// Ids of removed members, ascending. They can never be used again.
    package var removedMembers: [MemberID] { removedIDs.sorted() }

    package func isRemoved(_ id: MemberID) -> Bool { removedIDs.contains(id) }

    package func member(_ id: MemberID) -> Member? { memberByID[id] }

    /// Why the current membership does not allow a change; nil when it does. The order of the checks is etcd's
    /// (ValidateConfigurationChange).
    package func checkMembership(_ change: MembershipChange) -> ApplyError? {
        switch change {
        case .add(let member):
            if memberByID[member.id] != nil || isRemoved(member.id) { return .memberExists }
            if isPeerURLTaken(member.peerURLs, by: member.id) { return .peerURLExists }
            return memberByID.count >= configuration.maxMembers ? .tooManyMembers : nil
        case .remove(let id):
            return memberByID[id] == nil ? .memberNotFound : nil
        case .promote(let id):
            guard let member = memberByID[id] else { return .memberNotFound }
            return member.isLearner ? nil : .notLearner
        }
    }

    /// Checks changes that take effect together. Each one is checked against the membership that the changes before
    /// it leave.
    package func checkMembership(_ changes: [MembershipChange]) -> ApplyError? {
        let members = memberByID
        let removed = removedIDs
        defer {
            memberByID = members
            removedIDs = removed
        }
        for change in changes {
            if let error = checkMembership(change) { return error }
            make(change)
        }
        return nil
    }

    /// Applies a configuration entry. `changes` is empty when the entry leaves a joint configuration or cannot be
    /// decoded.
    ///
    /// An error in the result means that nothing has changed. Raft's configuration must then stay as it is, too.
    package func applyMembership(_ changes: [MembershipChange], index: UInt64, term: UInt64)
        -> ApplyResult
    {
        noteApplied(index: index, term: term)
        if changes.isEmpty { return ApplyResult(revision: store.currentRevision) }
        if let error = checkMembership(changes) {
            return ApplyResult(error: error, revision: store.currentRevision)
        }
        for change in changes {
            make(change)
            persistence.members.insert(change.memberID)
        }
        return ApplyResult(revision: store.currentRevision, effect: .membershipChanged(changes))
    }

    private func make(_ change: MembershipChange) {
        switch change {
        case .add(let member):
            // The new member publishes its name and client URLs itself.
            memberByID[member.id] = Member(
                id: member.id, name: "", peerURLs: member.peerURLs, clientURLs: [],
                isLearner: member.isLearner)
        case .remove(let id):
            memberByID[id] = nil
            removedIDs.insert(id)
        case .promote(let id):
            memberByID[id]?.isLearner = false
        }
    }

    /// Sets the members of a new cluster, as given by the configuration that all of them share, and counts `index`
    /// as applied. Client URLs are empty until each member publishes its own.
    package func found(members: [Member], index: UInt64, term: UInt64) {
        precondition(memberByID.isEmpty, "a cluster of \(memberByID.count) members bootstrapped again")
        noteApplied(index: index, term: term)
        for member in members {
            memberByID[member.id] = Member(
                id: member.id, name: member.name, peerURLs: member.peerURLs, clientURLs: [],
                isLearner: member.isLearner)
            persistence.members.insert(member.id)
        }
    }

    /// Applies the name and client URLs that a member publishes. A member cannot add itself, and cannot change its
    /// vote or its peer URLs.
    func applyMemberUpdate(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        var member = try Member(body)
        guard let known = memberByID[member.id] else { throw .memberNotFound }
        if !known.peerURLs.isEmpty { member.peerURLs = known.peerURLs }
        member.isLearner = known.isLearner
        memberByID[member.id] = member
        persistence.members.insert(member.id)
        return ApplyResult(
            revision: store.currentRevision, effect: .memberUpdated(id: member.id))
    }

    /// Changes a member's peer URLs and nothing else. The response lists the members as field 2.
    func applyMemberURLs(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let asked = try Member(body)
        if asked.peerURLs.isEmpty { throw .malformed }
        guard var member = memberByID[asked.id] else { throw .memberNotFound }
        if isPeerURLTaken(asked.peerURLs, by: asked.id) { throw .peerURLExists }
        member.peerURLs = asked.peerURLs
        memberByID[asked.id] = member
        persistence.members.insert(asked.id)
        let response = Etcdserverpb_MemberUpdateResponse.with { $0.members = members.map(\.proto) }
        return ApplyResult(
            revision: store.currentRevision, body: response.encoded, effect: .memberUpdated(id: asked.id))
    }

    /// Whether a member other than `id` has one of these URLs.
    private func isPeerURLTaken(_ urls: [String], by id: MemberID) -> Bool {
        memberByID.values.contains { member in
            member.id != id && member.peerURLs.contains(where: urls.contains)
        }
    }
}

// The encoding of a membership change in the log. It is part of the context of a Raft configuration entry, after
// the requester's tag (Replica/Peers/PeerMessage.swift):
//
//   byte 0   format version, 1
//   byte 1   kind: 1 add, 2 remove, 3 promote
//   byte 2…  add: etcdserverpb.Member {1 ID, 3 peerURLs*, 5 isLearner}
//            remove, promote: the member id, 8 bytes little endian

/// A change of the cluster's members (etcd api/etcdserverpb/rpc.proto, service Cluster).
package enum MembershipChange: Equatable, Sendable {
    /// The node that accepts the request chooses the id. `isLearner` decides whether the new member votes.
    case add(Member)
    case remove(MemberID)
    /// Makes a learner a voter.
    case promote(MemberID)

    /// The id of the member that is changed.
    package var memberID: MemberID {
        switch self {
        case .add(let member): member.id
        case .remove(let id), .promote(let id): id
        }
    }
}

extension MembershipChange {
    private static let formatVersion: UInt8 = 1

    private enum Kind: UInt8 {
        case add = 1
        case remove = 2
        case promote = 3
    }

    /// Encodes the format above, without the tag.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        switch self {
        case .add(let member):
            writer.raw([Self.formatVersion, Kind.add.rawValue])
            let added = Member(
                id: member.id, name: "", peerURLs: member.peerURLs, clientURLs: [], isLearner: member.isLearner)
            writer.raw(added.encoded)
        case .remove(let id):
            writer.raw([Self.formatVersion, Kind.remove.rawValue] + Self.littleEndian(id))
        case .promote(let id):
            writer.raw([Self.formatVersion, Kind.promote.rawValue] + Self.littleEndian(id))
        }
        return writer.bytes
    }

    /// Decodes the format above. Ignores the name and client URLs of a new member, because the member publishes
    /// them itself.
    ///
    /// - Throws: `unknownCommand` for another version or kind; `malformed` for a wrong layout or member id 0.
    package init(decoding bytes: some Sequence<UInt8>) throws(ApplyError) {
        let bytes = [UInt8](bytes)
        guard bytes.count >= 2, bytes[0] == Self.formatVersion, let kind = Kind(rawValue: bytes[1])
        else { throw .unknownCommand }
        switch kind {
        case .add: self = .add(try Self.member(bytes))
        case .remove: self = .remove(try Self.id(bytes))
        case .promote: self = .promote(try Self.id(bytes))
        }
    }

    private static func member(_ bytes: [UInt8]) throws(ApplyError) -> Member {
        let read = bytes.withUnsafeBytes { raw in
            Result { () throws(ApplyError) in
                try Member(UnsafeRawBufferPointer(rebasing: raw[2...]))
            }
        }
        var member = try read.get()
        member.name = ""
        member.clientURLs = []
        return member
    }

    private static func id(_ bytes: [UInt8]) throws(ApplyError) -> MemberID {
        guard bytes.count == 10 else { throw .malformed }
        let id = bytes[2...].reversed().reduce(UInt64(0)) { $0 &<< 8 | UInt64($1) }
        if id == 0 { throw .malformed }
        return MemberID(id)
    }

    private static func littleEndian(_ id: MemberID) -> [UInt8] {
        withUnsafeBytes(of: id.rawValue.littleEndian) { [UInt8]($0) }
    }
}
