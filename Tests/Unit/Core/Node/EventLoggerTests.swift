// Writing events to the log: the number of lines is limited, no event is dropped without being counted, and no key
// can break a line.

import MoonraftBase
import MoonraftReplica
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftNode

@Suite struct EventLoggerTests {
    private static let second: UInt64 = 1_000_000_000

    private func slow(_ number: Int) -> NodeLogEvent { .slowSync(took: .nanoseconds(number), limit: .nanoseconds(1)) }

    /// A disk that is slow once a second for an hour: ten lines, then one a minute.
    @Test func anHourOfTroubleFillsNoScreenAMinute() {
        var budget = LogEventBudget()
        var reported = 0
        var summaries: [LogEventBudget.Summary] = []
        for number in 0..<3600 {
            let now = UInt64(number) * Self.second
            summaries += budget.endPeriods(now: Instant(nanoseconds: now))
            if case .report = budget.decide(slow(number), now: Instant(nanoseconds: now)) { reported += 1 }
        }
        summaries += budget.endPeriods(now: Instant(nanoseconds: 3700 * Self.second))
        #expect(reported == LogEventBudget.linesPerPeriod)
        #expect((55...61).contains(summaries.count))
        // Every log event is either written or counted.
        #expect(reported + summaries.reduce(0) { $0 + 1 + $1.others } == 3600)
        #expect(summaries.last?.event == slow(3599))
        // After a quiet minute, log events are written at once again.
        #expect(budget.endPeriods(now: Instant(nanoseconds: 3800 * Self.second)).isEmpty)
        guard case .report = budget.decide(slow(0), now: Instant(nanoseconds: 3801 * Self.second)) else {
            Issue.record("a quiet minute changed nothing")
            return
        }
    }

    /// Rare events are always written, however many there have been.
    @Test func whatHappensOnceAnHourIsAlwaysReported() {
        var budget = LogEventBudget()
        for hour in 0..<100 {
            guard case .report = budget.decide(slow(hour), now: .distantPast + .seconds(3600 * hour)) else {
                Issue.record("left out in hour \(hour)")
                return
            }
        }
    }

    /// A peer that connects and disconnects repeatedly: the last line has its present state, and another peer is
    /// not affected.
    @Test func theNewestOfWhatWasLeftOutIsReported() {
        var budget = LogEventBudget()
        let peer = MemberName(id: 2, name: "n2")
        for _ in 0..<20 {
            _ = budget.decide(.peerLost(peer, reason: "reset"), now: .distantPast)
            _ = budget.decide(.peerBack(peer, after: .nanoseconds(1)), now: .distantPast)
        }
        guard case .report = budget.decide(.peerLost(MemberName(id: 3, name: ""), reason: "reset"), now: .distantPast)
        else {
            Issue.record("one peer used up the lines of another")
            return
        }
        let summaries = budget.endPeriods(now: .distantPast + LogEventBudget.period)
        #expect(summaries.map(\.event) == [.peerBack(peer, after: .nanoseconds(1))])
        #expect(summaries.map(\.others) == [29])
    }

    /// A log that blocks does not delay other threads. The lines that did not fit are counted at the end.
    @Test func aBlockedLogBlocksNobody() {
        let gate = Mailbox<Int>(capacity: 1)
        let lines = Mutex<[LogEventLine]>([])
        let log = EventLogger { line, _ in
            if lines.withLock({ $0.isEmpty }) {
                var opened: [Int] = []
                while opened.isEmpty { gate.take(into: &opened, deadline: Instant.now + .seconds(1)) }
            }
            lines.withLock { $0.append(line) }
        }
        for number in 0..<5_000 { log.report(.note(.info, "line \(number)")) }
        gate.post(1)
        log.finish(atMost: 10_000)
        let others = lines.withLock { lines in
            lines.reduce(0) { sum, line in
                let leftOut = line.fields.first { $0.name == "left-out" }?.value
                if case .number(let count)? = leftOut { return sum + Int(count) + 1 }
                return sum + 1
            }
        }
        #expect(others == 5_000)
    }

    @Test func whatEveryStartBringsIsNotReported() {
        let lines = Mutex<[String]>([])
        let log = EventLogger { line, _ in lines.withLock { $0.append(line.message) } }
        let elected = NodeLogEvent.leaderElected(
            MemberName(id: 1, name: ""), term: 1, previous: nil, withoutLeader: .nanoseconds(1))
        log.report(elected)
        log.report(.unfinishedWriteCut(at: "here"))
        log.started(as: 1)
        log.report(elected)
        log.finish(atMost: 10_000)
        #expect(
            lines.withLock { $0 } == ["cut an unfinished write from the end of the log", "leader elected"])
    }

    @Test func keysAreCutAndEscaped() {
        #expect(LogEventLine.escaped(Array("/a b".utf8)) == "/a b")
        #expect(LogEventLine.escaped([0, 10, 0x5C, 0xFF]) == "\\x00\\x0a\\x5c\\xff")
        let long = LogEventLine.escaped([UInt8](repeating: 0x61, count: 1_000))
        #expect(long == String(repeating: "a", count: 128) + "… (1000 bytes)")
    }

    @Test func timesAndSizesHaveThreeDigits() {
        #expect(
            [
                .zero, .nanoseconds(850), .nanoseconds(1500), .microseconds(12_340), .nanoseconds(999_999_999),
                .milliseconds(1310), .seconds(61),
            ].map(LogEventLine.time)
                == ["0ns", "850ns", "1.50µs", "12.3ms", "999ms", "1.31s", "61s"])
        #expect([512, 1_536, 3 << 30].map(LogEventLine.size) == ["512B", "1.5KiB", "3.0GiB"])
    }
}
