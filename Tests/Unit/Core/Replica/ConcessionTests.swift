import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation
@testable import MoonraftStateMachine

/// Two sides of one cluster: member 3 was forced, and members 1 and 2 go on without it.
private struct Fork {
    let old: Cluster
    let forced: Cluster

    /// - Parameter second: the time of the force. The old side writes in second 1.
    init(at second: UInt64 = 0) throws {
        // Clusters are deterministic, so these two have the same past.
        old = try Cluster.used()
        forced = try Cluster.used()
        old.crash(3)
        try old.replica(1).clock.set(second: 1, now: old.now)
        try old.give(.unreachable(3), to: 1)
        try forced.force(3, id: 8, second: second)
    }

    /// Lets the leaders exchange their Hellos until both are up to date.
    func meet() throws {
        for _ in 0..<3 {
            try old.give(.receivedHello(forced.hello(of: 3)), to: 1)
            try forced.give(.receivedHello(old.hello(of: 1)), to: 3)
            try old.pass(ticks: 10)
            try forced.pass(ticks: 10)
        }
    }

    func serving() throws -> [MemberID] {
        try [old.replica(1), old.replica(2), forced.replica(3)].filter { $0.serving == .yes }.map(\.raft.id)
    }
}

/// Which of two lineages goes on, and for how long.
@Suite struct ConcessionTests {
    @Test func oldMembersWithoutWritesDoNotUndoARecovery() throws {
        let fork = try Fork()
        try fork.forced.put("new", by: 3)
        try fork.meet()
        #expect(try fork.serving() == [3] && fork.forced.replica(3).machine.alarms.isEmpty)

        var rejection = try fork.forced.hello(of: 3)
        rejection.rejection = .removed
        try fork.old.give(.receivedHello(rejection), to: 1)
        #expect(try fork.old.replica(1).serving == .evicted)
    }

    @Test(arguments: [false, true])
    func aWrittenCopyStopsOnlyAClusterThatLackedAMemberWhenItWasForced(wasComplete: Bool) throws {
        let (original, copy) = (try Cluster.used(), try Cluster.used())
        try original.give(wasComplete ? .reachable(3) : .unreachable(3), to: 1)
        try original.pass(ticks: 100)
        try copy.force(3, id: 8, second: UInt64(original.now.uptime.wholeSeconds - 1))
        try copy.put("new", by: 3)
        try original.give(.reachable(3), to: 1)
        for _ in 0..<3 {
            try original.give(.receivedHello(copy.hello(of: 3)), to: 1)
            try copy.give(.receivedHello(original.hello(of: 1)), to: 3)
            try original.pass(ticks: 10)
            try copy.pass(ticks: 10)
        }
        #expect(try original.replica(1).serving == (wasComplete ? .yes : .otherLineage))
        #expect(try copy.replica(3).machine.hasConceded == wasComplete)
        #expect(try original.replica(1).machine.alarms.isEmpty != wasComplete)
    }

    @Test func aClusterThatHasStoodStillDoesNotTakeARecoveryForACopy() {
        func isCopy(afterPause pause: Duration) -> Bool {
            var service = FullService(electionTimeout: .seconds(1))
            for time in [.seconds(1), .seconds(2), .seconds(2) + pause] as [Duration] {
                service.observe(isComplete: true, at: time)
            }
            return service.includesBeginning(of: Lineage().forced(at: 1, id: 8, time: 2_500_000))
        }
        #expect(isCopy(afterPause: .seconds(3)) && !isCopy(afterPause: .seconds(4)))
    }

    @Test func aClusterRemembersItsFullServiceAfterItHasLostAVoter() {
        var service = FullService(electionTimeout: .seconds(1))
        for second in 1...30 { service.observe(isComplete: second <= 10, at: .seconds(second)) }
        func copies() -> [UInt64] {
            [5, 9, 20].filter { service.includesBeginning(of: Lineage().forced(at: 1, id: 8, time: $0 * 1_000_000)) }
        }
        #expect(copies() == [5], "the missing voter may have been forced just before its loss was noticed")
        service.observe(isComplete: true, at: .seconds(31))
        #expect(copies() == [5, 9])
    }

    @Test func periodsOfFullServiceAreMergedAndBounded() {
        var service = FullService(electionTimeout: .microseconds(1))
        for period in [20...30, 1...5, 8...10, 25...(.max)] as [FullService.Period] { service.add(period) }
        #expect(service.periods == [1...10, 20...(.max)])
        service = FullService(electionTimeout: .microseconds(1))
        for start in (0..<100 as Range<UInt64>).reversed() { service.add(start * 10...start * 10) }
        #expect(service.periods.map(\.lowerBound) == (84..<100).map { $0 * 10 })
    }

    @Test(arguments: [(30, [3]), (90, [1, 2])] as [(Int64, [MemberID])])
    func aChangeOfMembersOutweighsAForceOnlyIfItCameLater(second: Int64, serving: [MemberID]) throws {
        let fork = try Fork(at: 60)
        try fork.old.replica(1).clock.set(second: second, now: fork.old.now)
        try fork.old.pass(ticks: 60)
        try #require(try fork.old.change(.remove(3)).memberIDs != nil)
        try fork.forced.put("new", by: 3)
        try fork.meet()
        #expect(try fork.serving() == serving)
    }

    @Test func aTransactionThatWillChangeNothingDoesNotWinWhileItIsUnapplied() throws {
        let fork = try Fork()
        try fork.forced.put("new", by: 3)
        fork.old.stallDisks(of: [2])
        #expect(try !fork.old.propose(Command.encode(kind: .txn, body: []), by: 1).wasApplied)
        try fork.old.give(.receivedHello(fork.forced.hello(of: 3)), to: 1)
        try fork.forced.give(.receivedHello(fork.old.hello(of: 1)), to: 3)
        #expect(try fork.forced.replica(3).serving == .yes)
        try fork.old.resumeDisks(of: [2])
        try fork.meet()
        #expect(try fork.serving() == [3] && fork.forced.replica(3).machine.alarms.isEmpty)
    }

    @Test func whatAClusterDoesByItselfIsNoClientWrite() throws {
        let cluster = try Cluster.used()
        let machine = try cluster.replica(1).machine
        let before = machine.lastWrite
        let put = Command.body(of: putEntry(ofBytes: 20))
        for origin in [Command.Origin.core, .plugin] {
            #expect(try cluster.propose(Command.encode(kind: .put, origin: origin, body: put), by: 1).wasApplied)
        }
        #expect(try cluster.propose(Command.compact(revision: 2, origin: .client), by: 1).wasApplied)
        #expect(try cluster.propose(Command.encode(kind: .txn, body: []), by: 1).wasApplied)
        try cluster.elect(2)
        #expect(machine.lastWrite == before)
        try cluster.propose(Command.roleAdd("r"), by: 1)
        #expect(machine.lastWrite.index == machine.appliedIndex)
    }

    @Test func writesThatTheSurvivorHadMissedRaiseAnAlarmAndAreKept() throws {
        let fork = try Fork(at: 60)
        try fork.old.put("before the force", by: 1)
        try fork.forced.put("new", by: 3)
        try fork.meet()
        #expect(try fork.serving() == [3])
        #expect(try fork.forced.replica(3).machine.alarms == [Alarm(member: 1, type: .otherLineage)])

        var rejection = try fork.forced.hello(of: 3)
        rejection.rejection = .removed
        try fork.old.give(.receivedHello(rejection), to: 1)
        #expect(try fork.old.replica(1).serving == .otherLineage)
    }

    @Test func ifBothHaveWritesOnlyAnOperatorReversesTheChoice() throws {
        let fork = try Fork()
        try fork.old.put("left", by: 1)
        try fork.forced.put("right", by: 3)
        try fork.meet()
        #expect(try fork.serving() == [1, 2])
        #expect(try fork.old.replica(2).machine.alarms == [Alarm(member: 3, type: .otherLineage)])

        fork.forced.crash(3)
        try fork.forced.start(3)
        try fork.forced.pass(ticks: 150)
        #expect(try fork.forced.put("a", by: 3).rejection == .stopped)
        try fork.forced.force(3, id: 9, second: 0)
        #expect(try fork.forced.put("a", by: 3).wasApplied)
    }

    @Test(arguments: [false, true])
    func aLoserThatIsForcedAgainWinsOnlyWithNewWrites(hasNewWrite: Bool) throws {
        let fork = try Fork()
        try fork.old.put("left", by: 1)
        try fork.forced.put("right", by: 3)
        try fork.meet()
        try fork.forced.force(3, id: 9, second: 60)
        if hasNewWrite { try fork.forced.put("new", by: 3) }
        try fork.meet()
        #expect(try fork.serving() == (hasNewWrite ? [3] : [1, 2]))
    }

    @Test func withoutAnyWritesTheSmallerSideWaitsOnlyWhileTheOtherRuns() throws {
        let fork = try Fork()
        try fork.meet()
        #expect(try fork.serving() == [1, 2])
        try fork.forced.pass(ticks: 101)
        #expect(try fork.serving() == [1, 2, 3])
    }

    @Test func aSideWithoutALeaderStopsNobody() throws {
        let fork = try Fork()
        try fork.old.put("missed", by: 1)
        fork.old.crash(2)
        try fork.old.give(.unreachable(2), to: 1)
        try fork.meet()
        #expect(try fork.forced.replica(3).serving == .yes && !fork.forced.replica(3).machine.alarms.isEmpty)
    }

    @Test func ifBothHaveConcededTheOlderServesAgain() throws {
        let fork = try Fork()
        try fork.old.put("left", by: 1)
        try fork.forced.put("right", by: 3)
        try fork.old.replica(1).announceLineage()
        try fork.forced.pass(ticks: 1)
        var outdated = try fork.forced.hello(of: 3)
        outdated.peerInfo.precedence.activeVoters = 3
        try fork.forced.give(.receivedHello(fork.old.hello(of: 1)), to: 3)
        try fork.old.give(.receivedHello(outdated), to: 1)
        #expect(try fork.old.replica(1).machine.hasConceded && fork.forced.replica(3).machine.hasConceded)
        try fork.meet()
        #expect(try fork.serving() == [1, 2])
    }

    @Test(arguments: [false, true], [false, true])
    func stagingDoesNotStopProduction(isManaged: Bool, hasOtherToken: Bool) throws {
        let production = try Cluster.used()
        if isManaged { try production.replica(1).want(wantedMembers(3)) }
        var info = try production.replica(1).peerInfo
        info.lineage?.identity = try production.replica(1).machine.lineage.restored(at: 100)
        info.incarnations = IncarnationTable()
        var hello = PeerHello(peer: hasOtherToken ? 33 : 3, peerInfo: info, handshake: nil)
        hello.peer = 3
        hello.peerURLs = ["http://p2"]
        hello.isOfOtherCluster = true
        hello.hasOtherToken = hasOtherToken
        try production.give(.receivedHello(hello), to: 1)
        #expect(try production.replica(1).serving == (hasOtherToken ? .yes : .otherLineage))
    }

    @Test func twoEmptiedMembersWithANewListDoNotServeBesideTheirCluster() throws {
        let (old, new) = (try Cluster.used(5), try Cluster.used(2))
        for (sender, receiver) in [(old, new), (new, old)] {
            var hello = try sender.hello(of: 2)
            hello.isOfOtherCluster = true
            try receiver.give(.receivedHello(hello), to: 1)
        }
        #expect(try old.replica(1).serving == .yes && new.replica(1).serving == .otherLineage)
    }
}

extension Cluster {
    /// A cluster at the newest feature level, with one write.
    fileprivate static func used(_ count: Int = 3) throws -> Cluster {
        let cluster = try Cluster.led(count)
        try cluster.introduceAll()
        try cluster.pass(ticks: 2)
        try cluster.put("common", by: 1)
        try cluster.pass(ticks: 3)
        return cluster
    }

    fileprivate func hello(of id: MemberID) throws -> PeerHello {
        PeerHello(peer: id, peerInfo: try replica(id).peerInfo, handshake: nil)
    }

    /// Stops all members, and lets one continue alone.
    fileprivate func force(_ survivor: MemberID, id: UInt64, second: UInt64) throws {
        let replica = try replica(survivor)
        let backend = try #require(members[survivor]).member.backend
        for member in ids { crash(member) }
        let forced = ForcedCluster(
            backend.state.meta, members: backend.state.members, survivor: replica.member, lastIndex: replica.lastIndex,
            hasLostEntries: false, keepsRevision: true, id: id, time: second * 1_000_000)
        backend.state.apply(forced.changes)
        try start(survivor)
        try elect(survivor)
    }
}
