import MoonraftBase
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import Testing

@testable import MoonraftReplica

/// A test tells the members by hand how much room their disks have.
struct FullDiskTests {
    private let cluster: Cluster
    private let full = DiskRoom(bytes: 0)
    private let delete = Command.encode(kind: .deleteRange, body: [0x0A, 1, 0x7A])

    init() throws { cluster = try Cluster.led() }

    private func put(bytes: Int) -> [UInt8] {
        let body = ByteWriter.encode {
            $0.string(1, "k")
            $0.string(2, String(repeating: "x", count: bytes))
        }
        return Command.encode(kind: .put, body: body)
    }

    private func set(_ room: DiskRoom, on members: [MemberID]) throws {
        for id in members { try cluster.give(.diskMeasured(room), to: id) }
        try cluster.pass(ticks: 1)
        try cluster.introduceAll()
        try cluster.pass(ticks: 2)
    }

    @Test(arguments: [1, 2] as [MemberID]) func oneFullDiskStopsNoWrites(member: MemberID) throws {
        try set(full, on: [member])
        #expect(try cluster.replica(member).role == .follower)
        for id in cluster.ids { #expect(try cluster.put("k", by: id).wasApplied) }
    }

    @Test(arguments: [[1, 2], [2, 3], [1, 2, 3]] as [[MemberID]])
    func aFullMajorityRejectsPutsButNotDeletesUntilItHasRoom(members: [MemberID]) throws {
        try set(full, on: members)
        for id in cluster.ids {
            #expect(try cluster.put("k", by: id).rejection == .diskFull)
            #expect(try cluster.propose(delete, by: id).wasApplied)
        }
        try set(.ample, on: members)
        #expect(try cluster.put("k", by: 3).wasApplied && cluster.version(of: "k", at: 1) == 1)
        #expect(cluster.logEvents[2]?.filter { $0.topic.kind == .diskSpace } == [.diskFull, .diskHasRoom])
    }

    @Test(arguments: [true, false]) func aStalledMemberSaysWhetherItsDiskIsFull(isFull: Bool) throws {
        try set(isFull ? full : .ample, on: [2])
        cluster.stallDisks(of: [2])
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 80)
        #expect(try cluster.replica(2).advice?.contains(isFull ? "A full disk" : "A disk hangs") == true)
    }

    @Test func theRoomOfAMemberThatIsDownDoesNotCount() throws {
        try set(full, on: [2])
        cluster.crash(3)
        try cluster.give(.unreachable(3), to: 1)
        try cluster.pass(ticks: 1)
        #expect(try cluster.put("k", by: 1).rejection == .diskFull)
    }

    @Test func withLittleRoomAWriteWaitsUntilTheOneBeforeIsMeasured() throws {
        try set(DiskRoom(bytes: 1), on: [1])
        let asked = try ["a", "b"].map { try cluster.put($0, by: 1) }
        #expect(asked.map(\.wasApplied) == [true, false])
        #expect(try cluster.ticks(atMost: 5) { asked[1].wasApplied } != nil)
    }

    @Test(arguments: [true, false]) func deletesDoNotOutrunTheReleaseOfTheLog(isFull: Bool) throws {
        try set(isFull ? full : .ample, on: cluster.ids)
        let body = ByteWriter.encode { $0.string(1, String(repeating: "x", count: DiskPressure.maxPacedBytes / 16)) }
        let asked = try (0..<20).map { _ in try cluster.propose(Command.encode(kind: .deleteRange, body: body), by: 1) }
        #expect(asked.count(where: \.wasApplied) == (isFull ? 16 : 20))
        #expect(try cluster.ticks(atMost: 5) { asked.allSatisfy(\.wasApplied) } != nil)
    }

    @Test func aFollowerDoesNotFillItsDiskWithALogThatItCannotApply() throws {
        try set(DiskRoom(bytes: 150_000), on: [2])
        for _ in 0..<5 { try cluster.propose(put(bytes: 40_000), by: 1) }
        #expect(try cluster.ids.map { try cluster.version(of: "k", at: $0) } == [5, 2, 5])
        #expect(try cluster.ticks(atMost: 20) { try cluster.version(of: "k", at: 2) == 5 } != nil)
    }

    @Test func aScarceDiskGivesUpItsOldSegmentsWithoutAnotherWrite() throws {
        for _ in 0..<5 { try cluster.propose(put(bytes: 40_000), by: 1) }
        try set(DiskRoom(bytes: 1, releasesLog: true), on: [2])
        #expect(cluster.ids.map { cluster.members[$0]?.wal?.segmentCount } == [5, 1, 5])
        cluster.crash(2)
        try cluster.start(2)
        #expect(try cluster.replica(2).lastIndex == cluster.replica(1).lastIndex)
    }

    @Test func reducedSegmentsTakeALargerEntry() throws {
        let cluster = try Cluster.led(1) { $0.wal.reducedSegmentBytes = 4096 }
        for bytes in [100, 40_000, 3000, 3000, 9000] {
            #expect(try cluster.propose(put(bytes: bytes), by: 1).wasApplied)
        }
        let lastIndex = try cluster.replica(1).lastIndex
        cluster.crash(1)
        try cluster.start(1)
        #expect(try cluster.replica(1).lastIndex == lastIndex)
    }
}
