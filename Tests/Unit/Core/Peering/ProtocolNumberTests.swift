// The numbers of the peer protocol. Both ends of a test share the code, so only fixed bytes show that a member
// still understands those of other releases.
import MoonraftFormats
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import Testing

@testable import MoonraftPeering

@Suite struct ProtocolNumberTests {
    private func expect(_ message: PeerMessage, _ kind: UInt8, _ fields: [UInt8]) throws {
        let bytes = [kind, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0] + fields
        #expect(message.encoded() == bytes)
        #expect(try bytes.withUnsafeBytes { try PeerMessage(decoding: $0) } == message)
    }

    @Test func messagesOfRaftKeepTheirBytes() throws {
        let known = Message.CommitPoint(index: 7, term: 8)
        func id(_ number: UInt8) -> [UInt8] { [number, 0, 0, 0, 0, 0, 0, 0] }
        let state = ConfState(voters: [1], votersOutgoing: [2], learners: [3], autoLeave: true)
        let lists: [[UInt8]] = [[5, 6, 1], id(1), [1], id(2), [1], id(3), [0, 1]]
        let cases: [(Message.Body, UInt8, [UInt8])] = [
            (
                .voteRequest(.init(isPreVote: true, isTransfer: false, lastIndex: 5, lastTerm: 6, known: known)), 1,
                [1, 0, 5, 6, 7, 8]
            ),
            (.voteResponse(.init(isPreVote: false, isGranted: true, known: known)), 2, [0, 1, 7, 8]),
            (.appendResponse(.accepted(match: 5)), 4, [5]),
            (.appendResponse(.rejected(previous: 5, hintIndex: 6, hintTerm: 7)), 5, [5, 6, 7]),
            (.heartbeatResponse(round: 5), 7, [5]),
            (.snapshot(.init(index: 5, term: 6, confState: state)), 8, lists.flatMap { $0 }),
            (.committed(index: 5), 14, [5]), (.received(index: 5), 15, [5]),
            (.newerTerm, 9, []), (.timeoutNow, 10, []), (.readRequest(id: 5), 11, [5]),
            (.readResponse(id: 5, index: 6), 12, [5, 6]),
            (.commitOffer(index: 7), 13, [7]),
        ]
        for (body, kind, fields) in cases {
            try expect(.raft(Message(from: 1, to: 2, term: 4, body: body)), kind, [4] + fields)
        }
    }

    @Test func requestsAndResponsesKeepTheirBytes() throws {
        let requests: [(PeerRequest.Body, UInt8, [UInt8])] = [
            (.propose([[9], []]), 16, [2, 1, 9, 0]), (.changeMembership([9]), 17, [1, 9]), (.renewLease(9), 18, [9]),
            (.leaseTimeToLive(9, withKeys: true), 19, [9, 1]),
        ]
        for (body, kind, fields) in requests {
            try expect(
                .request(PeerRequest(from: 1, to: 2, term: 4, run: 5, number: 6, body: body)), kind, [4, 5, 6] + fields)
        }
        let status = LeaseStatus(grantedTTLSeconds: 9, remainingSeconds: 8, keys: [[7]])
        let responses: [(PeerResponse.Body, UInt8, [UInt8])] = [
            (.rejected(.timedOut), 24, [3]), (.leaseRenewed(timeToLiveSeconds: 9), 25, [1, 9]),
            (.leaseTimeToLive(status), 26, [1, 9, 1, 8, 1, 1, 7]),
        ]
        for (body, kind, fields) in responses {
            try expect(
                .response(PeerResponse(from: 1, to: 2, run: 4, number: 5, count: 6, body: body)), kind,
                [4, 5, 6] + fields)
        }
        let request = HashRequest(round: 4, index: 5, depth: .file, agreedRound: 3)
        try expect(.integrity(IntegrityMessage(from: 1, to: 2, body: .hashRequest(request))), 45, [4, 5, 2, 3])
        let report = HashReport(round: 4, hash: 5, origin: 6)
        try expect(
            .integrity(IntegrityMessage(from: 1, to: 2, body: .hashReport(report))), 46, [4, 5, 6, 0, 0, 0, 0, 0, 0, 0])
        try expect(.integrity(IntegrityMessage(from: 1, to: 2, body: .diverged)), 42, [])
        try expect(.integrity(IntegrityMessage(from: 1, to: 2, body: .repairRequest(index: 5))), 43, [5])
    }

    @Test func errorsAndRejectionsKeepTheirNumbers() {
        let errors = """
            noLeader leaderChanged timedOut stopped tooManyRequests requestTooLarge timedOutByLeaderFailure notLeader \
            badTransferTarget transferTimedOut unhealthyCluster notEnoughStartedMembers learnerNotReady memberNotFound \
            memberExists peerURLExists notLearner tooManyLearners notCapable diskFull
            """
        #expect((1...20).compactMap { NodeError(rawValue: $0).map { "\($0)" } }.joined(separator: " ") == errors)
        let rejections = """
            malformed protocolVersion oldRelease clusterMismatch targetMismatch \
            unknownMember removed busy otherDirectory otherLineage waiting runsTwice otherCertificate
            """
        let codes = (1...15).compactMap { RejectionCode(rawValue: $0) }
        #expect(codes.map { "\($0)" }.joined(separator: " ") == rejections)
        #expect(codes.filter(\.concernsData) == [.otherDirectory, .otherLineage, .runsTwice])
        let reasons: [HandshakeRejection.Reason] = [.otherDirectory, .otherLineage, .oldRelease, .waiting]
        #expect(reasons.map { RejectionCode($0) } == [.otherDirectory, .otherLineage, .oldRelease, .waiting])
    }

    @Test func everyFieldOfAHelloHasItsNumber() throws {
        var sender = PeerIdentity(
            clusterID: 2, memberID: 3, name: "e", peerURLs: ["f"], productVersion: "g",
            clusterToken: "i")
        sender.gossip = ["a": ["b"]]
        sender.run = 15
        sender.peerInfo.incarnation = 14
        sender.peerInfo.isWaiting = true
        sender.peerInfo.supportedFeatureLevel = FeatureLevel(number: 36)
        sender.peerInfo.maxFeatureLevel = FeatureLevel(number: 35)
        sender.peerInfo.membershipIndex = 19
        let entry: [UInt8] = [8, 1, 16, 5]
        sender.peerInfo.incarnations = try #require(IncarnationTable([Format_Incarnation(serializedBytes: entry)]))
        let hello = Hello(
            purpose: .snapshot, sender: sender, targetID: 4, rejection: Rejection(code: .busy, message: "m"))

        func tag(_ field: UInt8, _ type: UInt8) -> [UInt8] {
            field < 16 ? [field << 3 | type] : [field << 3 | type | 0x80, field >> 4]
        }
        func number(_ field: UInt8, _ value: UInt8) -> [UInt8] { tag(field, 0) + [value] }
        // The text of field 1 would be "a".
        func text(_ field: UInt8) -> [UInt8] { tag(field, 2) + [1, 0x60 + field] }
        let fields: [[UInt8]] = [
            Array("MRPEER".utf8), [2, 0], number(1, 2), number(2, 2), number(3, 3), number(4, 4), text(5), text(6),
            text(7), text(9), number(12, 10), text(13), number(14, 14), number(15, 15), number(16, 1),
            tag(17, 2), [4], entry, number(18, 36), number(19, 19),
            number(37, 35), tag(39, 2), [6], text(1), text(2),
        ]
        let bytes = fields.flatMap { $0 }
        #expect(hello.encoded() == bytes)
        #expect(try bytes.withUnsafeBytes { try Hello(decoding: $0, isRejection: true) } == hello)
    }

    @Test func resumingASnapshotKeepsItsNumbers() {
        #expect([FrameKind.snapshotDigests, .snapshotKeep].map(\.rawValue) == [15, 16])
        #expect(SnapshotBlock.byteCount == 262_144)
    }

    @Test func theListsOfAHelloHaveExactLimits() {
        let lists: [(name: String, limit: Int, fill: (inout PeerIdentity, [String]) -> Void)] = [
            ("URLs", 64, { $0.peerURLs = $1 }), ("lines", 1024, { $0.gossip["a"] = $1 }),
            ("topics", 16, { for topic in $1 { $0.gossip[topic] = [] } }),
        ]
        for (list, limit, fill) in lists {
            for count in [limit, limit + 1] {
                var sender = identity(1)
                fill(&sender, (0..<count).map { "\($0)" })
                let bytes = Hello(purpose: .messages, sender: sender, targetID: 2).encoded()
                let read = bytes.withUnsafeBytes { try? Hello(decoding: $0, isRejection: false) }
                #expect((read != nil) == (count == limit), "\(count) of \(list)")
            }
        }
    }

    @Test func anIncarnationTableTakesEachMemberOnceInOrderAndAtMost256() throws {
        func table(_ ids: [UInt64], incarnation: UInt64 = 1) -> IncarnationTable? {
            IncarnationTable(
                ids.map { id in
                    .with {
                        $0.member = id
                        $0.incarnation = incarnation
                    }
                })
        }
        #expect(table([0]) == nil && table([9], incarnation: 0) == nil && table([9, 9]) == nil)
        #expect(table([9, 3])?.entries.map(\.id) == [3, 9])
        #expect(table(Array(1...256)) != nil && table(Array(1...257)) == nil)
    }
}
