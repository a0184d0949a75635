// The payload of hello, welcome and rejection frames.
//
//   offset 0   "MRPEER"
//   offset 6   protocol version, 2 bytes little endian, currently 2
//   offset 8   the message `Hello` of proto/formats/peer.proto

import MoonraftBase
import MoonraftFormats
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire

/// The purpose of a connection.
enum PeerPurpose: UInt64 { case messages = 1, snapshot, lookup, control, query }

/// Why a connection is refused. The numbers are part of the protocol; 5 and 7 must not be reused.
enum RejectionCode: UInt64 {
    case malformed = 1
    case protocolVersion = 2
    /// The release of one of the two does not support the cluster's feature level.
    case oldRelease = 3
    case clusterMismatch = 4

    case targetMismatch = 6

    /// The member may have been added but is not known here yet. Try again.
    case unknownMember = 8
    /// The id can never be used again.
    case removed = 9
    /// Try again later.
    case busy = 10
    /// One of the two has lost its data, or two processes run with different data directories.
    case otherDirectory = 11
    /// The two belong to different lineages of one cluster.
    case otherLineage = 12
    /// One of the two waits for the Hello messages of all initial members. Try again soon.
    case waiting = 13
    /// Another process with the same data directory is connected.
    case runsTwice = 14
    /// The certificate does not belong to the member that the Hello names.
    case otherCertificate = 15

    var etcdLine: EtcdLogLine? {
        switch self {
        case .clusterMismatch: .clusterIDMismatch
        case .targetMismatch: .memberIDMismatch
        default: nil
        }
    }

    /// Whether the data of the two members contradict each other. The replica decides this, and it is logged once
    /// for each peer.
    var concernsData: Bool {
        switch self {
        case .otherDirectory, .otherLineage, .runsTwice: true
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
        case .protocolVersion(let version) where version < Hello.protocolVersion:
            "the peer runs a release before 0.8 (peer protocol version \(version)), which cannot be in one cluster with "
                + "this release; see UPGRADING.md"
        case .protocolVersion(let version):
            "peer protocol version \(version), this member speaks \(Hello.protocolVersion)"
        case .malformed: "malformed handshake"
        }
    }
}

/// The first frame in each direction.
struct Hello: Equatable {
    static let magic = Array("MRPEER".utf8)
    static let protocolVersion: UInt16 = 2
    // A Hello with more of these is malformed.
    static let maxURLs = 64
    static let maxTopics = 16
    static let maxTopicLines = 1024

    var purpose: PeerPurpose
    var sender: PeerIdentity
    var targetID: MemberID
    var members: [Member] = []
    var rejection: Rejection?

    /// In the welcome to a lookup.
    var hasLeader = false

    func encoded() -> [UInt8] { Self.magic + littleEndianBytes(Self.protocolVersion) + proto.encoded }

    private var proto: Format_Hello {
        var hello = Format_Hello()
        hello.purpose = purpose.rawValue
        hello.targetID = targetID.rawValue
        hello.members = members.map(\.proto)
        hello.knowsLeader = hasLeader
        hello.rejectionCode = rejection?.code?.rawValue ?? 0
        hello.rejectionMessage = rejection?.message ?? ""
        sender.write(to: &hello)
        sender.peerInfo.write(to: &hello)
        return hello
    }

    /// What the replica needs to know of this Hello.
    func forReplica(handshake: UInt64? = nil) -> PeerHello {
        var hello = PeerHello(peer: sender.memberID, peerInfo: sender.peerInfo, handshake: handshake)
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
        guard let hello = try? Format_Hello(decoding: UnsafeRawBufferPointer(rebasing: bytes[(prefix + 2)...])),
            let purpose = PeerPurpose(rawValue: hello.purpose), let sender = PeerIdentity(hello),
            let members = try? hello.members.map(Member.init(proto:))
        else { throw .malformed }
        let rejection = Rejection(code: RejectionCode(rawValue: hello.rejectionCode), message: hello.rejectionMessage)
        self.init(
            purpose: purpose, sender: sender, targetID: MemberID(hello.targetID), members: members,
            rejection: isRejection ? rejection : nil, hasLeader: hello.knowsLeader)
    }
}

extension PeerIdentity {
    /// Nil if a list is too long or a part is malformed.
    fileprivate init?(_ hello: Format_Hello) {
        guard hello.peerUrls.count <= Hello.maxURLs, let peerInfo = PeerInfo(hello),
            hello.gossip.count <= Hello.maxTopics, hello.gossip.allSatisfy({ $0.lines.count <= Hello.maxTopicLines })
        else { return nil }
        self.init(
            clusterID: hello.clusterID, memberID: MemberID(hello.memberID), name: hello.name, peerURLs: hello.peerUrls,
            productVersion: hello.productVersion, clusterToken: hello.clusterToken)
        for value in hello.gossip { gossip[value.topic] = value.lines }
        run = hello.run
        asksToJoin = hello.asksToJoin
        self.peerInfo = peerInfo
    }

    fileprivate func write(to hello: inout Format_Hello) {
        hello.clusterID = clusterID
        hello.memberID = memberID.rawValue
        hello.name = name
        hello.peerUrls = peerURLs
        hello.productVersion = productVersion
        hello.clusterToken = clusterToken
        hello.run = run
        hello.gossip = gossip.sorted { $0.key < $1.key }.map { topic, lines in
            .with {
                $0.topic = topic
                $0.lines = lines
            }
        }
        hello.asksToJoin = asksToJoin
    }
}

extension PeerInfo {
    /// Nil if a part is malformed.
    fileprivate init?(_ hello: Format_Hello) {
        self.init()
        guard let incarnations = IncarnationTable(hello.incarnations) else { return nil }
        self.incarnations = incarnations
        if hello.hasLineage {
            guard let lineage = try? LineageSummary(proto: hello.lineage) else { return nil }
            self.lineage = lineage
        }
        incarnation = hello.incarnation
        isWaiting = hello.isWaiting
        supportedFeatureLevel = FeatureLevel(number: hello.supportedFeatureLevel)
        maxFeatureLevel = hello.maxFeatureLevel == 0 ? nil : FeatureLevel(number: hello.maxFeatureLevel)
        membershipIndex = hello.membershipIndex
        wanted.size = Int(clamping: hello.wantedSize)
        wanted.digest = hello.wantedDigest
        isStopping = hello.isStopping
        stoppedVoters = hello.stoppedVoters.map { MemberID($0) }
        precedence.activeVoters = Int(clamping: hello.activeVoters)
        precedence.concession = Precedence.Concession(rawValue: UInt8(clamping: hello.concession)) ?? .relayed
        precedence.isUnused = hello.isUnused
        precedence.copies = hello.copies
        fullService = hello.fullService.suffix(FullService.maxPeriods).map { $0.start...max($0.start, $0.end) }
        disputedMembers = hello.disputedMembers.map { MemberID($0) }
        isDamaged = hello.isDamaged
        isDiskFull = hello.isDiskFull
        candidacy = Candidacy(hello)
        manualMoveTerm = hello.manualMoveTerm
    }

    fileprivate func write(to hello: inout Format_Hello) {
        hello.incarnations = incarnations.protos
        if let lineage { hello.lineage = lineage.proto }
        hello.incarnation = incarnation
        hello.isWaiting = isWaiting
        hello.supportedFeatureLevel = supportedFeatureLevel.number
        hello.maxFeatureLevel = maxFeatureLevel?.number ?? 0
        hello.membershipIndex = membershipIndex
        hello.wantedSize = UInt64(wanted.size)
        hello.wantedDigest = wanted.digest
        hello.isStopping = isStopping
        hello.stoppedVoters = stoppedVoters.map(\.rawValue)
        hello.activeVoters = UInt64(precedence.activeVoters)
        hello.concession = UInt32(precedence.concession.rawValue)
        hello.isUnused = precedence.isUnused
        hello.copies = precedence.copies
        hello.fullService = fullService.map { period in
            .with { ($0.start, $0.end) = (period.lowerBound, period.upperBound) }
        }
        hello.disputedMembers = disputedMembers.map(\.rawValue)
        hello.isDamaged = isDamaged
        hello.isDiskFull = isDiskFull
        candidacy.write(to: &hello)
        hello.manualMoveTerm = manualMoveTerm
    }
}

extension Candidacy {
    fileprivate init(_ hello: Format_Hello) {
        func time(_ microseconds: UInt32) -> Duration? { microseconds == 0 ? nil : .microseconds(microseconds) }
        self.init()
        priority = Int(hello.leaderPriority)
        syncTime = time(hello.syncMicroseconds)
        quorumRoundTrip = time(hello.quorumRoundTripMicroseconds)
        reachedVoters = Int(hello.reachedVoters)
    }

    fileprivate func write(to hello: inout Format_Hello) {
        func microseconds(_ time: Duration?) -> UInt32 {
            time.map { max(1, UInt32(clamping: $0.wholeMicroseconds)) } ?? 0
        }
        hello.leaderPriority = UInt32(clamping: priority)
        hello.syncMicroseconds = microseconds(syncTime)
        hello.quorumRoundTripMicroseconds = microseconds(quorumRoundTrip)
        hello.reachedVoters = UInt32(clamping: reachedVoters)
    }
}
