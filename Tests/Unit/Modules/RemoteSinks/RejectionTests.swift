// Property: only a record that is rejected among accepted ones is lost, a feed marks that, and no record blocks a sink
// whose receiver accepts later ones. Method: the exporter's decisions against scripted receivers, without a clock.

import MoonraftCryptography
import MoonraftText
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite struct RejectionTests {
    private struct Sink {
        var window: ExportWindow
        var pace: ExportPacer
        var received: [String] = []
        var dead: [String] = []

        init(_ lines: [String], batch: Int = 500, isFeed: Bool = false) {
            window = ExportWindow(isFeed: isFeed)
            pace = ExportPacer(maxLines: batch, patience: 0)
            add(lines)
        }

        mutating func add(_ lines: [String]) {
            _ = window.append(ExportBatch(bytes: lines.flatMap { ($0 + "\n").utf8 }, count: lines.count))
        }

        /// Sends until nothing waits, or for so many requests.
        mutating func run(_ limit: Int = 2_000, _ receiver: ([String]) -> ExportOutcome) {
            for _ in 0..<limit {
                guard let attempt = window.nextAttempt(lines: pace.lines, bytes: 1 << 20) else { return }
                let lines = Self.lines(attempt.batch)
                let outcome = receiver(lines)
                if case .received = outcome { received += lines }
                let rejectsAll = window.note(outcome, of: attempt)
                _ = pace.next(after: outcome, of: lines.count, rejectsAll: rejectsAll, now: 0, jitter: 0)
                settleLosses()
            }
        }

        mutating func settleLosses() {
            while let loss = window.losses.first {
                dead += Self.lines(loss.records.batch)
                window.settleFirstLoss()
            }
            _ = window.release()
        }

        private static func lines(_ batch: ExportBatch) -> [String] {
            batch.bytes.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
        }
    }

    private func rejecting(_ bad: [String]) -> ([String]) -> ExportOutcome {
        let bad = Set(bad)
        return { bad.isDisjoint(with: $0) ? .received($0.count) : .rejected("no") }
    }

    private func change(_ revision: Int) -> String { #"{"revision":\#(revision),"type":"put"}"# }

    private func gap(_ from: Int, _ to: Int, _ reason: String = "rejected") -> String {
        #"{"from":\#(from),"reason":"\#(reason)","revision":\#(from),"to":\#(to),"type":"gap"}"#
    }

    @Test(arguments: [false, true])
    func aReceiverThatRejectsEverythingLosesNothingWheneverItRecovers(isFeed: Bool) {
        let all = (1...20).map(change)
        for outage in 1...30 {
            var sink = Sink(all, isFeed: isFeed)
            sink.run(outage, rejecting(all))
            if outage >= 12 { #expect(sink.pace.problem == "no") }
            sink.run(2_000, rejecting([]))
            #expect(sink.dead.isEmpty && sink.window.bytes == 0 && sink.pace.problem == nil)
            #expect(isFeed ? sink.received.suffix(20) == all : sink.received.sorted() == all.sorted())
        }
    }

    @Test(arguments: [1, 3, 500], [false, true])
    func everyPatternOfBadRecordsIsFound(batch: Int, isFeed: Bool) {
        let all = (1...7).map(change)
        for pattern in 0..<64 {
            let bad = all.indices.filter { pattern >> $0 & 1 == 1 }.map { all[$0] }
            var sink = Sink(all, batch: batch, isFeed: isFeed)
            sink.run(2_000, rejecting(bad))
            #expect(sink.dead == bad && sink.window.bytes == 0 && !sink.window.owesNotice)
            let good = all.filter { !bad.contains($0) }
            #expect(isFeed ? Set(sink.received).isSuperset(of: good) : sink.received.sorted() == good)
        }
    }

    @Test(arguments: [1, 500])
    func aBadRecordAloneWaitsUntilALaterOneIsAccepted(batch: Int) {
        var sink = Sink(["bad"], batch: batch)
        sink.run(50, rejecting(["bad"]))
        #expect(sink.dead.isEmpty && sink.pace.problem == "no")
        sink.add(["good"])
        sink.run(3, rejecting(["bad"]))
        #expect(sink.dead == ["bad"] && sink.received == ["good"] && sink.pace.problem == nil)
    }

    @Test func theLastRecordOfABatchNeedsNoLaterOne() {
        var sink = Sink(["a", "b", "bad"])
        sink.run(20, rejecting(["bad"]))
        #expect(sink.dead == ["bad"])
    }

    @Test func aLongRunOfBadRecordsIsPassed() {
        let bad = (1...300).map(change)
        var sink = Sink(bad + ["good"])
        sink.run(360, rejecting(bad))
        let probes = 1 + bad.count / RejectionSearch.maxLossesPerProbe
        #expect(sink.dead == bad && sink.received == Array(repeating: "good", count: probes))
    }

    @Test(arguments: [false, true])
    func oneAcceptedRequestDuringAnOutageLosesFewRecordsAndAFeedMarksThem(isFeed: Bool) {
        let all = (1...200).map(change)
        var sink = Sink(all, isFeed: isFeed)
        var once = [all[199]]
        sink.run(500) { lines in
            guard lines == once else { return .rejected("no") }
            once = []
            return .received(1)
        }
        #expect(sink.pace.problem == "no")
        // Rejected notices count as losses.
        #expect(sink.dead.count == RejectionSearch.maxLossesPerProbe / (isFeed ? 2 : 1))
        sink.run(500, rejecting([]))
        #expect(Set(sink.dead + sink.received) == Set(all + (isFeed ? [gap(1, sink.dead.count)] : [])))
    }

    /// A second probe once made the feed forget the first, so the receiver ended with an older value.
    @Test(arguments: 100...103)
    func aFeedEndsInOrderAfterTwoAcceptedProbes(outage: Int) {
        let all = (1...60).map(change)
        var sink = Sink(all, isFeed: true)
        var once = [all[59]]
        sink.run(outage) { lines in
            guard lines == once else { return .rejected("no") }
            once = []
            return .received(1)
        }
        sink.run(500, rejecting([]))
        let kept = all.dropFirst(sink.dead.count)
        #expect(sink.received.filter(all.contains).suffix(kept.count) == kept)
    }

    @Test(arguments: [false, true])
    func everyRecordIsAccountedForWhateverTheReceiverDoes(isFeed: Bool) {
        let all = (1...80).map(change)
        for seed in 1...30 {
            var draws = 0
            func random(below limit: Int) -> Int {
                draws += 1
                return Int(HashFunction.sha256.hash(Array("\(seed) \(draws)".utf8)).bytes[0]) % limit
            }
            var sink = Sink(all, batch: 8, isFeed: isFeed)
            var accepted: [String] = []
            let choices: [RecordVerdict] = [.accepted, .retry("later"), .rejected("no"), .abandoned("never")]
            for _ in 0..<8 {
                sink.run(random(below: 60)) { _ in .rejected("no") }
                sink.run(1 + random(below: 3)) { lines in
                    let verdicts = lines.map { _ in choices[random(below: choices.count)] }
                    accepted += zip(lines, verdicts).filter { $1 == .accepted }.map(\.0)
                    return ExportOutcome(verdicts, status: 200, retryAfter: nil)
                }
                if random(below: 8) == 0 { sink.window.giveUp("away") }
                sink.settleLosses()
            }
            sink.run(500, rejecting([]))
            #expect(Set(accepted + sink.received + sink.dead).isSuperset(of: all), "seed \(seed)")
            #expect(sink.window.bytes == 0, "seed \(seed)")
        }
    }

    @Test func anOutageDuringTheSearchLosesNothing() {
        let all = (1...100).map(change)
        var sink = Sink(all)
        sink.run(2, rejecting([change(90)]))
        sink.run(100, rejecting(all))
        #expect(sink.received.count == 50 && sink.dead.isEmpty)
    }

    @Test(arguments: [0, 1])
    func onlyAnUnusuallyLargeRecordIsTooLargeWithoutAProbe(excess: Int) {
        var sink = Sink([String(repeating: "x", count: ExportWindow.maxOrdinaryBytes - 1 + excess)])
        sink.run(1) { _ in .tooLarge("HTTP 413") }
        #expect(sink.dead.count == excess)
    }

    @Test func onlyRecordsToRetryAreSentAgain() {
        var sink = Sink(["a", "b", "c", "d"])
        sink.run(1) { _ in .mixed([.accepted, .retry("later"), .rejected("no"), .accepted], after: nil) }
        #expect(sink.window.bytes == 6 && sink.pace.problem == "later")
        sink.run(9, rejecting([]))
        #expect(sink.received == ["b"] && sink.dead == ["c"] && sink.window.bytes == 0)
    }

    @Test func moreAbandonedRecordsThanTheWindowHoldsAreSentOnceAndBlockNothing() {
        let old = (0...ExportWindow.maxRecords).map(String.init)
        var sink = Sink(old)
        sink.run(41) { ExportOutcome($0.map { _ in .abandoned("too old") }, status: 400, retryAfter: nil) }
        #expect(sink.dead == old && sink.window.bytes == 0 && sink.pace.problem == nil)
    }

    @Test func aFeedMarksTheGap() {
        var sink = Sink([change(1), change(2)], isFeed: true)
        sink.run(20, rejecting([change(1)]))
        #expect(sink.received == [change(2), gap(1, 1)] && sink.dead == [change(1)] && !sink.window.owesNotice)
    }

    /// A feed keeps its position while a notice is owed, so a restart or the next leader finds the gap again.
    @Test(arguments: 0...ExportWindow.maxNoticeRepeats)
    func aRejectedGapIsOwedUntilItArrivesOrIsADeadLetter(rejectedRepeats: Int) {
        var sink = Sink([change(1), change(2)], isFeed: true)
        sink.run(20, rejecting([change(1), gap(1, 1)]))
        for round in 0...rejectedRepeats {
            #expect(sink.window.owesNotice == (round < ExportWindow.maxNoticeRepeats))
            sink.add([change(3 + round)])
            sink.run(20, rejecting(round < rejectedRepeats ? [gap(1, 1)] : []))
        }
        let holder = rejectedRepeats < ExportWindow.maxNoticeRepeats ? sink.received : sink.dead
        #expect(holder.last == gap(1, 1) && !sink.window.owesNotice && sink.window.bytes == 0)
    }

    @Test func aFeedEndsInOrderAfterGivingUpBeforeAnAcceptedProbe() {
        var sink = Sink((1...3).map(change), batch: 1, isFeed: true)
        sink.run(4, rejecting([change(1), change(2)]))
        sink.window.giveUp("away")
        sink.settleLosses()
        sink.run(9, rejecting([]))
        #expect(sink.received == [change(3), gap(1, 1, "undelivered"), change(2), change(3)])
    }

    @Test func changesThatAreGivenUpLeaveOneGap() {
        var sink = Sink([], isFeed: true)
        for revision in 1...3 {
            sink.add([change(revision)])
            sink.run(1) { _ in .throttled("away", after: nil) }
            sink.window.giveUp("away")
            sink.settleLosses()
        }
        #expect(sink.window.bytes == 0 && sink.dead.count == 3)
        sink.run(9, rejecting([]))
        #expect(sink.received == [gap(1, 3, "undelivered")])
    }

    @Test func aNoticeHasTheEnvelopeOfItsChange() {
        func event(_ id: String, _ type: String, _ data: String) -> [UInt8] {
            var attributes = LineAttributes(time: 5)
            attributes.id = id
            attributes.type = type
            let out = TextBuffer()
            _ = Array(data.utf8).withUnsafeBytes { SinkFormat.cloudEvent(source: "s").add($0, attributes, to: out) }
            return out.copy
        }
        let notice = GapNotice(replacing: event("7.2", "moonraft.put", change(7)), .rejected)
        #expect(notice?.line == event("7.2.gap", "moonraft.gap", gap(7, 7)))
        let message = GapNotice(replacing: Array("<134>1 - \(change(7))".utf8), .rejected)
        #expect(message?.line == Array("<134>1 - \(gap(7, 7))".utf8))
    }
}
