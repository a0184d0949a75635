// Events for `on_event` hooks (docs/plugins/other-systems.md#events), and how far each feed has come.

import Foundation
import Logging
import MoonraftBase
import MoonraftMVCC
import MoonraftMetrics
import MoonraftStateMachine
import Synchronization
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftNode
@testable import MoonraftPluginHost
@testable import MoonraftPluginRuntime

@Suite struct ChangeFeedTests {
    private let writer = (
        hooks: ["init", "on_event"],
        lua: """
        local out
        return {
          init = function() out = sink.open{ path = "events", sync = "never" } end,
          on_event = function(batch)
            if kv.get("pause") then return false, "paused" end
            for _, e in ipairs(batch) do
              if e.key then out:write(e.type .. " " .. e.key .. " " .. e.id .. " " .. e.reason) end
              if e.type == "overflow" then out:write(e.type .. " " .. e.fields.dropped) end
              if e.type:find("^lease") then out:write(e.type .. " " .. e.fields.lease) end
            end
          end,
        }
        """
    )

    /// The sources of a feed that is behind, and of one that gets its events from the bus.
    private func sources(_ served: ServedNode) throws -> [FeedSource] {
        let old = FeedSource(node: served.node) { fatalError($0) }
        let live = FeedSource(node: served.node) { fatalError($0) }
        let newest = served.node.store.currentRevision
        old.skip(through: newest)
        _ = try served.node.store.history(
            from: 2, through: newest, maxEvents: 1000, maxBytes: 16 << 20, reader: try served.node.makeReader()
        ) { live.take($0) }
        return [old, live]
    }

    /// The ids in each batch, until the source has no more.
    private func batches(_ source: FeedSource, limit: Int, without key: String = "") -> [[String]] {
        var position = FeedPosition(revision: 2)
        var batches: [[String]] = []
        while position.revision <= source.published, batches.count < 20 {
            let batch = source.read(
                from: position, FeedRequest(limit: limit, hasOldValues: false) { !$0.elementsEqual(key.utf8) })
            batches.append(batch.events.map(\.id))
            position = batch.next
        }
        return batches
    }

    @Test func aBatchMayEndInsideARevisionAndTheNextGoesOnThere() throws {
        try withNode { served throws in
            #expect(served.call(.txn, Encoded.txn(putting: ["a", "b", "c"])) == .ok)
            #expect(served.call(.txn, Encoded.txn(putting: ["d", "b"])) == .ok && served.delete("a") == .ok)
            for source in try sources(served) {
                #expect(batches(source, limit: 2) == [["2.0", "2.1"], ["2.2", "3.0"], ["3.1", "4.0"]])
                #expect(batches(source, limit: 3, without: "b") == [["2.0", "2.2", "3.0"], ["4.0"]])
                source.forget(before: 3)
                #expect(batches(source, limit: 9) == [["2.0", "2.1", "2.2", "3.0", "3.1", "4.0"]])
            }
        }
    }

    @Test func aBatchHasHalfAMebibyteAndALargerEventComesAlone() throws {
        try withNode { served throws in
            for size in [200_000, 200_000, 200_000, 600_000, 1] {
                #expect(served.write("k", String(repeating: "x", count: size)) == .ok)
            }
            for source in try sources(served) {
                #expect(batches(source, limit: 9) == [["2.0", "3.0"], ["4.0"], ["5.0"], ["6.0"]])
            }
        }
    }

    @Test func anEventHasItsWholePairAndACompactionLeavesAGap() throws {
        try withNode { served in
            #expect(served.grantLease(7) == .ok && served.write("other") == .ok)
            for value in ["a", "b", "c"] { #expect(served.call(.put, Encoded.put("k", value, lease: 7)) == .ok) }
            #expect(served.call(.compact, Encoded.compaction(4)) == .ok)
            let source = FeedSource(node: served.node) { fatalError($0) }
            source.skip(through: 5)
            let all = FeedRequest(limit: 9, hasOldValues: true) { _ in true }
            let lost = source.read(from: FeedPosition(revision: 2), all)
            #expect(lost.gap == 2...3 && lost.events.isEmpty && lost.next == FeedPosition(revision: 4))
            let event = try #require(source.read(from: lost.next, all).events.first)
            let pair = PluginKeyValue(
                key: Array("k".utf8), value: Array("b".utf8), createRevision: 3, modRevision: 4, version: 2, lease: 7)
            #expect(event.type == "put" && event.keyValue == pair && event.reason == "client")
            #expect(event.old != nil && event.old?.pair == nil, "its old value is compacted")
            #expect(
                event.source == "\(String(served.node.clusterID, radix: 16))/\(served.node.memberID)"
            )
            #expect(abs(event.time - Date().timeIntervalSince1970) < 600)
            let gap = source.gap(2...3, sub: 1, "skipped")
            #expect(gap.id == "2.1.gap" && described(gap) == "gap from=2 to=3 reason=skipped")
        }
    }

    @Test func aGapNeverHasTheIdOfAnEventOrOfAnotherGap() throws {
        try withNode { served in
            let source = FeedSource(node: served.node) { fatalError($0) }
            let gaps = [
                source.gap(2...2, "compacted"), source.gap(2...9, "compacted"), source.gap(2...2, sub: 0, "skipped"),
                source.gap(2...2, sub: 1, "skipped"),
            ]
            #expect(gaps.map(\.id) == ["2.gap-2", "2.gap-9", "2.0.gap", "2.1.gap"])
        }
    }

    private func described(_ event: HookEvent) -> String {
        ([event.type] + event.fields.map { "\($0.0)=\($0.1.described)" }).joined(separator: " ")
    }

    @Test func eventsWithoutKeysHaveTheDocumentedFields() {
        let cases: [(NodeEvent, String?)] = [
            (.lease(LeaseEvent(kind: .granted, id: 7, timeToLiveSeconds: 60)), "lease_grant lease=7 ttl=60"),
            (.lease(LeaseEvent(kind: .revoked, id: 7, timeToLiveSeconds: 60)), "lease_revoke lease=7 ttl=60"),
            (.lease(LeaseEvent(kind: .expired, id: 7, timeToLiveSeconds: 60)), "lease_expire lease=7 ttl=60"),
            (.leader(memberID: 0xab, term: 12), "leader member=ab term=12"),
            (.membership(MembershipEvent(kind: .promoted, memberID: 0xab)), "member kind=promoted member=ab"),
            (.alarm(AlarmEvent(raised: true, memberID: 9, type: 2)), "alarm raised=true alarm=2"),
            (.alarm(AlarmEvent(raised: false, memberID: 9, type: 1)), "alarm raised=false alarm=1"),
            (
                .slowDisk(operation: .walSync, took: .milliseconds(5)),
                "slow_disk operation=wal_sync microseconds=5000"
            ),
            (.slowApply(entries: 3, took: .milliseconds(5)), "slow_apply entries=3 microseconds=5000"),
            (.plugin(.failed), "plugin kind=failed"), (.compaction(revision: 8), "compact"),
            (.record(name: "a", version: 2), "record name=a version=2"),
            (.auth(revision: 1), nil), (.restored(revision: 1), nil),
        ]
        for (event, expected) in cases {
            var hook = HookEvent(type: "", id: "", revision: 0, sub: 0, time: 0, source: "")
            let text = hook.describe(event) ? described(hook) : nil
            #expect(text == expected && hook.revision == (expected == "compact" ? 8 : 0))
        }
        let reasons: [EventReason] = [.client, .transaction, .leaseExpired, .leaseRevoked, .unknown]
        #expect(reasons.map(\.pluginName) == ["client", "txn", "lease_expired", "lease_revoked", "unknown"])
    }

    @Test func aFeedThatWasSwitchedOffGoesOnWhereItStoppedAndANewOneBeginsNow() throws {
        try withNode(plugin: writer) { served in
            #expect(served.grantLease(7) == .ok && served.call(.put, Encoded.put("a", lease: 7)) == .ok)
            #expect(served.call(.leaseRevoke, Encoded.id(7)) == .ok)
            // Events without a revision may overtake the others.
            let first = ["delete a 3.0 lease_revoked", "lease_grant 7", "lease_revoke 7", "put a 2.0 client"]
            #expect(served.lines("events", count: 4).sorted() == first)
            try served.rebind("mode = \"off\"")
            #expect(served.write("missed") == .ok)
            try served.rebind("")
            #expect(Array(served.lines("events", count: 5).dropFirst(4)) == ["put missed 4.0 client"])
            try served.rebind("id = \"new\"\n[plugin.match]\nprefixes = [\"m\"]")
            #expect(served.write("other") == .ok && served.write("mine") == .ok)
            #expect(Array(served.lines("events", count: 6).dropFirst(5)) == ["put mine 6.0 client"])
        }
    }

    @Test func aPositionAheadOfTheStoreSkipsNoChanges() throws {
        try withNode { served in
            let directory = NSTemporaryDirectory() + "moonraft-positions-" + UUID().uuidString
            try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
            defer { try? FileManager.default.removeItem(atPath: directory) }
            #expect(served.write("a") == .ok)
            let positions = FeedPositions(directory: directory, clusterID: served.node.clusterID)
            try positions.write([("ahead", 22), ("behind", 2), ("level", 3)])
            let deliveries = EventDeliveries(
                node: served.node, shared: SharedFeeds(), sinkDirectory: directory,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, fatal: { fatalError($0) })
            let environment = PluginEnvironment(configurationDirectory: directory, sinkDirectory: directory)
            deliveries.begin(try EventHooks(PluginSet(environment: environment)), after: 2, cluster: PluginState())
            #expect(try positions.read() == ["ahead": 3, "behind": 2, "level": 3])
        }
    }

    @Test func aFeedThatRejectsItsEventsIsShownAsBehindAndGetsThemAgain() throws {
        try withNode(plugin: writer) { served in
            let engine = try served.engine()
            func feed() -> FeedStatistics? {
                _ = engine.thread.collectMetrics {}
                return engine.thread.statistics.feeds.first
            }
            #expect(served.write("pause") == .ok && served.write("a") == .ok)
            #expect(eventually { feed()?.behind == 2 && feed()?.problem != nil })
            #expect(feed()?.retries != 0 && feed()?.skipped == 0)
            let page = try served.http("GET", "/readyz/plugins?verbose")
            #expect(page.status == 200 && page.body.contains("    feed test: 2 revisions and "))
            #expect(served.delete("pause") == .ok)
            let expected = ["put pause 2.0 client", "put a 3.0 client", "delete pause 4.0 client"]
            // The pauses between the attempts grow on a busy machine.
            #expect((0..<8).contains { _ in served.lines("events", count: 3) == expected })
            #expect(eventually { feed()?.line == "    feed test: up to date\n" && feed()?.secondsBehind == 0 })
        }
    }

    @Test func eventsWithoutKeysAreCountedWhereverTheyAreDropped() throws {
        try withNode { served in
            let deliveries = EventDeliveries(
                node: served.node, shared: SharedFeeds(), sinkDirectory: served.node.options.dataDirectory,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, fatal: { fatalError($0) })
            let arrivals: [(events: Int, lostByTheBus: Int)] = [(1024, 0), (1, 0), (0, 20), (300, 4000)]
            let totals = arrivals.map { arrival in
                let events = [NodeEvent](repeating: .leader(memberID: 1, term: 1), count: arrival.events)
                deliveries.take(EventDelivery(events: events, gap: nil, droppedEvents: arrival.lostByTheBus))
                return deliveries.droppedEvents
            }
            #expect(totals == [0, 1, 21, 4321])
        }
    }

    @Test func aPluginHearsThatEventsWithoutKeysWereDropped() throws {
        try withNode(plugin: writer) { served in
            served.node.bus.publish(Array(repeating: .compaction(revision: 1), count: 1025))
            #expect(eventually { served.lines("events", count: 1).contains { $0.hasPrefix("overflow") } })
        }
    }

    @Test func eachCounterOfAFeedHasItsSeries() {
        var feed = FeedStatistics(id: "f", isCritical: false)
        feed.behind = 1
        feed.secondsBehind = 2.5
        feed.retries = 3
        feed.skipped = 4
        feed.gaps = 5
        feed.problem = "away"
        #expect(feed.line == "    feed f: 1 revisions and 2 s behind: away\n")
        let thread = PluginThreadStatistics(
            auditDropped: 6, auditGaps: 7, auditRejections: 8, droppedEvents: 9, feeds: [feed])
        let set = PluginSet(environment: PluginEnvironment(configurationDirectory: "/", sinkDirectory: "/"))
        var out = Exposition()
        PolicyMetrics.write(set, thread, required: 0, evaluatedAgain: 0, conflicts: 0, timers: TimerTable(), to: &out)
        #expect(out.bytes.isEmpty)
        let expected: [String: Double?] = [
            #"event_lag_revisions{plugin="f"}"#: 1, #"event_lag_seconds{plugin="f"}"#: 2.5,
            #"event_retries_total{plugin="f"}"#: 3, #"event_skipped_total{plugin="f"}"#: 4,
            #"event_gaps_total{plugin="f"}"#: 5, "audit_dropped_total": 6, "audit_gaps_total": 7,
            "audit_refusals_total": 8, "events_dropped_total": 9, "judged_again_total": 10, "set": 0, "set_loaded": 0,
            "conflicts_total": 11,
        ]
        PolicyMetrics.write(set, thread, required: 1, evaluatedAgain: 10, conflicts: 11, timers: TimerTable(), to: &out)
        let found = samples(of: out.bytes)
        for (name, value) in expected { #expect(found["moonraft_plugin_" + name] == value, "\(name)") }
    }

    @Test func aRestartRepeatsWhatANoticeIsAboutUntilTheNoticeIsDelivered() {
        var feed = ChangeFeed(
            index: 0, statistics: FeedStatistics(id: "f", isCritical: false),
            position: FeedPosition(revision: 9, taken: 2), durable: 3, remotes: [], isShared: false, clusterEvent: 0)
        #expect(feed.unfinished == 9)
        feed.record = HookEvent(type: "gap", id: "5.0", revision: 5, sub: 0, time: 0, source: "")
        #expect(feed.unfinished == 5)
        feed.rewind()
        #expect(feed.position == FeedPosition(revision: 3) && feed.record == nil)
    }

    @Test func followersBelieveOnlyThePresentLeaderAboutItsFeeds() {
        let leader = SharedFeeds()
        let follower = SharedFeeds()
        let sent = Mutex([[String]]())
        leader.send { lines in sent.withLock { $0.append(lines) } }
        for revision in [Int64(5), 5, 6] { leader.share([("a", revision), ("b", 1)], term: 3) }
        #expect(sent.withLock { $0 } == [["3 a 5", "3 b 1"], ["3 a 6", "3 b 1"]])
        follower.received(["3 a 6", "3 b 1", "3 c 0", "3 d", "x e 1", "3 f 1 1"], from: 1)
        #expect(follower.positions(of: 1, term: 3) == ["a": 6, "b": 1])
        for (member, term) in [(UInt64(1), UInt64(2)), (1, 4), (2, 3)] {
            #expect(follower.positions(of: MemberID(member), term: term).isEmpty)
        }
    }
}
