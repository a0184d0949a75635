// Property: a feed slows down, shrinks its batches and skips events only as FeedPacer says, and its position
// survives a restart. Method: outcomes given to the decision function; the file of positions, read back and
// damaged.

import Foundation
import MoonraftBase
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct FeedTests {

    @Test func batchesGrowWhileTheBudgetAllows() {
        var pace = FeedPacer()
        for _ in 0..<10 { #expect(pace.next(after: .taken(load: 0.1), of: pace.events, now: .distantPast) == .goOn) }
        #expect(pace.events == FeedPacer.maxEvents)
        #expect(pace.next(after: .taken(load: 0.6), of: 1_000, now: .distantPast) == .goOn && pace.events == 500)
        #expect(pace.next(after: .taken(load: 0.3), of: 500, now: .distantPast) == .goOn && pace.events == 500)
    }

    /// One event in the middle of a batch makes the hook fail every time.
    @Test func oneBadEventIsFoundAndLeftOut() {
        var pace = FeedPacer()
        var delivered: [Int] = []
        var skipped: [Int] = []
        var now: Instant = .distantPast
        while (delivered.last ?? -1) < 99 {
            let start = delivered.count + skipped.count
            let batch = Array(start..<min(100, start + pace.events))
            let outcome = batch.contains(57) ? FeedOutcome.failed("too large") : .taken(load: 0.1)
            switch pace.next(after: outcome, of: batch.count, now: now) {
            case .goOn: delivered += batch
            case .skip: skipped += batch
            case .again: now = max(now, pace.retryAt)
            }
        }
        #expect(skipped == [57] && delivered == Array(0..<100).filter { $0 != 57 })
        #expect(now.uptime > .seconds(1) && now.uptime < .seconds(10), "the event was tried again for \(now.uptime)")
    }

    /// A plugin that fails on every event is broken. After a while no more events are skipped, even if the plugin
    /// keeps failing.
    @Test func aBrokenPluginStopsItsFeed() {
        var pace = FeedPacer()
        var skipped = 0
        var now: Instant = .distantPast
        for _ in 0..<1_000 {
            if pace.next(after: .failed("nil"), of: pace.events, now: now) == .skip {
                skipped += 1
                #expect(pace.next(after: .taken(load: 0), of: 1, isRecord: true, now: now) == .goOn)
            }
            now = max(now, pace.retryAt)
        }
        #expect(skipped == FeedPacer.maxSkipped && pace.isStopped)
        #expect(pace.next(after: .taken(load: 0), of: 1, now: now) == .goOn && !pace.isStopped)
    }

    @Test func rejectionsAreRepeatedForEverAndNeverLeaveOutAnything() {
        var pace = FeedPacer()
        var now: Instant = .distantPast
        var waits: [Duration] = []
        for _ in 0..<50 {
            #expect(pace.next(after: .rejected("disk full"), of: 1, now: now) == .again)
            waits.append(pace.retryAt - now)
            now = pace.retryAt
        }
        #expect(waits.first == FeedPacer.waits.first && waits.last == FeedPacer.waits.max && waits == waits.sorted())
        #expect(pace.problem == "disk full")
    }

    @Test func valuesStayOutOfErrorsAndLogs() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"on_event\"]",
            lua: """
                return { on_event = function(batch)
                  log.info("got " .. batch[1].value, { value = batch[1].value:sub(1, 20) })
                  error("bad " .. batch[1].value)
                end }
                """)
        let events = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\""))
        var event = HookEvent(type: "put", id: "2.0", revision: 2, sub: 0, time: 1, source: "c/d")
        event.keyValue = PluginKeyValue(
            key: [0x61], value: Array("hunter2-hunter2-hunter2".utf8), createRevision: 2, modRevision: 2, version: 1)
        guard case .failed(let text) = events.deliver([event], to: 0) else { Issue.record("not failed"); return }
        #expect(text.hasSuffix("bad <value>"))
        #expect(fixture.log.all.count == 2)
        #expect(!"\(fixture.log.all)".contains("hunter"))
    }

    @Test func positionsSurviveARestart() throws {
        let directory = NSTemporaryDirectory() + "moonraft-positions-" + UUID().uuidString
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let positions = FeedPositions(directory: directory, clusterID: 0xABC)
        #expect(try positions.read() == nil)
        try positions.write([("a", 7), ("b-2", 1 << 40)])
        try positions.write([("a", 9), ("b-2", 1 << 40)])
        #expect(try positions.read() == ["a": 9, "b-2": 1 << 40])
        #expect(try FeedPositions(directory: directory, clusterID: 1).read() == nil, "revisions of another cluster")
        for text in ["", "moonraft feeds 2 abc\n", "moonraft feeds 1 abc\na\n", "moonraft feeds 1 abc\na -1\n"] {
            try Data(text.utf8).write(to: URL(fileURLWithPath: directory + "/.positions"))
            #expect(throws: SinkError.self) { try positions.read() }
        }
    }
}
