// What the console receives: statistics of the member, and the activity of its clients and plugins.

import Foundation
import MoonraftAPIOptions
import MoonraftAdminWire
import MoonraftBase
import MoonraftNode
import MoonraftStateMachine
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftConsole
@testable import MoonraftPeering
@testable import MoonraftPluginHost
@testable import MoonraftPluginRuntime
@testable import MoonraftRPC
@testable import MoonraftReplica

@Suite struct ConsoleTests {
    private let idle = LoopStatistics(rpc: ServerStatistics(methodCount: MoonraftAPI.Method.builtIn.count))

    private func sampler(_ still: StillNode, _ options: APIOptions = APIOptions(), _ peers: [PeerCounters] = [])
        -> StatisticsSampler
    {
        StatisticsSampler(
            MetricsCollector(
                node: still.node, options: options, policy: nil, sharedCounters: SharedCounters(still.agreement)
            ) { peers })
    }

    @Test func theStatisticsShowTheStateOfTheMemberAndTheSumsOfItsLoops() throws {
        try withStillNode(modules: console) { still throws in
            let status = still.node.status
            status.term.store(2, ordering: .relaxed)
            status.leader.store(3, ordering: .relaxed)
            status.commitIndex.store(5, ordering: .relaxed)
            status.appliedIndex.store(4, ordering: .relaxed)
            status.backend.fileBytes.store(7, ordering: .relaxed)
            status.backendBytesInUse.store(6, ordering: .relaxed)
            status.replicated.activeAlarms.withLock {
                $0 = [Alarm(member: 8, type: .noSpace), Alarm(member: 9, type: .corrupt)]
            }
            status.statistics.followerLag.withLock { $0 = [FollowerLag(member: 9, entries: 11, since: nil)] }
            let peers = [PeerCounters(id: 8), PeerCounters(id: 9)]
            peers.first?.set(.isActive, 1)
            let options = APIOptions()
            options.quotaBytes = 12
            var loop = idle
            loop.rpc.connectionsOpen = 10
            loop.watchStreams = 20
            loop.watchers = 30
            loop.slowWatchers = 40
            loop.pendingEvents = 50
            var statistics = sampler(still, options, peers)
            statistics.update([loop, loop], now: .distantPast)

            var expected = Moonraftpb_MemberStatistics()
            expected.header = still.header(1)
            expected.leader = 3
            expected.commitIndex = 5
            expected.appliedIndex = 4
            expected.dbSize = 7
            expected.dbSizeInUse = 6
            expected.dbSizeQuota = 12
            expected.compactRevision = still.node.store.compactRevision
            expected.alarms = [
                .with {
                    $0.memberID = 8
                    $0.alarm = .nospace
                },
                .with {
                    $0.memberID = 9
                    $0.alarm = .corrupt
                },
            ]
            expected.peers = [
                .with {
                    $0.id = 8
                    $0.connected = true
                },
                .with {
                    $0.id = 9
                    $0.lag = 11
                },
            ]
            expected.connections = 20
            expected.watchStreams = 40
            expected.watchers = 60
            expected.slowWatchers = 80
            expected.waitingRevisions = 100
            #expect(statistics.message == expected)
        }
    }

    @Test func theStatisticsShowTheCallsSinceTheLastSample() throws {
        try withStillNode(modules: console) { still in
            var statistics = sampler(still)
            var one = idle
            var other = idle
            for method in [MoonraftAPI.Method.put, .status] {
                one.rpc.durations.observe(method.id, isOK: true, nanoseconds: 2_000_000_000)
            }
            statistics.update([one, other], now: Instant(nanoseconds: 1_000_000_000))
            // One slow call in a hundred does not show in the 99th percentile, but two do.
            for (method, slow) in [(MoonraftAPI.Method.range, 1), (.put, 2), (.watch, 1)] {
                for _ in slow..<100 { one.rpc.durations.observe(method.id, isOK: true, nanoseconds: 3_000_000) }
                for _ in 0..<slow { other.rpc.durations.observe(method.id, isOK: false, nanoseconds: 103_000_000) }
            }
            statistics.update([one, other], now: Instant(nanoseconds: 3_000_000_000))
            let shown = statistics.message
            #expect(shown.milliseconds == 2000)
            let rows = shown.calls.map { "\($0.method) \($0.count) \($0.failed) \($0.p99Milliseconds)" }
            #expect(rows == ["Range 100 1 4", "Put 100 2 128"])
            #expect(shown.calls.map { ($0.meanMicroseconds + 5) / 10 } == [400, 500])
        }
    }

    @Test func theActivityIsSentOnlyWhenItChanges() throws {
        try withStillNode(modules: console) { still in
            let activity = ConsoleActivity(policy: nil)
            activity.begin()
            activity.update()
            #expect(activity.changes == nil)
            let all = try Moonraftpb_ConsoleActivityResponse(serializedBytes: activity.everything)
            #expect(all.plugins == "[]")
        }
    }

    @Test func theActivityShowsDecisionsWhileSomebodyWatches() throws {
        try withNode(
            plugin: (["authz"], "return { authz = function(req) return req.key ~= 'bad' end }"), modules: console
        ) { served in
            let activity = ConsoleActivity(policy: try served.engine())
            func shown() -> Moonraftpb_ConsoleActivityResponse? {
                activity.update()
                return try? Moonraftpb_ConsoleActivityResponse(serializedBytes: activity.everything)
            }
            activity.begin()
            #expect(served.write("bad") == .permissionDenied)
            #expect(shown()?.decisions.map { "\($0.key.asText) \($0.verdict)" } == ["bad deny"])
            activity.end()
            #expect(served.write("bad") == .permissionDenied)
            activity.begin()
            #expect(shown()?.decisions.isEmpty == true)
        }
    }

    @Test func rejectionsHavePlacesOfTheirOwnAmongTheDecisions() throws {
        let recent = RecentDecisions()
        let long = String(repeating: "x", count: 600)
        func note(_ verdict: DecisionRecord.Verdict, times: Int) {
            let record = DecisionRecord(
                plugin: PluginLabel(id: "p", version: "1"), hook: .admitValidate, verdict: verdict, microseconds: 9,
                detail: DecisionRecord.Detail(text: long, annotations: []))
            recent.note(
                Array(repeating: record, count: times),
                PluginRequest(rpc: .deleteRange, ops: [PluginOp(kind: .deleteRange, key: Array(long.utf8))]),
                PluginIdentity(user: "ann", peer: "10.0.0.7:1"))
        }
        note(.deny, times: 1)
        recent.watch(true)
        for _ in 0..<2 {
            note(.allow, times: 30)
            note(.deny, times: 77)
            let batch = recent.take()
            #expect(batch.decisions.count == 100 && batch.decisions.count { $0.verdict == "allow" } == 25)
            #expect(batch.more == 7)
            let row = try #require(batch.decisions.last)
            let texts = [row.plugin, row.hook, row.verdict, row.call, row.user, row.peer]
            #expect(texts == ["p", "admit_validate", "deny", "delete_range", "ann", "10.0.0.7:1"])
            #expect(row.text.count == 512 && row.key.count == 512 && row.microseconds == 9)
            #expect(abs(Double(row.time) / 1000 - Date().timeIntervalSince1970) < 600)
        }
        note(.deny, times: 1)
        recent.watch(false)
        #expect(recent.take().decisions.isEmpty)
    }

    @Test func twoHundredConsolesMayBeOpenAndAClosedOneMakesRoom() throws {
        try withStillNode(modules: console, flags: consoleOn) { still in
            still.modules.host.start()
            let calls = try (0..<200).map { _ in try InProcessCall(still, .consoleFigures) }
            _ = try #require(calls.last).take(Moonraftpb_MemberStatistics.self)
            #expect(try still.outcome(.consoleFigures).code == .resourceExhausted)
            for call in calls { try call.cancel() }
            #expect(try still.open(.consoleActivity).take(Moonraftpb_ConsoleActivityResponse.self).plugins == "[]")
        }
    }

    @Test func aConsoleThatWasOpenedWithoutAUserEndsWhenUsersAreNeeded() throws {
        try withStillNode(modules: console, flags: consoleOn) { still in
            still.modules.host.start()
            let node = still.node
            let call = try InProcessCall(still, .consoleActivity) {
                node.status.replicated.authRevision.store(1, ordering: .releasing)
            }
            #expect(call.end() == .invalidToken)
        }
    }
}
