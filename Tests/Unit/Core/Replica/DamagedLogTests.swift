import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

/// A member whose log is damaged gets back what it had acknowledged, and helps no leader that lacks it.
@Suite struct DamagedLogTests {
    /// Members 1 and 2 have acknowledged the key "kept", and no backend has it. Member 3 is down and lacks it.
    private func clusterWithAWriteOnTwoMembers() throws -> Cluster {
        let cluster = try Cluster.led()
        try cluster.put("earlier", by: 1)
        try cluster.pass(ticks: 3)
        cluster.crash(3)
        #expect(try cluster.put("kept", by: 1).wasApplied)
        return cluster
    }

    @Test func aDamagedLastEntryIsNotATornWrite() throws {
        let cluster = try clusterWithAWriteOnTwoMembers()
        cluster.crash(1)
        try cluster.crash(2, flippingABitOf: "kept")
        try cluster.start(2)
        try cluster.start(3)
        #expect(try cluster.ticks(atMost: 80) { cluster.hasLeader } == nil)
        #expect(cluster.logEvents[2]?.contains(.logRepairWaits(for: [MemberName(id: 1, name: "m1")])) == true)

        // The damaged record is erased by now, but the member remembers it.
        cluster.crash(2)
        try cluster.start(2)
        #expect(try cluster.ticks(atMost: 80) { cluster.hasLeader } == nil)

        try cluster.start(1)
        try cluster.expectRepair(of: "kept")
    }

    @Test(arguments: ["kept", "earlier", "MRAFTWAL"])
    func aFollowerIsRepairedAlthoughTheLeaderStayedInOffice(place: String) throws {
        let cluster = try clusterWithAWriteOnTwoMembers()
        try cluster.start(3)
        try cluster.crash(2, flippingABitOf: place)
        try cluster.start(2)
        try cluster.expectRepair(of: "kept")

        // It is a full voter again, also after a restart.
        cluster.crash(2)
        try cluster.start(2)
        try cluster.elect(2)
    }

    @Test func theOnlyIntactCopyWinsWhenTwoLogsAreDamaged() throws {
        let cluster = try Cluster.led()
        try cluster.put("kept", by: 1)
        cluster.crash(3)
        for id: MemberID in [1, 2] { try cluster.crash(id, flippingABitOf: "kept") }
        try cluster.startAll()
        try cluster.expectRepair(of: "kept")
    }

    @Test func membersThatAreAllDamagedStillElectALeader() throws {
        let cluster = try Cluster.led()
        try cluster.put("kept", by: 1)
        try cluster.put("last", by: 1)
        for id in cluster.ids { try cluster.crash(id, flippingABitOf: "last") }
        try cluster.startAll()
        try cluster.expectRepair(of: "kept")
    }

    @Test func tornWritesCostNoVoteWhileAMemberIsGone() throws {
        let cluster = try clusterWithAWriteOnTwoMembers()
        for id: MemberID in [1, 2] {
            try cluster.appendLongEntry(at: id)
            try cluster.crash(id, clearingTheSectorAfter: "long")
            try cluster.start(id)
            #expect(try !cluster.replica(id).raft.isLogIncomplete)
        }
        #expect(try cluster.ticks(atMost: 30) { cluster.hasLeader } != nil)
    }

    @Test func aLostSectorThatTheLeaderKnowsOfIsRepaired() throws {
        let cluster = try Cluster.led()
        let value = Array("long".utf8) + [UInt8](repeating: 0x76, count: 2_044)
        try cluster.propose(Command.encode(kind: .put, body: [0x0A, 1, 0x6B, 0x12, 0x80, 0x10] + value), by: 1)
        try cluster.crash(2, clearingTheSectorAfter: "long")
        try cluster.start(2)
        try cluster.expectRepair(of: "k")
    }

    @Test func aDamagedVoteIsNotCastAgain() throws {
        let cluster = try Cluster.led()
        cluster.crash(1)
        cluster.crash(3)
        let term = try cluster.replica(2).term + 40
        func isGranted(to candidate: MemberID) throws -> Bool {
            let request = Message.VoteRequest(
                isPreVote: false, isTransfer: true, lastIndex: 100, lastTerm: term, known: .init(index: 0, term: 0))
            let message = Message(from: candidate, to: 2, term: term, body: .voteRequest(request))
            try cluster.give(.received(.raft(message)), to: 2)
            guard case .raft(let last)? = cluster.sent.last, case .voteResponse(let vote) = last.body else {
                return false
            }
            return vote.isGranted && last.to == candidate
        }
        #expect(try isGranted(to: 1))
        var random = SimulationRandom(seed: 1)
        cluster.crash(2)
        #expect(cluster.members[2]?.member.disk.damageEnd(ofLastFileEndingWith: ".wal", random: &random) == true)
        try cluster.start(2)
        #expect(try cluster.replica(2).term > term)
        #expect(try !isGranted(to: 3))
    }

    @Test func aSingleMemberRefusesToDropADamagedWrite() throws {
        let cluster = try Cluster.led(1)
        #expect(try cluster.put("kept", by: 1).wasApplied)
        try cluster.crash(1, flippingABitOf: "kept")
        for _ in 0..<2 {
            let error = #expect(throws: RecoveryError.self) { try cluster.start(1) }
            #expect(error?.description.contains("A damaged log") == true)
        }
    }
}

extension Cluster {
    fileprivate var hasLeader: Bool { ids.contains { members[$0]?.replica?.role == .leader } }

    fileprivate func expectRepair(of key: String) throws {
        let ticks = try ticks {
            try ids.allSatisfy { try version(of: key, at: $0) == 1 && !replica($0).raft.isLogIncomplete }
        }
        #expect(ticks != nil)
    }

    /// Writes an entry to the log of a member behind the back of its replica.
    fileprivate func appendLongEntry(at id: MemberID) throws {
        let wal = try #require(members[id]?.wal)
        try (Array("long".utf8) + [UInt8](repeating: 0x76, count: 2_000)).withUnsafeBytes {
            try wal.append(WALEntry(index: wal.lastIndex + 1, term: wal.hardState.term, kind: 0, payload: $0))
        }
        try wal.flush()
    }

    fileprivate func crash(_ id: MemberID, flippingABitOf text: String) throws {
        try crash(id, changing: text) { bytes, place in bytes[place] ^= 1 }
    }

    fileprivate func crash(_ id: MemberID, clearingTheSectorAfter text: String) throws {
        try crash(id, changing: text) { bytes, place in
            let start = (place / 512 + 1) * 512
            bytes.replaceSubrange(start..<start + 512, with: [UInt8](repeating: 0, count: 512))
        }
    }

    private func crash(_ id: MemberID, changing text: String, _ change: (inout [UInt8], Int) -> Void) throws {
        crash(id)
        let disk = try #require(members[id]?.member.disk)
        let name = try #require(try disk.list("/wal").last { $0.hasSuffix(".wal") })
        let file = try disk.open("/wal/" + name, .readWrite)
        var bytes = try disk.read(file, at: 0, count: Int(disk.size(file)))
        let place = try #require(bytes.indices.first { bytes[$0...].starts(with: text.utf8) })
        change(&bytes, place)
        try disk.write(file, at: 0, bytes)
        try disk.synchronize(file)
    }
}
