// The payload of hello, welcome and rejection frames.
//
//   offset 0   "MRPEER"
//   offset 6   protocol version, 2 bytes little endian, currently 1
//   offset 8…  a protobuf message, so that later versions can add to it:
//              1 purpose (1 messages, 2 snapshot, 3 lookup, 4 control, 5 query)   2 cluster id
//              3 sender's member id   4 target's member id   5 sender's name   6 sender's peer URLs*   7 product version
//              8 lowest product version   9 cluster token   10 plugin digest
//              14 incarnation of the data directory   15 random number of this run of the process
//              16 does not participate yet   17 known incarnations* {1 member id, 2 incarnation}
//              18 newest known command   19 log index of the known membership
//              welcome to a lookup: 11 etcdserverpb.Member*
//              rejection: 12 code   13 text
//              20 plugins*, a line each (PeerIdentity.plugins)   21 change feeds*, a line each (PeerIdentity.feeds)
//              22 rates*, a line each (PeerIdentity.rates)   23 backups*, a line each (PeerIdentity.backups)
//              welcome to messages: 24 accepts a control connection
//              26 resumes snapshots   27 wanted size   28 digest of the wanted members   29 is stopping
//              lookup: 30 waits to become a member   hello, welcome to a lookup: 31 knows a leader
//              32 HistorySummary   33 active voters   34 concession   35 has never held data   36 database is damaged

import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// The purpose of a connection.
enum PeerPurpose: UInt64 { case messages = 1, snapshot, lookup, control, query }

/// Why a connection is refused. The numbers are part of the protocol.
enum RejectionCode: UInt64 {
    case malformed = 1
    case protocolVersion = 2
    case productVersion = 3
    case clusterMismatch = 4
    /// Only releases up to 0.4 send it.
    case tokenMismatch = 5
    case targetMismatch = 6
    /// Only sent by versions before 0.3.0, which rejected members with other plugins.
    case pluginMismatch = 7
    /// The member may have been added but is not known here yet. Try again.
    case unknownMember = 8
    /// The id can never be used again.
    case removed = 9
    /// Try again later.
    case busy = 10
    /// One of the two has lost its data, or two processes run with different data directories.
    case otherDirectory = 11
    /// The two belong to different histories of one cluster.
    case otherHistory = 12
    /// One of the two waits for the Hello messages of all initial members. Try again soon.
    case waiting = 13
    /// Another process with the same data directory is connected.
    case runsTwice = 14
    /// The certificate does not belong to the member that the Hello names.
    case otherCertificate = 15

    /// Whether the data of the two members contradict each other. The replica decides this, and it is logged once
    /// for each peer.
    var concernsData: Bool {
        switch self {
        case .otherDirectory, .otherHistory, .runsTwice: true
        default: false
        }
    }
}

/// A rejection with a reason for the operator.
struct Rejection: Error, Equatable {
    /// Nil for a code of a later version.
    var code: RejectionCode?
    var message: String
}

/// Why bytes are not a valid Hello.
enum HelloError: Error, Equatable {
    case notMoonraft
    case protocolVersion(UInt16)
    case malformed

    var message: String {
        switch self {
        case .notMoonraft: "no Moonraft handshake"
        case .protocolVersion(let version):
            "peer protocol version \(version), this member speaks \(Hello.protocolVersion)"
        case .malformed: "malformed handshake"
        }
    }
}

/// The first frame in each direction.
struct Hello: Equatable {
    static let magic = Array("MRPEER".utf8)
    static let protocolVersion: UInt16 = 1
    /// The maximum number of URLs and plugins. A Hello with more is malformed.
    static let maxURLs = 64
    static let maxPlugins = 1024

    var purpose: PeerPurpose
    var sender: PeerIdentity
    var targetID: NodeID
    var members: [Member] = []
    var rejection: Rejection?
    var acceptsControl = false
    /// On a snapshot connection: whether the sender knows the frames that resume a transfer (`SnapshotBlock`).
    var resumesSnapshots = false
    /// In a hello, and in the welcome to a lookup.
    var hasLeader = false

    func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 256)
        writer.raw(Self.magic)
        writer.raw(littleEndianBytes(Self.protocolVersion))
        writer.uint64(1, purpose.rawValue)
        writer.uint64(2, sender.clusterID)
        writer.uint64(3, sender.memberID)
        writer.uint64(4, targetID)
        writer.string(5, sender.name)
        for url in sender.peerURLs { writer.string(6, url) }
        writer.string(7, sender.productVersion)
        writer.string(8, sender.lowestVersion)
        writer.string(9, sender.clusterToken)
        writer.string(10, sender.pluginDigest)
        writer.uint64(14, sender.peerInfo.incarnation)
        writer.uint64(15, sender.run)
        writer.bool(16, sender.peerInfo.isWaiting)
        sender.peerInfo.incarnations.encode(into: &writer, field: 17)
        writer.uint64(18, UInt64(sender.peerInfo.newestCommand))
        writer.uint64(19, sender.peerInfo.membershipIndex)
        for member in members { writer.nested(11) { member.encode(into: &$0) } }
        for plugin in sender.plugins { writer.string(20, plugin) }
        for feed in sender.feeds { writer.string(21, feed) }
        for rate in sender.rates { writer.string(22, rate) }
        for backup in sender.backups { writer.string(23, backup) }
        writer.bool(24, acceptsControl)
        writer.bool(26, resumesSnapshots)
        writer.uint64(27, UInt64(sender.peerInfo.wanted.size))
        writer.uint64(28, sender.peerInfo.wanted.digest)
        writer.bool(29, sender.peerInfo.isStopping)
        writer.bool(30, sender.asksToJoin)
        writer.bool(31, hasLeader)
        if let history = sender.peerInfo.history { writer.message(32, history.encoded) }
        writer.uint64(33, UInt64(sender.peerInfo.standing.activeVoters))
        writer.uint64(34, UInt64(sender.peerInfo.standing.concession.rawValue))
        writer.bool(35, sender.peerInfo.standing.isUnused)
        writer.bool(36, sender.peerInfo.isDamaged)
        if let rejection {
            writer.uint64(12, rejection.code?.rawValue ?? 0)
            writer.string(13, rejection.message)
        }
        return writer.bytes
    }

    /// What the replica needs to know of this Hello.
    func forReplica(handshake: UInt64? = nil) -> PeerHello {
        var hello = PeerHello(peer: sender.memberID, peerInfo: sender.peerInfo, handshake: handshake)
        hello.hasLeader = hasLeader
        hello.peerURLs = sender.asMember.peerURLs
        return hello
    }
}

extension Hello {

    /// - Parameter isRejection: whether the frame is a rejection.
    init(decoding bytes: UnsafeRawBufferPointer, isRejection: Bool) throws(HelloError) {
        let prefix = Self.magic.count
        guard bytes.count >= prefix + 2, bytes.prefix(prefix).elementsEqual(Self.magic) else {
            throw .notMoonraft
        }
        let version = UInt16(
            littleEndian: bytes.loadUnaligned(fromByteOffset: prefix, as: UInt16.self))
        guard version == Self.protocolVersion else { throw .protocolVersion(version) }
        do {
            try self.init(
                fields: UnsafeRawBufferPointer(rebasing: bytes[(prefix + 2)...]),
                isRejection: isRejection)
        } catch {
            throw .malformed
        }
    }

    private struct Malformed: Error {}

    private init(fields: UnsafeRawBufferPointer, isRejection: Bool) throws {
        var sender = PeerIdentity(
            clusterID: 0, memberID: 0, name: "", peerURLs: [], productVersion: "",
            lowestVersion: "")
        var purpose: UInt64 = 0
        var target: UInt64 = 0
        var members: [Member] = []
        var code: UInt64 = 0
        var text = ""
        var acceptsControl = false
        var resumesSnapshots = false
        var hasLeader = false
        var reader = ProtoReader(fields)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: purpose = try reader.uint64(tag)
            case 2: sender.clusterID = try reader.uint64(tag)
            case 3: sender.memberID = try reader.uint64(tag)
            case 4: target = try reader.uint64(tag)
            case 5: sender.name = try Self.text(&reader, tag)
            case 6:
                guard sender.peerURLs.count < Self.maxURLs else { throw Malformed() }
                sender.peerURLs.append(try Self.text(&reader, tag))
            case 7: sender.productVersion = try Self.text(&reader, tag)
            case 8: sender.lowestVersion = try Self.text(&reader, tag)
            case 9: sender.clusterToken = try Self.text(&reader, tag)
            case 10: sender.pluginDigest = try Self.text(&reader, tag)
            case 11: members.append(try Member(try reader.slice(tag)))
            case 12: code = try reader.uint64(tag)
            case 13: text = try Self.text(&reader, tag)
            case 14: sender.peerInfo.incarnation = try reader.uint64(tag)
            case 15: sender.run = try reader.uint64(tag)
            case 16: sender.peerInfo.isWaiting = try reader.bool(tag)
            case 18: sender.peerInfo.newestCommand = UInt8(clamping: try reader.uint64(tag))
            case 19: sender.peerInfo.membershipIndex = try reader.uint64(tag)
            case 24: acceptsControl = try reader.bool(tag)
            case 17:
                guard try sender.peerInfo.incarnations.take(try reader.slice(tag)) else { throw Malformed() }
            case 20:
                guard sender.plugins.count < Self.maxPlugins else { throw Malformed() }
                sender.plugins.append(try Self.text(&reader, tag))
            case 21:
                guard sender.feeds.count < Self.maxPlugins else { throw Malformed() }
                sender.feeds.append(try Self.text(&reader, tag))
            case 22:
                guard sender.rates.count < Self.maxPlugins else { throw Malformed() }
                sender.rates.append(try Self.text(&reader, tag))
            case 23:
                guard sender.backups.count < Self.maxPlugins else { throw Malformed() }
                sender.backups.append(try Self.text(&reader, tag))
            case 26: resumesSnapshots = try reader.bool(tag)
            case 27: sender.peerInfo.wanted.size = Int(clamping: try reader.uint64(tag))
            case 28: sender.peerInfo.wanted.digest = try reader.uint64(tag)
            case 29: sender.peerInfo.isStopping = try reader.bool(tag)
            case 30: sender.asksToJoin = try reader.bool(tag)
            case 31: hasLeader = try reader.bool(tag)
            case 32:
                guard let history = HistorySummary(decoding: try reader.slice(tag)) else { throw Malformed() }
                sender.peerInfo.history = history
            case 33: sender.peerInfo.standing.activeVoters = Int(clamping: try reader.uint64(tag))
            case 34:
                let number = UInt8(clamping: try reader.uint64(tag))
                sender.peerInfo.standing.concession = Standing.Concession(rawValue: number) ?? .relayed
            case 35: sender.peerInfo.standing.isUnused = try reader.bool(tag)
            case 36: sender.peerInfo.isDamaged = try reader.bool(tag)
            default: try reader.skip(tag)
            }
        }
        guard let purpose = PeerPurpose(rawValue: purpose) else { throw Malformed() }
        self.init(
            purpose: purpose, sender: sender, targetID: target, members: members,
            rejection: isRejection ? Rejection(code: RejectionCode(rawValue: code), message: text) : nil)
        self.acceptsControl = acceptsControl
        self.resumesSnapshots = resumesSnapshots
        self.hasLeader = hasLeader
    }

    private static func text(_ reader: inout ProtoReader, _ tag: ProtoTag) throws -> String {
        guard let text = String(validating: try reader.slice(tag), as: UTF8.self) else {
            throw Malformed()
        }
        return text
    }
}
