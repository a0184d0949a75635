// Property: each line is delivered or becomes a dead letter, once and in order, and the statistics of the sink say so.
// Method: a carrier whose outcomes the test decides.

import Foundation
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite(.timeLimit(.minutes(2))) final class ExporterTests {
    /// Unchecked: only the event loop of the exporter uses `done`.
    private final class Receiver: ExportTransport, @unchecked Sendable {
        let batches = AsyncStream.makeStream(of: String.self)
        let log = Mutex([String]())
        var done: ((ExportOutcome) -> Void)?

        func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void) {
            self.done = done
            batches.continuation.yield(String(decoding: batch.bytes, as: UTF8.self))
        }

        func close() {}
    }

    private let directory = NSTemporaryDirectory() + "moonraft-courier-" + UUID().uuidString
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let receiver = Receiver()
    private let exporter: Exporter
    private let sink: RemoteSink
    private var state: SinkDelivery.State { exporter.delivery.state }
    private var log: [String] { receiver.log.withLock { $0 } }

    init() {
        exporter = Exporter(
            backlog: MemoryBacklog(), delivery: SinkDelivery(name: "out", isVolatile: true),
            deadLetters: DeadLetters(directory: directory, path: "dead.jsonl"), on: loop
        ) { [receiver] level, message, fields in
            let line = ([level.rawValue, message] + fields.map { "\($0.name)=\($0.value)" }).joined(separator: "|")
            receiver.log.withLock { $0.append(line) }
        }
        sink = RemoteSink(exporter)
        exporter.start({ [receiver] in receiver }, most: 4, patience: 0)
    }

    deinit {
        exporter.stop()
        try? FileManager.default.removeItem(atPath: directory)
    }

    private func write(_ lines: [String]) throws {
        for line in lines { try Array(line.utf8).withUnsafeBytes { try sink.write($0, now: 0) } }
        try sink.flush(now: 0)
    }

    private func nextBatch() async -> String? { await receiver.batches.stream.first { _ in true } }

    /// Returns when the exporter has dealt with the outcome.
    private func respond(_ outcome: ExportOutcome) async throws {
        try await loop.submit { [receiver] in receiver.done?(outcome) }.get()
        try await loop.submit {}.get()
    }

    @Test func whatTheReceiverDidNotTakeComesAgain() async throws {
        try write(["a", "b", "c", "d", "e"])
        let ticket = SinkTicket([exporter.delivery])
        #expect(await nextBatch() == "a\nb\nc\nd\n")
        #expect(state.accepted == 5 && state.waiting == 5 && state.waitingBytes == 10)
        try await respond(.received(1))
        #expect(await nextBatch() == "b\nc\nd\ne\n")
        #expect(state.settled == 1 && state.waitingBytes == 8 && !ticket.isSettled)
        try write(["f"])
        try await respond(.received(4))
        #expect(await nextBatch() == "f\n")
        #expect(ticket.isSettled)
        try await respond(.received(1))
        var expected = SinkDelivery.State()
        expected.capacityBytes = MemoryBacklog().maxBytes
        expected.accepted = 6
        expected.settled = 6
        expected.requests = 3
        #expect(state == expected && log.isEmpty)
    }

    @Test func deadLettersAtTheirLimitAreKeptAndTakeNoMoreUntilAReplay() throws {
        let letters = DeadLetters(directory: directory, path: "full.jsonl", maxBytes: 100)
        let batch = ExportBatch(bytes: Array("a\n".utf8))
        for _ in 1...2 { try letters.write(batch, reason: "") }
        #expect(throws: SinkError.self) { try letters.write(batch, reason: "") }
        #expect(try letters.count() == 2)
        try letters.move { _ in }
        try letters.write(batch, reason: "")
    }

    @Test func deadLettersThatCannotBeCountedInTimeAreEstimated() throws {
        let letters = DeadLetters(directory: directory, path: "many.jsonl")
        // A megabyte of long lines, and as many bytes of shorter ones.
        for (count, length) in [(110, 10_000), (220, 5_000)] {
            var batch = ExportBatch()
            for _ in 0..<count { batch.append(line: [UInt8](repeating: 0x78, count: length)) }
            try letters.write(batch, reason: "")
        }
        #expect(try letters.count(within: .seconds(600)) == 330)
        #expect(try (215...225).contains(letters.count(within: .zero)))
    }

    @Test func onlyTheRejectedLineBecomesADeadLetter() async throws {
        try write(["a", "b"])
        let steps: [(String, ExportOutcome)] = [
            ("a\nb\n", .rejected("HTTP 400")), ("a\n", .rejected("HTTP 400")), ("b\n", .received(1)),
            ("a\n", .rejected("HTTP 400")),
        ]
        for (batch, outcome) in steps {
            #expect(await nextBatch() == batch)
            try await respond(outcome)
        }
        var expected = SinkDelivery.State()
        expected.capacityBytes = MemoryBacklog().maxBytes
        expected.accepted = 2
        expected.settled = 2
        expected.deadLetters = 1
        expected.requests = 4
        #expect(state == expected)
        let letters = try DeadLetters(directory: directory, path: "dead.jsonl").newest(9, maxBytes: .max)
        #expect(letters.map(\.record) == [Array("a".utf8)] && letters.map(\.reason) == ["HTTP 400"])
        #expect(
            log == [
                "error|sink gave up lines, which are in the file of dead letters|reason=HTTP 400|lines=1|"
                    + "file=dead.jsonl|lines_left_out=0"
            ])
    }

    @Test func aRejectedChangeHoldsItsFeedUntilTheReceiverKnowsOfTheGap() async throws {
        try write([#"{"revision":7,"type":"put"}"#, "b"])
        let ticket = SinkTicket([exporter.delivery])
        _ = await nextBatch()
        try await respond(.mixed([.rejected("no"), .accepted], after: nil))
        #expect(await nextBatch() == #"{"from":7,"reason":"rejected","revision":7,"to":7,"type":"gap"}"# + "\n")
        #expect(state.deadLetters == 1 && !ticket.isSettled)
        try await respond(.received(1))
        #expect(ticket.isSettled)
    }

    @Test func aLineWaitsIfItCannotBecomeADeadLetter() async throws {
        try Data().write(to: URL(fileURLWithPath: directory))
        try write(["a", "b"])
        #expect(await nextBatch() == "a\nb\n")
        try await respond(.mixed([.accepted, .rejected("HTTP 400")], after: nil))
        #expect(state.waiting == 1 && state.deadLetters == 0 && state.problem != nil)
    }

    @Test(arguments: [true, false])
    func aLaterLineIsNotGivenUpAtItsFirstFailure(isCleared: Bool) async throws {
        exporter.start({ [receiver] in receiver }, most: 4, patience: 0.05)
        try await loop.submit {}.get()
        try write(["a"])
        #expect(await nextBatch() == "a\n")
        try await respond(.failed("away", after: isCleared ? 600 : nil))
        if isCleared {
            exporter.delivery.clear()
        } else {
            #expect(await nextBatch() == "a\n")
            try await respond(.failed("away", after: nil))
        }
        try await Task.sleep(for: .milliseconds(100))
        try write(["b"])
        #expect(await nextBatch() == "b\n")
        try await respond(.failed("away", after: 600))
        #expect(state.waiting == 1 && state.deadLetters == (isCleared ? 0 : 1))
    }

    @Test func anOutageIsLoggedWhenItBeginsAndWhenItEnds() async throws {
        try write(["a"])
        for outcome: ExportOutcome in [.busy(0.001), .failed("away", after: nil), .failed("gone", after: nil)] {
            #expect(await nextBatch() == "a\n")
            try await respond(outcome)
        }
        #expect(await nextBatch() == "a\n")
        #expect(state.problem == "gone" && state.failures == 2 && state.requests == 4)
        try await respond(.received(1))
        #expect(state.problem == nil && state.waiting == 0)
        #expect(
            log == ["warn|sink cannot deliver; it tries again until it can|reason=away", "info|sink delivers again"])
    }

    @Test func theResponseAboutClearedLinesCountsForNothing() async throws {
        try write(["a", "b"])
        #expect(await nextBatch() == "a\nb\n")
        exporter.delivery.clear()
        #expect(state.waiting == 0 && state.waitingBytes == 0)
        try await respond(.failed("away", after: 600))
        #expect(state.problem == nil && state.failures == 0)
        try write(["c"])
        #expect(await nextBatch() == "c\n")
    }

    @Test func theWriterIsNotifiedOnceWhenAFullSinkHasRoomAgain() async throws {
        exporter.delivery.onCapacity { [receiver] in receiver.log.withLock { $0.append("room") } }
        try write(Array(repeating: "x", count: 4_999))
        #expect(!state.isFull)
        try write(["x", "x"])
        for isFull in [true, false, false] {
            _ = await nextBatch()
            try await respond(.received(1))
            #expect(state.isFull == isFull && log == (isFull ? [] : ["room"]))
        }
    }

    @Test func linesThatFindNoRoomAreNotCounted() throws {
        try write(["a"])
        let large = [UInt8](repeating: 0x0A, count: 64 << 20)
        #expect(throws: SinkError.self) { try large.withUnsafeBytes { try exporter.accept($0, count: 1) } }
        #expect(state.accepted == 1 && state.waitingBytes == 2)
    }
}
