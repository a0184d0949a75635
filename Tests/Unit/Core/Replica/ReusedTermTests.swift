import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

/// Members 1 and 3 are rolled back, and elect a second leader for a term of which member 2 has entries.
@Suite struct ReusedTermTests {
    /// - Parameters:
    ///   - isFirstCommitted: whether member 2 has learnt that the first leader's entries are committed.
    ///   - isSecondCommitted: whether member 1 has committed its entries as the second leader.
    ///   - isThirdRolledBackAgain: whether member 3 forgets the second leader's entries, too.
    private func cluster(
        isFirstCommitted: Bool, isSecondCommitted: Bool, isThirdRolledBackAgain: Bool = true
    ) throws -> Cluster {
        let cluster = try Cluster.led { $0.replica.clusterVersion = "3.6.0" }
        try cluster.put("common", by: 1)
        try cluster.pass(ticks: 10)
        let volumes = try [1, 3].map { Volume(of: try #require(cluster.members[$0]).member) }

        cluster.passes = { $0.from != 2 && $0.to != 2 }
        try cluster.elect(3)
        for key in ["first", "first again", "first once more"] { try cluster.put(key, by: 3) }
        let (term, log) = try (cluster.replica(3).term, cluster.replica(3).raft.log)
        let common = try cluster.replica(2).raft.log
        let append = Message.AppendRequest(
            previousIndex: common.lastIndex, previousTerm: common.lastTerm,
            commit: isFirstCommitted ? log.lastIndex : common.lastIndex,
            entries: log.entries(from: common.lastIndex + 1, through: log.lastIndex))
        try cluster.give(.received(.raft(Message(from: 3, to: 2, term: term, body: .append(append)))), to: 2)

        for volume in volumes { try cluster.rollBack(to: volume) }
        cluster.passes = { $0.from != 2 && $0.to != 2 && (isSecondCommitted || !$0.isAppend) }
        try cluster.elect(1)
        try cluster.put("second", by: 1)
        try cluster.pass(ticks: 3, for: [1])
        if isThirdRolledBackAgain { try cluster.rollBack(to: volumes[1]) }
        try #require([cluster.replica(1).term, cluster.replica(2).raft.log.lastTerm] == [term, term])
        return cluster
    }

    /// Member 2 wins the next term with the vote of member 3. Its Hello arrives before its first append.
    private func electSurvivor(in cluster: Cluster) throws {
        cluster.passes = { $0.from != 1 && $0.to != 1 && !$0.isAppend && !$0.isHeartbeat }
        for _ in 0..<3 where try cluster.replica(2).role != .leader {
            try cluster.replica(2).campaign()
            try cluster.settle()
        }
        try #require(cluster.replica(2).role == .leader)
        let hello = PeerHello(peer: 2, peerInfo: try cluster.replica(2).peerInfo, handshake: nil)
        for id: MemberID in [1, 3] { try cluster.give(.receivedHello(hello), to: id) }
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 5)
    }

    @Test(arguments: [false, true])
    func uncommittedEntriesOfTheSecondLeaderAreReplaced(isFirstCommitted: Bool) throws {
        let cluster = try cluster(isFirstCommitted: isFirstCommitted, isSecondCommitted: false)
        try electSurvivor(in: cluster)
        try cluster.pass(ticks: 10)
        cluster.crash(1)
        try cluster.start(1)
        try cluster.pass(ticks: 5)
        for id in cluster.ids {
            #expect(try ["common", "first", "second"].map { try cluster.version(of: $0, at: id) } == [1, 1, 0])
        }
    }

    @Test func committedEntriesOfTheSecondLeaderAreNotAcknowledgedAsThoseOfTheFirst() throws {
        let cluster = try cluster(isFirstCommitted: false, isSecondCommitted: true)
        try electSurvivor(in: cluster)
        #expect(try cluster.replica(1).leader != 2)
        #expect(try ["first again", "second"].map { try cluster.version(of: $0, at: 1) } == [0, 1])
    }

    @Test(arguments: [false, true])
    func votesDoNotCommitEntriesOfTheFirstLeader(isSurvivorCandidate: Bool) throws {
        let cluster = try cluster(isFirstCommitted: false, isSecondCommitted: true, isThirdRolledBackAgain: false)
        cluster.passes = { _ in false }
        // After a restart, no member is in contact with a leader, so all respond to votes.
        for id in cluster.ids {
            cluster.crash(id)
            try cluster.start(id)
        }
        try cluster.settle()
        for id: MemberID in [1, 3] {
            let hello = PeerHello(peer: id, peerInfo: try cluster.replica(id).peerInfo, handshake: nil)
            try cluster.give(.receivedHello(hello), to: 2)
        }
        let commit = try cluster.replica(2).raft.commitIndex
        try #require(cluster.replica(1).raft.commitIndex > commit)

        cluster.passes = { $0.isPreVote && ($0.from == 2 || $0.to == 2) }
        try cluster.replica(isSurvivorCandidate ? 2 : 1).campaign()
        try cluster.settle()
        try #require(cluster.sent.contains { $0.isPreVote && $0.from == 1 && $0.to == 2 })
        #expect(try cluster.replica(2).raft.commitIndex == commit)

        cluster.passes = { $0.from != 2 && $0.to != 2 }
        try cluster.elect(1)
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 10)
        for id in cluster.ids {
            #expect(try ["common", "first", "second"].map { try cluster.version(of: $0, at: id) } == [1, 0, 1])
        }
    }
}

extension Cluster {
    fileprivate func rollBack(to volume: Volume) throws {
        crash(volume.owner.id)
        volume.owner.disk = volume.disk.copy()
        volume.owner.backend.state = volume.state
        try start(volume.owner.id)
    }
}

extension PeerMessage {
    private var body: Message.Body? { if case .raft(let message) = self { message.body } else { nil } }
    fileprivate var isAppend: Bool { if case .append = body { true } else { false } }
    fileprivate var isHeartbeat: Bool { if case .heartbeat = body { true } else { false } }
    fileprivate var isPreVote: Bool {
        switch body {
        case .voteRequest(let request): request.isPreVote
        case .voteResponse(let response): response.isPreVote
        default: false
        }
    }
}
