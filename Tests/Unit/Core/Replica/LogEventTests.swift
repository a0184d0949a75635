// The log events that operators get: each event once, with its reason and its numbers.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

@Suite struct LogEventTests {

    /// Three members led by the first; the log events so far are removed.
    private func led(_ configure: @escaping (inout RecoveryOptions) -> Void = { _ in }) throws -> Cluster {
        let cluster = Cluster()
        cluster.configure = configure
        try cluster.startAll()
        try cluster.elect(1)
        cluster.logEvents = [:]
        return cluster
    }

    private func name(_ id: MemberID) -> MemberName { MemberName(id: id, name: "m\(id)") }

    private func losses(_ cluster: Cluster, at id: MemberID) -> [LeaderLoss] {
        (cluster.logEvents[id] ?? []).compactMap { event in
            if case .leaderLost(_, _, let reason) = event { reason } else { nil }
        }
    }

    private func elected(_ cluster: Cluster, at id: MemberID) -> [MemberName] {
        (cluster.logEvents[id] ?? []).compactMap { event in
            if case .leaderElected(let leader, _, _, _) = event { leader } else { nil }
        }
    }

    // MARK: Leadership

    @Test func anIdleClusterReportsNothing() throws {
        let cluster = try led()
        try cluster.pass(ticks: 300)
        #expect(cluster.logEvents.values.joined().isEmpty)
    }

    @Test func aDeadLeaderWasSilentForAnElectionTimeout() throws {
        let cluster = try led()
        cluster.crash(1)
        try cluster.pass(ticks: 60, for: [2, 3])
        for id: MemberID in [2, 3] {
            guard case .silent(let silence?)? = losses(cluster, at: id).first else {
                Issue.record("member \(id) told \(cluster.logEvents[id] ?? [])")
                continue
            }
            #expect((Duration.seconds(1) ... .seconds(3)).contains(silence))
            #expect(elected(cluster, at: id).last.map { $0 != name(1) } == true)
        }
    }

    @Test func aLeaderThatIsCutOffHeardNoMajority() throws {
        let cluster = try led()
        cluster.passes = { $0.from != 1 && $0.to != 1 }
        try cluster.pass(ticks: 60)
        #expect(losses(cluster, at: 1) == [.noMajority(electionTimeout: .seconds(1))])
        #expect(elected(cluster, at: 1).isEmpty)
    }

    @Test func handingOverNamesTheSuccessor() throws {
        let cluster = try led()
        try cluster.elect(2)
        #expect(losses(cluster, at: 1) == [.handedOver(to: name(2), .requested)])
        for id in cluster.ids { #expect(elected(cluster, at: id) == [name(2)]) }
    }

    @Test func aProcessThatStoodStillSaysSo() throws {
        let cluster = try led()
        try cluster.pass(ticks: 50, for: [1, 2])
        try cluster.pass(ticks: 1, for: [3])
        #expect(cluster.logEvents[3]?.contains(.stoodStill(.milliseconds(5100))) == true)
    }

    // MARK: Changes

    @Test func aCompactionIsReportedWhenItsRecordsAreGone() throws {
        let cluster = try led()
        for _ in 0..<20 { try cluster.put("k", by: 1) }
        try cluster.propose(Command.compact(revision: 21), by: 2, requester: "10.0.0.9:4711")
        try cluster.pass(ticks: 5)
        for id in cluster.ids {
            guard case .compacted(21, let records, 1, let took, let by)? = cluster.logEvents[id]?.first else {
                Issue.record("member \(id) told \(cluster.logEvents[id] ?? [])")
                continue
            }
            #expect(records == 19)
            #expect(took < .seconds(1))
            #expect(by == (id == 2 ? .client("10.0.0.9:4711") : .remoteClient))
            #expect(cluster.logEvents[id]?.count == 1)
        }
    }

    @Test func anAlarmOfTheQuotaReportsSizeAndLimitWhereItWasRaised() throws {
        let cluster = try led()
        try cluster.replica(2).machine.storageBytes = 3 << 30
        try cluster.propose(Command.alarm(.activate, member: 2, type: .noSpace, origin: .core), by: 2)
        let use = StorageUse(bytes: 3 << 30, quota: StateMachineConfiguration.defaultQuotaBytes)
        #expect(cluster.logEvents[1] == [.alarmRaised(.noSpace, name(2), by: .automatic, use: nil)])
        #expect(cluster.logEvents[2] == [.alarmRaised(.noSpace, name(2), by: .automatic, use: use)])
        cluster.logEvents = [:]
        try cluster.propose(Command.alarm(.deactivate, member: 2, type: .noSpace), by: 1, requester: "c")
        #expect(cluster.logEvents[1] == [.alarmCleared(.noSpace, name(2), by: .client("c"))])
        #expect(cluster.logEvents[3] == [.alarmCleared(.noSpace, name(2), by: .remoteClient)])
    }

    @Test func membersComeAndGoWithTheirNamesAndTheAuthor() throws {
        let cluster = try led()
        let added = Member(id: 9, name: "", peerURLs: ["http://m9"], clientURLs: [], isLearner: true)
        try cluster.give(.changeMembership([.add(added)], Asked(requester: "c")), to: 1)
        try cluster.pass(ticks: 3)
        try cluster.give(.changeMembership([.remove(3)], Asked(requester: "c")), to: 1)
        try cluster.pass(ticks: 3)
        let reported = cluster.logEvents[1] ?? []
        #expect(reported.first == .memberAdded(added, by: .client("c")))
        guard case .memberRemoved(let removed, by: .client("c"))? = reported.last else {
            Issue.record("told \(reported)")
            return
        }
        #expect(removed.name == "m3")
    }

    // MARK: Slow requests

    @Test func aLateProposalIsDescribedToWhoWaits() throws {
        let cluster = try led()
        let quick = try #require(try cluster.put("quick", by: 1).late)
        #expect(quick.until == quick.since)
        cluster.passes = { $0.from != 1 }
        let asked = try cluster.put("slow", by: 1)
        try cluster.pass(ticks: 5)
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        #expect(asked.wasApplied)
        let late = try #require(asked.late)
        #expect(late.until - late.since >= .milliseconds(500))
        #expect(Command.kind(of: late.entry) == .put)
    }
}

extension Command {
    fileprivate static func kind(of entry: [UInt8]) -> Kind? {
        entry.withUnsafeBytes { try? parse($0).kind }
    }
}
