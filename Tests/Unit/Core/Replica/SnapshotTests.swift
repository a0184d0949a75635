// Sending and installing snapshots, and recovery: which responses must not be wrong, and which errors must not stop a
// member.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

@Suite struct SnapshotTests {
    /// A cluster whose member 3 lags so far that it needs a snapshot.
    private func lagging(voters: Int = 3, _ body: (Cluster) throws -> Void) throws -> Cluster {
        let cluster = Cluster(voters)
        cluster.configure = { options in
            options.raft.maxRetainedEntries = 2
            options.raft.maxCatchUpEntries = 2
            options.replica.backendInterval = .milliseconds(50)
        }
        try cluster.startAll()
        try cluster.elect(1)
        try body(cluster)
        return cluster
    }

    @Test func theSameSnapshotFromADeposedLeaderDoesNotDeleteTheFileOfItsSuccessor() throws {
        let cluster = try Cluster.led()
        let replica = try cluster.replica(3)
        let metadata = SnapshotMetadata(index: 100, term: replica.term, confState: replica.raft.confState)
        for (leader, term) in [(2, replica.term - 1), (1, replica.term)] as [(MemberID, Term)] {
            let message = Message(from: leader, to: 3, term: term, body: .snapshot(metadata))
            replica.handle(.snapshotArrived(message), now: cluster.now)
        }
        #expect(replica.backend.isInstalling && replica.takeEffects(now: cluster.now).unusedSnapshot == nil)
    }

    @Test func aChangeWithinASnapshotIsNotMadeAgain() throws {
        let asked = Asked()
        let added = Member(id: 9, name: "", peerURLs: ["http://m9"], clientURLs: [], isLearner: true)
        let cluster = try lagging { cluster in
            // Member 3 asks, and then receives nothing more.
            cluster.passes = { $0.to != 3 }
            try cluster.give(.changeMembership([.add(added)], asked), to: 3)
            for number in 0..<20 { try cluster.put("k\(number)", by: 1) }
            try cluster.pass(ticks: 3)
            #expect(try cluster.replica(1).machine.members.contains { $0.id == 9 })
        }
        #expect(asked.responses.isEmpty)
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 3)
        #expect(try cluster.replica(3).statistics.snapshotsInstalled == 1)
        // Nobody can tell member 3 the outcome of its request, so it must not say that the request was rejected.
        #expect(asked.rejection == .timedOutByLeaderFailure)
        try cluster.elect(2)
        try cluster.pass(ticks: 3)
        #expect(asked.responses.count == 1)
    }

    /// A snapshot message without data must not crash the member.
    @Test func aSnapshotMessageWithoutDataIsRejected() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        let metadata = SnapshotMetadata(index: 900, term: 1, confState: ConfState(voters: [1, 2, 3]))
        try cluster.give(
            .received(.raft(Message(from: 1, to: 2, term: 50, body: .snapshot(metadata)))), to: 2)
        #expect(try cluster.replica(2).raft.snapshotBeingInstalled == nil)
        try cluster.pass(ticks: 3)
        #expect(try cluster.put("a", by: 1).wasApplied)
        #expect(try cluster.version(of: "a", at: 2) == 1)
    }

    @Test func theSameSnapshotTwiceAndALaterOneMeanwhile() throws {
        let cluster = try lagging { cluster in
            cluster.passes = { $0.to != 3 }
            for number in 0..<20 { try cluster.put("k\(number)", by: 1) }
        }
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        try cluster.sendSnapshots()
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 3)
        #expect(try cluster.put("last", by: 3).wasApplied)
        #expect(try cluster.version(of: "k0", at: 3) == 1)
    }

    @Test(arguments: [(3, [2], false), (5, [4], false), (5, [4, 5], true)] as [(Int, [MemberID], Bool)])
    func failingSnapshotsEndALeadershipOnlyIfTheQuorumNeedsThemAndASuccessorExists(
        voters: Int, unreachable: [MemberID], handsOver: Bool
    ) throws {
        let cluster = try lagging(voters: voters) { cluster in
            cluster.passes = { $0.to != 3 }
            for number in 0..<20 { try cluster.put("k\(number)", by: 1) }
            try cluster.pass(ticks: 3)
        }
        cluster.passes = { message in !unreachable.contains { Set([message.from, message.to]) == [1, $0] } }
        let ticks = try cluster.ticks(atMost: 80) {
            _ = try cluster.failSnapshots()
            return try cluster.replica(1).role != .leader
        }
        #expect((ticks != nil) == handsOver)
        if handsOver { #expect(try cluster.put("a", by: 2).wasApplied) }
    }

    /// A failed transfer is repeated after a wait, which doubles up to a limit. After a success the waits start
    /// again from the beginning.
    @Test func failedTransfersAreRepeatedAfterGrowingWaits() throws {
        let cluster = Cluster()
        cluster.configure = { options in
            options.raft.maxRetainedEntries = 2
            options.raft.maxCatchUpEntries = 2
            options.replica.backendInterval = .milliseconds(50)
            options.replica.firstSnapshotRetry = .milliseconds(200)
            options.replica.maxSnapshotRetry = .seconds(1)
        }
        try cluster.startAll()
        try cluster.elect(1)
        /// Ticks from a failure to the next attempt, for each of `count` failures.
        func waits(_ count: Int) throws -> [Int] {
            cluster.passes = { $0.to != 3 }
            for number in 0..<20 { try cluster.put("k\(number)", by: 1) }
            cluster.passes = { _ in true }
            try cluster.pass(ticks: 3)
            var waits: [Int] = []
            for _ in 0..<count {
                #expect(try cluster.failSnapshots() == 1)
                var ticks = 0
                while cluster.snapshots.isEmpty, ticks < 100 {
                    try cluster.pass(ticks: 1)
                    ticks += 1
                    // Other members are served in the meantime.
                    #expect(try cluster.put("other", by: 2).wasApplied)
                }
                waits.append(ticks)
            }
            return waits
        }
        #expect(try waits(6) == [2, 4, 8, 10, 10, 10])
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 3)
        #expect(try cluster.version(of: "k0", at: 3) == 1)
        #expect(try waits(2) == [2, 4])
        // A new leader does not count the failures of the old one.
        _ = try cluster.failSnapshots()
        try cluster.elect(2)
        try cluster.pass(ticks: 2)
        #expect(cluster.snapshots.map(\.from) == [2])
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 3)
        #expect(try cluster.version(of: "k0", at: 3) == 2)
    }

    /// Transfers are slowed down on purpose, unless the log would drop entries that the follower will need. Both
    /// the number of entries and their bytes can cause that.
    @Test(arguments: [(entries: 20, bytes: 1 << 20), (entries: 1000, bytes: 200)])
    func aTransferHurriesWhenTheLogWouldOutrunIt(entries: Int, bytes: Int) throws {
        let cluster = Cluster()
        cluster.configure = { options in
            options.raft.maxRetainedEntries = 2
            options.raft.maxCatchUpEntries = entries
            options.raft.maxRetainedBytes = bytes
            options.raft.maxInflightBytes = min(bytes - 1, options.raft.maxInflightBytes)
            options.replica.backendInterval = .milliseconds(50)
        }
        try cluster.startAll()
        try cluster.elect(1)
        cluster.passes = { $0.to != 3 }
        for number in 0..<60 { try cluster.put("k\(number)", by: 1) }
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 15)
        #expect(cluster.snapshots.map(\.request.to) == [3])
        #expect(cluster.pace.pressed == [])
        // Nine entries of about twelve bytes.
        for number in 0..<8 { try cluster.put("a\(number)", by: 1) }
        try cluster.pass(ticks: 2)
        #expect(cluster.pace.pressed == [])
        for number in 0..<12 { try cluster.put("a\(number)", by: 1) }
        try cluster.pass(ticks: 5)
        #expect(cluster.pace.pressed == [3])
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 3)
        #expect(try cluster.version(of: "a0", at: 3) == 2)
        #expect(cluster.pace == SnapshotPace())
    }

    /// A cluster whose leader has begun a transfer to member 3.
    private func transferring() throws -> Cluster {
        let cluster = try lagging { cluster in
            cluster.passes = { $0.to != 3 }
            for number in 0..<20 { try cluster.put("k\(number)", by: 1) }
        }
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        #expect(cluster.snapshots.map(\.request.to) == [3])
        return cluster
    }

    @Test func nothingDelaysASnapshotThatTheQuorumWaitsFor() throws {
        let cluster = try transferring()
        #expect(try cluster.failSnapshots() == 1)
        try cluster.pass(ticks: 2)
        #expect(cluster.snapshots.isEmpty && cluster.pace.awaited == [])

        cluster.crash(2)
        try cluster.give(.unreachable(2), to: 1)
        for _ in 0..<5 {
            try cluster.pass(ticks: 1)
            #expect(cluster.pace.awaited == [3])
            #expect(try cluster.failSnapshots() == 1)
        }
    }

    @Test func theQuorumAlsoWaitsIfTheOtherFollowerRespondsButStoresNothing() throws {
        let cluster = try transferring()
        cluster.loseAppends()
        try cluster.put("stuck", by: 1)
        try cluster.pass(ticks: 5)
        #expect(cluster.pace.awaited == [])
        try cluster.pass(ticks: 7)
        #expect(cluster.pace.awaited == [3])
    }

    @Test func onlyActiveClientsLimitTheRate() throws {
        let cluster = try transferring()
        try cluster.pass(ticks: SnapshotThrottle.idleTicks)
        #expect(cluster.pace.bytesPerSecond == nil)
        try cluster.put("a", by: 2)
        try cluster.pass(ticks: 1)
        #expect(cluster.pace.bytesPerSecond != nil)
    }

    @Test func anInterruptedTransferIsRepeatedAtOnceWhileItMakesProgress() {
        var retries = SnapshotRetries()
        func isDueAtOnce(afterReusing bytes: UInt64) -> Bool {
            retries.failed(
                7, reusedBytes: bytes, now: Instant(nanoseconds: 1000),
                backoff: Backoff(first: .nanoseconds(10), max: .nanoseconds(500)))
            return retries.takeDue(now: Instant(nanoseconds: 1000)) == [7]
        }
        #expect([0, 100, 200, 200, 200, 300].map(isDueAtOnce) == [true, true, true, false, false, true])
    }

    @Test func retriesAreKeptForEachMember() {
        var retries = SnapshotRetries()
        for _ in 0..<100 {
            retries.failed(
                7, now: Instant(nanoseconds: 1000), backoff: Backoff(first: .nanoseconds(10), max: .nanoseconds(500)))
        }
        retries.failed(
            8, now: Instant(nanoseconds: 1000), backoff: Backoff(first: .nanoseconds(10), max: .nanoseconds(500)))
        #expect(retries.takeDue(now: Instant(nanoseconds: 1009)) == [])
        #expect(retries.takeDue(now: Instant(nanoseconds: 1010)) == [8])
        #expect(retries.takeDue(now: Instant(nanoseconds: 1499)) == [])
        #expect(retries.takeDue(now: Instant(nanoseconds: 1500)) == [7])
        #expect(retries.takeDue(now: .distantFuture) == [])
        retries.failed(
            8, now: Instant(nanoseconds: 2000), backoff: Backoff(first: .nanoseconds(10), max: .nanoseconds(500)))
        #expect(retries.takeDue(now: Instant(nanoseconds: 2019)) == [])
        retries.succeeded(8)
        #expect(retries.takeDue(now: .distantFuture) == [])
        retries.failed(7, now: .distantPast, backoff: Backoff(first: .nanoseconds(10), max: .nanoseconds(500)))
        retries.keep([8])
        #expect(retries.takeDue(now: .distantFuture) == [])
    }

    /// Without its backend a member does not know the membership. If it bootstrapped a cluster of its own, there would
    /// be two leaders.
    @Test func aMemberWithoutBackendDoesNotFoundAnew() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        #expect(try cluster.put("a", by: 1).wasApplied)
        cluster.crash(2)
        cluster.members[2]?.member.backend.state = BackendState()
        cluster.configure = { $0.beginning = .found([]) }
        try cluster.start(2)
        #expect(try cluster.replica(2).isRepairing && cluster.replica(2).machine.members.isEmpty)

        // Without its copy of the membership, it cannot ask anybody.
        cluster.crash(2)
        try MembershipStore(disk: try #require(cluster.members[2]?.member.disk), directory: "/").save(nil)
        #expect(throws: RecoveryError.self) { try cluster.start(2) }
    }
}
