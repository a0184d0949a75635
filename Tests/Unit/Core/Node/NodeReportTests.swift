// What a running node tells the rest of the server: counters, events on the bus, and calls to the transport.
import Foundation
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftReplica
@testable import MoonraftTestBasics

@Suite struct NodeReportTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    // MARK: Counters

    @Test func everyCounterOfTheReplicaIsPublishedUnderItsOwnName() throws {
        let opened = try OpenedData(options: directory.options) { fatalError($0) }
        defer { try? opened.directory.close() }
        let replica = opened.recovered.replica
        replica.statistics = ReplicaStatistics(
            leaderChanges: 1, failedProposals: 2, proposedBytes: 99, failedReads: 3, slowReads: 4, lateHeartbeats: 5,
            leasesGranted: 6, leasesRevoked: 7, leasesExpired: 8, leasesRenewed: 9, rejectedMessages: 10,
            snapshotsInstalled: 11, stallResignations: 12)
        let status = NodeStatus()
        status.publish(replica)
        let published: [UInt64] = [
            status.statistics.replica.leaderChanges, status.statistics.replica.failedProposals,
            status.statistics.replica.failedReads, status.statistics.replica.slowReads,
            status.statistics.replica.lateHeartbeats, status.statistics.replica.leasesGranted,
            status.statistics.replica.leasesRevoked, status.statistics.replica.leasesExpired,
            status.statistics.replica.leasesRenewed, status.statistics.replica.rejectedMessages,
            status.statistics.replica.snapshotsInstalled, status.statistics.replica.stallResignations,
        ]
        #expect(published == Array(1...12))
        let isPublished = status.isPublished.load(ordering: .relaxed)
        #expect(!status.hasLeader && !isPublished)
    }

    @Test func operationsOnKeysAreCounted() throws {
        try ObservedNode.run(in: directory) { observed in
            for key in ["a", "b", "c", "d", "e"] { try observed.put(key, "123") }
            try observed.delete("a")
            try observed.delete("b")
            var txn = ByteWriter()
            for _ in 0..<3 { txn.nested(2) { $0.nested(1) { $0.string(1, "c") } } }
            #expect(try observed.apply(Command.encode(kind: .txn, body: txn.bytes)) == nil)

            let status = observed.node.status
            let counted: [UInt64] = [
                status.statistics.operations.puts, status.statistics.operations.putBytes,
                status.statistics.operations.deletes, status.statistics.operations.ranges,
                status.statistics.operations.transactions, status.statistics.pendingProposals.load(ordering: .relaxed),
                status.mailbox.queuedBytes.load(ordering: .relaxed),
            ]
            #expect(counted == [5, 20, 2, 3, 1, 0, 0])
            let response = try observed.ask { observed.node.propose(Command.compact(revision: 99), waiter: $0) }
            let index = response.index
            let term = response.term
            let position: [UInt64] = [
                status.appliedIndex.load(ordering: .relaxed), status.commitIndex.load(ordering: .relaxed),
                status.term.load(ordering: .relaxed), status.leader.load(ordering: .relaxed),
            ]
            #expect(position == [index, index, term, observed.node.memberID.rawValue])
            #expect(status.statistics.applyDurations[.put, succeeded: true].snapshot.counts.reduce(0, +) == 5)
            #expect(status.statistics.applyDurations[.compact, succeeded: false].snapshot.counts.reduce(0, +) == 1)
            let written = status.walBytesWritten.load(ordering: .relaxed)
            #expect(written > 0)
        }
    }

    @Test func entriesOfABatchShareItsTimeByKindAndSuccess() {
        func entry(_ kind: Command.Kind?, _ error: ApplyError? = nil) -> AppliedEntry {
            AppliedEntry(index: 1, term: 1, kind: kind, result: ApplyResult(error: error, revision: 1))
        }
        let durations = ApplyDurations()
        durations.observe(
            [entry(.put), entry(nil), entry(.put), entry(.put, .noSpace), entry(.importData)],
            took: .seconds(5))
        var seconds: [String: Double] = [:]
        for kind in Command.Kind.allCases {
            for succeeded in [true, false] where durations[kind, succeeded: succeeded].snapshot.sum > 0 {
                seconds["\(kind) \(succeeded)"] = durations[kind, succeeded: succeeded].snapshot.sum
            }
        }
        #expect(seconds == ["put true": 2, "put false": 1, "importData true": 1])
    }

    // MARK: Events

    @Test func leasesCompactionsAndTheLeaderReachTheBus() throws {
        try ObservedNode.run(in: directory) { observed in
            for id in [7, 8] as [Int64] { try observed.apply(Command.leaseGrant(id: id, ttlSeconds: 100 * id)) }
            try observed.apply(Command.leaseRevoke(id: 7))
            try observed.apply(Command.leaseRevoke(id: 8, origin: .core))
            for key in ["a", "b"] { try observed.put(key) }
            try observed.apply(Command.compact(revision: 2))

            var leases: [LeaseEvent] = []
            var compactions: [Int64] = []
            var leader: [UInt64] = []
            for event in observed.events {
                if case .lease(let lease) = event { leases.append(lease) }
                if case .compaction(let revision) = event { compactions.append(revision) }
                if case .leader(let member, let term) = event { leader = [member.rawValue, term] }
            }
            #expect(leases.map(\.kind) == [.granted, .granted, .revoked, .expired])
            #expect(leases.map(\.id) == [7, 8, 7, 8] && leases.map(\.timeToLiveSeconds) == [700, 800, 0, 0])
            #expect(compactions == [2])
            #expect(leader == [observed.node.memberID.rawValue, 2])
        }
    }

    @Test func alarmsArePublishedWhenTheyChangeAndAfterARestart() throws {
        let full = Alarm(member: 5, type: .noSpace)
        let corrupt = Alarm(member: 6, type: .corrupt)
        func expect(_ alarms: [Alarm], _ node: Node) {
            let active = node.status.replicated.activeAlarms.withLock { $0 }
            #expect(active == alarms)
            #expect(node.status.hasNoSpaceAlarm == alarms.contains(full))
            #expect(node.status.hasCorruptAlarm == alarms.contains(corrupt))
        }
        try ObservedNode.run(in: directory) { observed in
            try observed.apply(Command.alarm(.activate, member: 5, type: .noSpace))
            expect([full], observed.node)
            try observed.apply(Command.alarm(.activate, member: 6, type: .corrupt))
            expect([full, corrupt], observed.node)
            try observed.apply(Command.alarm(.deactivate, member: 5, type: .noSpace))
            expect([corrupt], observed.node)
            let events = observed.events.compactMap { if case .alarm(let alarm) = $0 { alarm } else { nil } }
            #expect(events.map(\.raised) == [true, true, false])
            #expect(events.map(\.memberID) == [5, 6, 5] && events.map(\.type) == [1, 2, 1])
        }
        try ObservedNode.run(in: directory) { expect([corrupt], $0.node) }
    }

    @Test func changesOfMembersReachTheBusAndTheTransport() throws {
        try ObservedNode.run(in: directory) { observed in
            let node = observed.node
            let learner = Member(id: 9, name: "", peerURLs: ["http://m9"], clientURLs: [], isLearner: true)
            try observed.ask { node.changeMembership(.add(learner), $0) }
            #expect(observed.links.members.all.last?.ids == [9, node.memberID])
            try waitFor { node.status.statistics.followerLag.withLock { $0.map(\.member) } == [9] }
            try observed.apply(Command.memberURLs(id: 9, ["http://new"]))
            try observed.ask { node.changeMembership(.remove(9), $0) }

            let events = observed.events.compactMap { if case .membership(let change) = $0 { change } else { nil } }
            #expect(events.filter { $0.memberID == 9 }.map(\.kind) == [.added, .updated, .removed])
            let last = try #require(observed.links.members.all.last)
            #expect(last.ids == [node.memberID] && last.removed == [9])
            #expect(Set(observed.links.peerInfos.all.map(\.membershipIndex)).subtracting([1]).count == 2)
        }
    }

    @Test func slowWorkIsReportedAndPublished() throws {
        var options = directory.options
        options.slowDiskTime = .nanoseconds(1)
        options.slowApplyTime = .nanoseconds(2)
        var stopped: ObservedNode?
        try ObservedNode.run(in: directory, options) { observed in
            try observed.put("a")
            try observed.ask { observed.node.commitToBackend($0) }
            stopped = observed
        }
        let observed = try #require(stopped)
        var reported: [String: [Duration]] = [:]
        for logEvent in observed.logEvents.all {
            switch logEvent {
            case .slowSync(let took, limit: .nanoseconds(1)): reported["wal_sync", default: []].append(took)
            case .slowCommit(let took, limit: .nanoseconds(1)): reported["backend_commit", default: []].append(took)
            case .slowApply(_, _, let took, limit: .nanoseconds(2)): reported["apply", default: []].append(took)
            default: break
            }
        }
        var published: [String: [Duration]] = [:]
        for event in observed.events {
            if case .slowDisk(let kind, let time) = event { published[kind.rawValue, default: []].append(time) }
            if case .slowApply(_, let time) = event { published["apply", default: []].append(time) }
        }
        #expect(reported.count == 3 && reported == published)
        let applies = observed.node.status.statistics.slowApplies.load(ordering: .relaxed)
        #expect(Int(applies) == reported["apply"]?.count)
    }

    // MARK: Sessions

    @Test func sessionsEndWithTheirUserAndWithAuthentication() throws {
        try ObservedNode.run(in: directory) { observed in
            let node = observed.node
            for user in ["root", "ann", "bob"] { try observed.apply(Command.userAdd(user, passwordHash: "h")) }
            try observed.apply(Command.userGrantRole("root", to: "root"))
            try observed.apply(Command.authEnable())
            for user in ["root", "ann", "bob"] {
                try observed.apply(Command.authenticate(user, token: user, revision: node.auth.revision))
            }
            func root() -> Caller { Caller(user: "root", revision: node.auth.revision) }
            try observed.apply(Command.userGrantRole("root", to: "bob", caller: root()))
            try observed.apply(Command.userDelete("ann", caller: root()))
            #expect(["root", "ann", "bob"].map { node.tokens.user(of: Array($0.utf8)) } == ["root", nil, "bob"])
            try observed.apply(Command.authDisable(caller: root()))
            #expect(node.tokens.count == 0)
        }
    }

    // MARK: Limits

    @Test func proposalsAreRejectedBeyondTheirBytesAndGiveThemBack() throws {
        var options = directory.options
        let entry = Command.leaseRevoke(id: 7)
        options.replica.maxPendingBytes = 3 * entry.count
        func fill(_ node: Node) {
            #expect((0..<4).map { _ in node.propose(entry, waiter: nil) } == [true, true, true, false])
            let queued = node.status.mailbox.queuedBytes.load(ordering: .relaxed)
            #expect(queued == UInt64(3 * entry.count))
        }
        try ObservedNode.run(in: directory, options, beforeStart: fill) { observed in
            try waitFor { observed.node.status.mailbox.queuedBytes.load(ordering: .relaxed) == 0 }
        }
    }

    @Test func messagesOfPeersMayFillTheMailboxTwiceAndTheRestIsCounted() throws {
        var options = directory.options
        options.mailboxCapacity = 4
        func fill(_ node: Node) {
            #expect((0..<5).count { _ in node.propose(Command.leaseRevoke(id: 7), waiter: nil) } == 4)
            let report = PeerMessage.integrity(IntegrityMessage(from: 9, to: node.memberID, body: .diverged))
            let dropped = [3, 3, 5].map { count in
                node.received(Array(repeating: report, count: count))
                return node.status.mailbox.droppedMessages.load(ordering: .relaxed)
            }
            #expect(dropped == [0, 2, 7])
        }
        try ObservedNode.run(in: directory, options, beforeStart: fill) { _ in }
    }

    @Test func theQuotaCountsTheSizeOfTheDatabase() throws {
        var options = directory.options
        options.machine.quotaBytes = 1 << 20
        options.backend.compression = false
        try ObservedNode.run(in: directory, options) { observed in
            // Each write is committed before the next, so only the size of the database can reach the quota.
            let errors = try (0..<14).map { number in
                defer { _ = try? observed.ask { observed.node.commitToBackend($0) } }
                return try observed.put("k\(number)", String(repeating: "v", count: 100_000))
            }
            #expect(errors.prefix(8).allSatisfy { $0 == nil } && errors.last == .noSpace)
        }
    }

    @Test func aDefragmentationReturnsWhatACompactionHasFreed() throws {
        var options = directory.options
        options.backend.compression = false
        try ObservedNode.run(in: directory, options) { observed in
            let node = observed.node
            for _ in 0..<10 { try observed.put("k", String(repeating: "v", count: 100_000)) }
            try observed.ask { node.commitToBackend($0) }
            try observed.apply(Command.compact(revision: 11, physical: true))
            let compacted = node.status.backend.compactedRecords.load(ordering: .relaxed)
            #expect(compacted == 9)
            let before = node.status.backend.fileBytes.load(ordering: .relaxed)
            let used = node.status.backend.measuredBytesInUse.load(ordering: .relaxed)
            #expect(before > 1_000_000 && used < 500_000)

            let failure = try observed.ask { node.defragment($0) }
            #expect(failure == nil)
            let after = node.status.backend.fileBytes.load(ordering: .relaxed)
            let sizes = observed.logEvents.all.compactMap {
                if case .defragmented(let a, let b, _) = $0 { [a, b] } else { nil }
            }
            #expect(sizes == [[before, after]] && after < 500_000)
            let isDefragmenting = node.status.backend.isDefragmenting.load(ordering: .relaxed)
            let copied = node.status.backend.defragmentedBytes.load(ordering: .relaxed)
            #expect(!isDefragmenting && (100_000..<101_000).contains(copied))
            #expect(node.status.backend.defragmentations.snapshot.counts.reduce(0, +) == 1)
        }
    }
}
