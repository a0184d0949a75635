// Property: a record that has not reached its receiver is on disk and is reported, whatever happens to its sink.
// Method: a receiver that the test switches on and off. A second `OutboundSinks` on a copy of the files is a restart.

import Foundation
import MoonraftBase
import MoonraftLogging
import MoonraftThreads
import NIOPosix
import Synchronization
import MoonraftHTTPClient
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite(.timeLimit(.minutes(1))) final class SteeringTests {
    /// Accepts everything, or never responds.
    private final class Receiver: ExportTransport, Sendable {
        let isUp: Bool
        let lines = AsyncStream.makeStream(of: String.self)

        init(isUp: Bool) { self.isUp = isUp }

        func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void) {
            guard isUp else { return }
            done(.received(batch.count))
            batch.forEach { lines.continuation.yield(String(decoding: $0, as: UTF8.self)) }
        }

        func close() {}

        func next(_ count: Int) async -> [String] { await lines.stream.prefix(count).reduce([]) { $0 + [$1] } }
    }

    private final class Log: Sendable {
        let entries = Mutex([PluginLogEntry]())
        var messages: [String] { entries.withLock { $0.map(\.message) } }
    }

    private let root = NSTemporaryDirectory() + "moonraft-steering-" + UUID().uuidString
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let id = SinkID(plugin: "audit", name: "out")
    private let renamed = SinkID(plugin: "trail", name: "out")
    private let up = Receiver(isUp: true)
    private let down = Receiver(isUp: false)
    private let log = Log()
    private var sinks: OutboundSinks

    init() throws {
        try FileManager.default.createDirectory(atPath: root + "/sinks", withIntermediateDirectories: true)
        sinks = OutboundSinks(directory: root + "/sinks") { [log] entry in log.entries.withLock { $0.append(entry) } }
    }

    deinit { try? FileManager.default.removeItem(atPath: root) }

    @discardableResult
    private func open(
        _ id: SinkID, to receiver: Receiver, writing lines: [String] = [], isSpooled: Bool = true, maxBytes: Int = 1000
    ) throws -> RemoteSink {
        var options = SinkOptions(path: id.name)
        options.owner = id.plugin
        var delivery = DeliveryOptions()
        delivery.isSpooled = isSpooled
        delivery.maxSpool = maxBytes
        let sink = try sinks.open(
            SinkRoute(options: options, delivery: delivery, receiver: "", maxLines: 2, loop: loop) { receiver })
        for line in lines { try Array(line.utf8).withUnsafeBytes { try sink.write($0, now: 0) } }
        try sink.flush(now: 0)
        return sink
    }

    private func giveUp(_ lines: String...) throws {
        var batch = ExportBatch()
        for line in lines { batch.append(line: Array(line.utf8)) }
        try sinks.deadLetters(of: id).write(batch, reason: "HTTP 400")
    }

    private func crash() throws {
        try FileManager.default.copyItem(atPath: sinks.directory, toPath: root + "/restarted")
        sinks = OutboundSinks(directory: root + "/restarted") { _ in }
    }

    @Test(arguments: [
        #"{"a":1}"#, "{}", "[1]", "", "<134>1 text,", #"{"a":{"dead_letter":{"time":"t","reason":"r"}}}"#,
    ])
    func aDeadLetterGivesItsRecordBackByteForByte(record: String) {
        let letter = DeadLetter(record: Array(record.utf8), time: "now", reason: "a\n\"dead_letter\":{\"time\":")
        #expect(DeadLetter(line: letter.line) == letter && !letter.line.contains(0x0A))
        #expect(DeadLetter(line: letter.record) == DeadLetter(record: letter.record), "without a time and a reason")
    }

    @Test(arguments: [(#"{"a":1}"#, 2), (#"{"a":"#, 1)] as [(String, UInt64)])
    func aLastDeadLetterWithoutANewlineIsReplayedIfItIsWhole(last: String, count: UInt64) throws {
        try open(id, to: down)
        try giveUp("a")
        try "a\n\(last)".write(toFile: "\(sinks.directory)/\(id.deadLetterPath)", atomically: false, encoding: .utf8)
        #expect(try sinks.replay(to: id, from: nil) == count)
    }

    @Test func theNewestDeadLettersAreListed() throws {
        try giveUp("a", "b", "c")
        let letters = sinks.deadLetters(of: id)
        #expect(try letters.newest(2, maxBytes: 1000).flatMap(\.record) == Array("bc".utf8))
        #expect(try letters.newest(2, maxBytes: 1).map(\.reason) == ["HTTP 400"])
        let status = try sinks.status(of: id)
        #expect(sinks.ids == [id] && status.deadLetters == 3 && status.lastFailure?.reason == "HTTP 400")
    }

    @Test(arguments: [true, false])
    func aReplayContinuesAfterACrash(isSpooled: Bool) async throws {
        let sink = try open(id, to: down, isSpooled: isSpooled, maxBytes: 1)
        try giveUp("a", "b", "c")
        #expect(try sinks.replay(to: id, from: nil) == 3)
        sink.delivery?.clear()
        let status = try sinks.status(of: id)
        #expect(status.replaying == 3 && status.waiting == 0 && status.deadLetters == 0)
        try crash()
        try open(id, to: up, isSpooled: isSpooled)
        #expect(await up.next(3) == ["a", "b", "c"])
    }

    @Test func anInterruptedMoveLosesNothing() throws {
        try giveUp("a", "b")
        try open(id, to: down, writing: ["c"])
        try crash()
        func fail(_: ExportBatch) throws(SinkError) { throw SinkError("no space") }
        #expect(throws: SinkError.self) { try sinks.deadLetters(of: id).move(to: fail) }
        #expect(throws: SinkError.self) { try SpoolBacklog.move(from: sinks.spools(of: id)[1], to: fail) }
        let status = try sinks.status(of: id)
        #expect(status.deadLetters == 2 && status.waiting == 1)
    }

    @Test func aLetterThatArrivesDuringAReplayStays() throws {
        try giveUp("a")
        try sinks.deadLetters(of: id).move { _ in try? giveUp("b") }
        #expect(try sinks.deadLetters(of: id).newest(9, maxBytes: 1000).flatMap(\.record) == Array("b".utf8))
    }

    @Test func theOutboxOfARenamedSinkIsReportedOnceAndCanBeSent() async throws {
        let old = try open(id, to: down, writing: ["b", "c"])
        try giveUp("a")
        try open(renamed, to: up)
        #expect(throws: SinkError("audit/out is open, and sends its records itself")) {
            try sinks.replay(to: renamed, from: id)
        }
        let before = Instant.now
        old.close()
        sinks.tick(now: before + (OutboundSink.lingerTime - .milliseconds(1)))
        #expect(try !sinks.status(of: id).isOrphaned)
        sinks.tick(now: .now + OutboundSink.lingerTime)
        #expect(try sinks.orphans == [id] && sinks.status(of: id).waiting == 2)
        sinks.tick(now: .now + .seconds(60))
        #expect(log.messages == ["an outbox has records that no sink sends"])

        #expect(try sinks.replay(to: renamed, from: id) == 3)
        #expect(await up.next(3) == ["a", "b", "c"])
        sinks.tick(now: .now + .seconds(120))
        #expect(sinks.orphans.isEmpty && sinks.ids == [renamed])
    }

    @Test func anOutboxThatItsSinkCannotUseBecomesAnOrphan() throws {
        try open(id, to: down, writing: ["a"])
        try crash()
        try open(id, to: up, isSpooled: false)
        #expect(try sinks.findOrphans().map { try sinks.status(of: $0).waiting } == [1])
    }

    @Test func theLimitAndTheReceiverApplyAtAReload() async throws {
        try open(id, to: down, writing: ["a"], maxBytes: 2).close()
        try open(id, to: down, writing: ["b"], maxBytes: 4).close()
        #expect(throws: SinkError.self) { try open(id, to: down, writing: ["c"], maxBytes: 5) }
        try open(id, to: up, maxBytes: 1)
        #expect(await up.next(2) == ["a", "b"])
    }

    @Test func aMemberThatLeavesDeliversFirst() throws {
        try open(id, to: up, writing: (0..<100).map(String.init)).close()
        sinks.drain(isRemoved: true) { _ in sched_yield() == 0 }
        #expect(sinks.findOrphans().isEmpty && !log.messages.contains("undelivered records stay in the outbox"))
    }

    @Test func aMemberThatLeavesSaysWhatIsLeft() throws {
        try open(id, to: down, writing: ["a", "b"]).close()
        try giveUp("c")
        sinks.drain(isRemoved: true) { _ in false }
        #expect(
            log.messages.suffix(2) == ["undelivered records stay in the outbox", "dead letters stay on this member"])
        let fields = log.entries.withLock { $0 }.flatMap(\.fields)
        #expect(fields.contains { $0 == ("records", "2") })
        #expect(fields.contains { $0.value.hasSuffix("moonctl sink replay audit/out --from audit/out-copy") })
    }

    @Test func aDrainHasLimits() {
        #expect(SinkDrain.removal.continues(after: .seconds(119), silence: .seconds(11), areAllFailing: true))
        #expect(!SinkDrain.removal.continues(after: .seconds(120), silence: .zero, areAllFailing: false))
        #expect(!SinkDrain.removal.continues(after: .seconds(12), silence: .seconds(12), areAllFailing: false))
        #expect(SinkDrain.restart.continues(after: .milliseconds(999), silence: .zero, areAllFailing: false))
        #expect(!SinkDrain.restart.continues(after: .seconds(1), silence: .zero, areAllFailing: false))
        #expect(!SinkDrain.restart.continues(after: .zero, silence: .zero, areAllFailing: true))
    }

    @Test func aTokenInThePathIsHiddenWithoutItsPath() throws {
        let text = ReceiverText(WebhookTarget(url: try HTTPURL("http://host/in/12345678/json")))
        #expect(text.clean(Array("unknown token 12345678".utf8)) == "unknown token ***")
    }

    @Test func aTestRecordIsNotQueued() throws {
        try open(id, to: down)
        #expect(try !sinks.test(id, member: "m1", timeout: .milliseconds(1)).isAccepted)
        #expect(try sinks.status(of: id).waiting == 0)
        try open(id, to: up)
        #expect(try sinks.test(id, member: "m1", timeout: .seconds(30)).isAccepted)
    }

    @Test func theAgeIsThatOfTheOldestLineAndTheLastErrorStays() {
        let delivery = SinkDelivery(name: "out", isVolatile: false)
        delivery.update(at: 10) { $0.accepted = 2 }
        delivery.update(at: 20) { $0.accepted = 3 }
        delivery.update(at: 30) { $0.problem = "HTTP 503" }
        delivery.update { $0.problem = nil }
        for since in [10.0, 20, nil] {
            delivery.update { $0.settled += 1 }
            #expect(delivery.waitingSince == since)
        }
        #expect(delivery.lastFailure?.time == 30)
    }

    @Test func theAgeNeedsBoundedMemory() {
        var age = BacklogAge()
        for line in 0...BacklogAge.maxMarks { age.noteArrival(ofLine: UInt64(line), at: Double(line)) }
        #expect(age.marks.count <= BacklogAge.maxMarks && age.oldest == 0)
    }

    @Test(arguments: [#"{"time":"1970-01-01T00:01:00Z"}"#, "<134>1 1970-01-01T00:01:00.000000Z host text"])
    func theAgeSurvivesARestart(record: String) throws {
        try open(id, to: down, writing: [record])
        try crash()
        try open(id, to: down)
        #expect(try sinks.status(of: id).waitingSince == 60)
    }

    @Test(arguments: ["", "a", "a/", "/a", "../a", "a/..", "a/b/c", "a/..\0", "a/../\u{301}"])
    func aNameCannotLeaveTheSinkDirectory(name: String) { #expect(SinkID(name) == nil) }
}
