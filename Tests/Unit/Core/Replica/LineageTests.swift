import MoonraftRaftCore
import Testing

@testable import MoonraftReplica
@testable import MoonraftStateMachine

/// How members tell two lineages apart, which of them goes on, and what happens to old copies.
@Suite struct LineageTests {
    /// A log whose terms begin at these entries, after the bootstrap entry, and that is applied up to `end`.
    private func log(_ starts: [(index: UInt64, term: UInt64)], end: UInt64, leader: UInt32 = 1) -> LineageSummary {
        var summary = LineageSummary()
        summary.identity = Lineage(.bootstrap)
        summary.identity.assign(id: 7, time: 100)
        summary.appliedTerm = 1
        for (position, start) in starts.enumerated() {
            let checksum = position == starts.count - 1 ? leader : 1
            summary.termStarts.append(
                .init(index: start.index, term: start.term, previousTerm: summary.appliedTerm, checksum: checksum))
            summary.appliedTerm = start.term
        }
        summary.appliedIndex = end
        summary.lastWrite = ClientWrite(index: end, term: summary.appliedTerm)
        return summary
    }

    @Test func aMemberThatIsBehindHasTheSameLineage() {
        let behind = log([(2, 2)], end: 10)
        let ahead = log([(2, 2), (11, 3), (40, 5)], end: 90)
        #expect(behind.agrees(with: ahead) && ahead.agrees(with: behind))
        #expect(ahead.contains(behind) && !behind.contains(ahead))
    }

    @Test func entriesThatAMajorityHasForgottenAreFoundHoweverFarEitherLogHasGrown() {
        let others = log([(2, 2), (11, 3)], end: 14)
        for old in [log([(2, 2)], end: 11), log([(2, 2)], end: 60), log([(2, 2), (61, 4)], end: 99)] {
            #expect(old.hasOtherEntries(than: others) && others.hasOtherEntries(than: old))
            #expect(!old.contains(others) && !others.contains(old))
        }
    }

    @Test func twoLeadersOfOneTermAreTwoLineages() {
        let first = log([(2, 2), (11, 3)], end: 60)
        let second = log([(2, 2), (11, 3)], end: 14, leader: 2)
        #expect(first.hasOtherEntries(than: second))
        #expect(first.isOlder(than: second) != second.isOlder(than: first))
    }

    @Test(arguments: [UInt32(1), 2])
    func anUnappliedWriteIsMissingFromALogInWhichItsTermHadAnotherLeader(leader: UInt32) {
        var crashed = log([(2, 2)], end: 10)
        crashed.unappliedStarts.append(.init(index: 11, term: 3, previousTerm: 2, checksum: 1))
        (crashed.lastIndex, crashed.lastTerm) = (12, 3)
        crashed.lastWrite = ClientWrite(index: 12, term: 3)
        let others = log([(2, 2), (11, 3)], end: 60, leader: leader)
        #expect(crashed.hasWrites(missingFrom: others) == (leader == 2))
        #expect(others.contains(crashed) == (leader == 1))
    }

    @Test func aForcedMemberContainsOnlyWhatItHadAtTheFork() {
        var forced = log([(2, 2), (21, 3)], end: 90)
        forced.identity = forced.identity.forced(at: 20, id: 8, time: 50)
        #expect(forced.contains(log([(2, 2)], end: 20)) && !forced.contains(log([(2, 2)], end: 21)))
        #expect(log([], end: 1).isOlder(than: forced), "although its clock was behind")
    }

    @Test func anEntryThatACrashLeftUnappliedMayHaveBeenAcknowledged() {
        var forced = log([(2, 2), (15, 3), (21, 4)], end: 90)
        forced.identity = forced.identity.forced(at: 20, id: 8, time: 50)
        var ahead = log([(2, 2), (15, 3)], end: 20)
        var deposed = log([(2, 2)], end: 14)
        ahead.lastIndex = 21
        ahead.lastTerm = 3
        deposed.lastIndex = 30
        deposed.lastTerm = 2
        #expect(!forced.contains(ahead) && forced.contains(deposed))
    }

    @Test func aSoleVoterThatOnlyElectedItselfHasNoWritesOfItsOwn() {
        var alone = log([(2, 2), (11, 3)], end: 11, leader: 2)
        let grown = log([(2, 2), (11, 3)], end: 60)
        alone.lastWrite = ClientWrite(index: 10, term: 2)
        #expect(alone.hasOtherEntries(than: grown) && !alone.hasWrites(missingFrom: grown))
        alone.lastWrite = ClientWrite(index: 12, term: 3)
        #expect(alone.hasWrites(missingFrom: grown))
    }

    @Test func aSummarySurvivesItsEncoding() {
        var summary = log([(2, 2), (11, 3)], end: 14)
        summary.identity = Lineage().forced(at: 3, id: .max, time: 9).restored(at: 5)
        summary.identity.concededTo = 0
        summary.lastWrite = ClientWrite(index: 12, term: 3, second: 9)
        summary.identity.needsRevisionBump = true
        summary.unappliedStarts.append(index: 15, term: 4, previousTerm: 3, data: [1])
        #expect(summary.encoded.withUnsafeBytes { try? LineageSummary($0) } == summary)
    }

    @Test func ofTwoSidesWithLeadersExactlyOneLoses() {
        func states(of summary: LineageSummary) -> [DivergedPeer] {
            let writes = [(5, 2, 1), (30, summary.appliedTerm, 1), (30, summary.appliedTerm, 9)].map(ClientWrite.init)
            var states: [DivergedPeer] = []
            for concession in [Precedence.Concession.none, .direct] {
                for (isUnused, write) in [(true, ClientWrite())] + writes.map({ (false, $0) }) {
                    for voters in 1...3 {
                        var info = PeerInfo()
                        info.lineage = summary
                        info.lineage?.lastWrite = write
                        info.precedence.concession = concession
                        info.precedence.isUnused = isUnused
                        info.precedence.activeVoters = voters
                        let hello = PeerHello(peer: 1, peerInfo: info, handshake: nil)
                        states.append(DivergedPeer(hello: hello, conflict: .fork, seenAt: .distantPast))
                    }
                }
            }
            return states
        }
        var forced = log([(2, 2), (21, 3)], end: 40)
        forced.identity = forced.identity.forced(at: 20, id: 8, time: 5_000_000)
        for old in states(of: log([(2, 2)], end: 40)) {
            for new in states(of: forced) {
                #expect(
                    old.prevails(over: new.precedence, new.lineage) != new.prevails(over: old.precedence, old.lineage))
            }
        }
    }

    @Test func aRestoreLacksOnlyTheWritesAfterItsBackup() {
        var old = log([(2, 2)], end: 40)
        var restored = log([(2, 2)], end: 90, leader: 2)
        restored.identity = old.identity.restored(at: 20)
        old.lastWrite = ClientWrite(index: 20, term: 2)
        restored.lastWrite = ClientWrite(index: 1, term: 1)
        #expect(!old.hasWrites(missingFrom: restored) && !restored.hasWrites(missingFrom: old))
        old.lastWrite = ClientWrite(index: 21, term: 2)
        restored.lastWrite = ClientWrite(index: 5, term: 2)
        #expect(old.hasWrites(missingFrom: restored) && restored.hasWrites(missingFrom: old))
    }

    @Test func aCopyThatWasSetAsideIsReplacedOnlyByOneThatHasAllOfIt() {
        let earlier = log([(2, 2)], end: 60)
        #expect(SetAside(present: log([(2, 2), (61, 3)], end: 70), earlier: earlier) == .replaceEarlier)
        #expect(SetAside(present: log([(2, 2)], end: 50), earlier: earlier) == .keepBoth)
        #expect(SetAside(present: log([(2, 2), (11, 3)], end: 900), earlier: earlier) == .keepBoth)
        #expect(SetAside(present: nil, earlier: earlier) == .keepBoth)
        #expect(SetAside(present: LineageSummary(), earlier: earlier) == .discard)
    }

    @Test func aMemberMayChangeItsNameOrItsAddressButNotTakeAnothersDirectory() {
        func member(_ name: String, _ url: String) -> Member {
            Member(id: 1, name: name, peerURLs: [url], clientURLs: [])
        }
        func isCopy(as own: Member, isAlone: Bool = false, listed: [WantedMembers.Entry] = []) -> Bool {
            DirectoryOwner.isCopy(
                member("a", "http://a"), others: isAlone ? [] : [member("c", "http://c")], runningAs: own,
                listed: listed)
        }
        #expect(!isCopy(as: member("b", "http://a")) && !isCopy(as: member("a", "http://b")))
        #expect(isCopy(as: member("b", "http://b")))
        #expect(!isCopy(as: member("b", "http://b"), isAlone: true))
        let moved = ["b", "c"].map { WantedMembers.Entry(name: $0, peerURLs: ["http://\($0)"]) }
        #expect(!isCopy(as: member("b", "http://b"), listed: moved))
        #expect(isCopy(as: member("c", "http://c"), listed: moved))
        #expect(isCopy(as: member("b", "http://b"), isAlone: true, listed: [.init(name: "a", peerURLs: ["http://a"])]))
    }

    // MARK: Replicas

    @Test func theFirstLeaderGivesTheLineageItsID() throws {
        let cluster = try Cluster.led()
        try cluster.introduceAll()
        try cluster.pass(ticks: 2)
        let identity = try cluster.replica(1).machine.lineage
        #expect(identity.id != 0 && identity.cause == .bootstrap)
        try cluster.elect(2)
        for id in cluster.ids { #expect(try cluster.replica(id).machine.lineage == identity) }
    }

    @Test func aMemberWithOtherCommittedEntriesStopsServingAndGetsAnAlarm() throws {
        let cluster = try Cluster.led()
        try cluster.introduceAll()
        try cluster.pass(ticks: 2)
        var hello = PeerHello(peer: 3, peerInfo: try cluster.replica(3).peerInfo, handshake: 1)
        hello.peerInfo.lineage?.termStarts = log([(2, try cluster.replica(1).term)], end: 9, leader: 5).termStarts
        hello.peerInfo.lineage?.lastWrite = ClientWrite(index: 3, term: try cluster.replica(1).term)
        hello.peerInfo.precedence = Precedence()
        try cluster.put("a", by: 1)
        cluster.crash(3)
        try cluster.give(.receivedHello(hello), to: 1)
        try cluster.pass(ticks: 11)
        #expect(try cluster.replica(2).machine.alarms == [Alarm(member: 3, type: .otherLineage)])
        #expect(try cluster.put("b", by: 2).wasApplied, "the alarm rejects no writes")

        // The same conflict, but the other side is the stronger one.
        hello.peerInfo.precedence.activeVoters = 5
        try cluster.give(.receivedHello(hello), to: 1)
        #expect(try cluster.replica(1).serving == .otherLineage && cluster.put("c", by: 1).rejection == .stopped)
        #expect(try cluster.ticks { try cluster.replica(1).serving == .yes } == nil, "silence changes nothing")

        // It was only a deposed leader, which needs the voters of this side.
        hello.peerInfo.precedence.activeVoters = 0
        try cluster.give(.receivedHello(hello), to: 1)
        #expect(try cluster.ticks { try cluster.replica(1).serving == .yes } == 1)
    }

    /// The member's Hello is as old as its term, so only its replica can see that the other side lacks its latest entries.
    @Test(arguments: ["own lineage", "other entries", "other directory"]) func onlyItsOwnLineageCanRemoveAMember(
        reporter: String
    ) throws {
        let cluster = try Cluster.led()
        try cluster.introduceAll()
        try cluster.pass(ticks: 2)
        let replica = try cluster.replica(3)
        var hello = PeerHello(peer: 2, peerInfo: try cluster.replica(2).peerInfo, handshake: nil)
        hello.rejection = .removed
        let next = replica.lastIndex + 1
        for _ in 0..<3 { try cluster.put("a", by: 1) }
        if reporter == "other entries" {
            hello.peerInfo.lineage?.termStarts.append(
                .init(index: next, term: replica.term + 1, previousTerm: replica.term, checksum: 1))
        } else if reporter == "other directory" {
            hello.peerInfo.incarnations = IncarnationTable()
            hello.peerInfo.incarnations.add(3, 99)
        }
        try cluster.give(.receivedHello(hello), to: 3)
        #expect((replica.serving == .evicted) == (reporter == "own lineage"))
    }

    @Test func aCompactedLogStillShowsThatTheLeaderHasOtherEntries() throws {
        let cluster = try Cluster.led { $0.raft.maxRetainedEntries = 0 }
        for _ in 0..<5 { try cluster.put("a", by: 1) }
        let replica = try cluster.replica(2)
        let term = replica.term + 1
        let append = Message.AppendRequest(
            previousIndex: 2, previousTerm: replica.term, commit: 2, entries: [Entry(index: 3, term: term, data: [])])
        let effects = try cluster.effects(
            of: .received(.raft(Message(from: 3, to: 2, term: term, body: .append(append)))), at: 2)
        #expect(replica.raft.log.term(at: 3) == nil)
        #expect(effects.warnings.first?.contains("has another entry at index 3") == true)
    }

    @Test func aMemberWhoseDiskHangsStopsServingUntilItResponds() throws {
        let cluster = try Cluster.led()
        let replica = try cluster.replica(2)
        let append = Message.AppendRequest(
            previousIndex: replica.lastIndex, previousTerm: replica.term, commit: replica.commitIndex,
            entries: [Entry(index: replica.lastIndex + 1, term: replica.term, data: [])])
        replica.handle(
            .received(.raft(Message(from: 1, to: 2, term: replica.term, body: .append(append)))), now: cluster.now)
        let batch = try #require(replica.takeEffects(now: cluster.now).persist)
        #expect(try cluster.ticks { replica.serving == .stalled } == 141)
        try cluster.pass(ticks: 8, for: [1, 3])
        try cluster.pass(ticks: 1)
        #expect(replica.serving == .stalled, "a pause of the process does not make its disk look healthy")
        replica.handle(.persisted(sequence: batch.sequence), now: cluster.now)
        #expect(replica.serving == .yes)
    }

    /// A forced member gave way to that claim, while this side gave way to the forced member.
    @Test func afterAWriteWithoutATimeTheHelloDoesNotKeepClaimingARecentWrite() throws {
        let cluster = try Cluster.led()
        let leader = try cluster.replica(1)
        try cluster.introduceAll()
        try cluster.pass(ticks: 2)
        #expect(try cluster.change(.newLearner(4)).memberIDs != nil)
        try cluster.pass(ticks: 1)
        #expect(leader.peerInfo.lineage?.lastWrite.second == .max)
        leader.clock.set(second: 1_800_000_000, now: cluster.now)
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 1)
        #expect(leader.peerInfo.lineage?.lastWrite.second == 1_800_000_000)
    }

    @Test func aMemberThatCannotStoreACommittedEntryStopsServingAfterOneRequestTimeout() throws {
        let cluster = try Cluster.led()
        cluster.stallDisks(of: [2])
        #expect(try cluster.put("a", by: 1).wasApplied)
        #expect(try cluster.ticks { try cluster.replica(2).serving == .stalled } == 71)
    }

    @Test func ifAllDisksHangNoMemberSendsItsClientsAway() throws {
        let cluster = try Cluster.led()
        cluster.stallDisks(of: cluster.ids)
        try cluster.put("a", by: 1)
        for _ in 0..<300 {
            try cluster.pass(ticks: 1)
            try #require(try cluster.ids.allSatisfy { try cluster.replica($0).serving == .yes })
        }
        #expect(try cluster.ids.allSatisfy { try cluster.replica($0).leader == nil }, "so health checks fail")
    }

    @Test func aLeaderWhoseBackendHangsHandsOverWhenItCanTakeNoMoreWrites() throws {
        let cluster = try Cluster.led { $0.replica.maxPendingBytes = 1 }
        let leader = try cluster.replica(1)
        try cluster.put("a", by: 1)
        leader.commitBackend(cluster.now)
        leader.effects.commit = nil
        #expect(try cluster.put("b", by: 1).rejection == .tooManyRequests)
        try cluster.pass(ticks: 75)
        #expect(try leader.serving == .stalled && leader.role == .follower && cluster.put("b", by: 2).wasApplied)
    }

    @Test func aSlowStartDoesNotAdviseToForceANewCluster() throws {
        let cluster = try Cluster.led()
        for id in cluster.ids { cluster.crash(id) }
        try cluster.start(1)
        try cluster.give(.unreachable(2), to: 1)
        try cluster.give(.unreachable(3), to: 1)
        try cluster.pass(ticks: 120, for: [])
        #expect(try cluster.ticks { try cluster.replica(1).advice?.contains("--force-new-cluster") == true } == 31)
    }

    @Test func aClusterThatWaitsForAMigrationTakesNoWriteFromAnybody() throws {
        let cluster = try Cluster.led { $0.replica.awaitsMigration = true }
        #expect(try cluster.put("a", by: 2).rejection == .stopped)
        #expect(try cluster.replica(1).serving == .awaitingMigration)
    }
}
