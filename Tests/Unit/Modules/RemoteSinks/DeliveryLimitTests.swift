// Property: waits, batches, spools and requests have the sizes and forms of docs/plugins/other-systems.md. Method: the values on
// both sides of each limit.

import Foundation
import MoonraftCryptography
import MoonraftText
import MoonraftHTTPClient
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite final class DeliveryLimitTests {
    private let directory = NSTemporaryDirectory() + "moonraft-delivery-" + UUID().uuidString
    private let away = ExportOutcome.failed("away", after: nil)

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func add(_ line: String, to backlog: any Backlog) throws {
        try Array((line + "\n").utf8).withUnsafeBytes { try backlog.append($0, count: 1) }
    }

    @Test func batchesShrinkAfterTimeoutsAndGrowBackToTheirLimit() {
        var pace = ExportPacer(maxLines: 10, patience: 0)
        var sizes: [Int] = []
        for isReceived in [false, false, false, false, true, true, true, true] {
            _ = pace.next(
                after: isReceived ? .received(pace.lines) : .unanswered("slow"), of: pace.lines, now: 0, jitter: 0)
            sizes.append(pace.lines)
        }
        #expect(sizes == [5, 2, 1, 1, 2, 4, 8, 10])
        #expect(pace.next(after: .busy(3), of: 10, now: 0, jitter: 0) == .wait(3))
        #expect(pace.lines == 10 && pace.problem == nil)
    }

    @Test(arguments: [(0.0, 0.15), (1.0, 0.25)])
    func chanceMovesAWaitByAQuarter(_ jitter: Double, _ expected: Double) {
        var pace = ExportPacer(maxLines: 1, patience: 0)
        guard case .wait(let seconds) = pace.next(after: .failed("away", after: 0.01), of: 1, now: 0, jitter: jitter)
        else { return _ = Issue.record("no wait") }
        #expect(abs(seconds - expected) < 1e-9)
    }

    @Test func patienceStartsAgainAfterAnyAcceptanceAndAfterGivingUp() {
        for between: ExportOutcome in [.received(1), .mixed([.accepted, .rejected("no")], after: nil), away] {
            var pace = ExportPacer(maxLines: 1, patience: 60)
            _ = pace.next(after: away, of: 1, now: 0, jitter: 0.5)
            _ = pace.next(after: between, of: 1, now: 60, jitter: 0.5)
            #expect(pace.next(after: away, of: 1, now: 61, jitter: 0.5) == .wait(between == away ? 0.4 : 0.2))
        }
        var patient = ExportPacer(maxLines: 1, patience: 0)
        _ = patient.next(after: away, of: 1, now: 0, jitter: 0.5)
        #expect(patient.next(after: away, of: 1, now: 1e9, jitter: 0.5) == .wait(0.4))
    }

    @Test func aBatchMayHaveExactlyItsBytes() throws {
        for backlog in [MemoryBacklog(), try SpoolBacklog(directory: directory, maxBytes: 100)] as [any Backlog] {
            for line in ["aaaa", "bbbb", "cccc"] { try add(line, to: backlog) }
            #expect(try backlog.first(9, bytes: 10)?.count == 2)
            #expect(try backlog.first(9, bytes: 9)?.count == 1)
        }
    }

    @Test func memoryIsFullAt8MiB() throws {
        let backlog = MemoryBacklog()
        try add(String(repeating: "x", count: (8 << 20) - 2), to: backlog)
        #expect(!backlog.isFull)
        try add("", to: backlog)
        #expect(backlog.isFull)
    }

    @Test func aSpoolIsFullAboveHalfAndRejectsAboveAll() throws {
        let spool = try SpoolBacklog(directory: directory, maxBytes: 10)
        try add("1234", to: spool)
        #expect(!spool.isFull)
        try add("", to: spool)
        #expect(spool.isFull)
        try add("123", to: spool)
        #expect(throws: SinkError.self) { try add("", to: spool) }
        #expect(spool.clear() == 0 && spool.size == 10)
        let attributes = try FileManager.default.attributesOfItem(atPath: directory + "/1.lines")
        #expect(attributes[.posixPermissions] as? Int == 0o600)
    }

    @Test(arguments: [("9 2\n", "b c d"), ("8 2\n", "a b c d"), ("9 99\n", "c d"), ("9 -2\n", "a b c d")])
    func aPositionCountsOnlyForTheFileThatItNames(_ position: String, _ expected: String) throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        for (name, text) in [("9.lines", "a\nb\n"), ("10.lines", "c\nd\n"), ("position", position)] {
            try Data(text.utf8).write(to: URL(fileURLWithPath: "\(directory)/\(name)"))
        }
        let spool = try SpoolBacklog(directory: directory, maxBytes: 100)
        #expect(try SpoolBacklog.contents(of: directory).lines == expected.split(separator: " ").count)
        var lines: [String] = []
        for _ in 0..<5 {
            guard let batch = try spool.first(1, bytes: 100) else { break }
            batch.forEach { lines.append(String(decoding: $0, as: UTF8.self)) }
            _ = spool.drop(batch)
        }
        #expect(lines.joined(separator: " ") == expected)
    }

    @Test func linesAreReadAheadAndDroppedAcrossFiles() throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        let memory = MemoryBacklog()
        for (name, text) in [("1.lines", "a\nb\n"), ("2.lines", "c\nd\n")] {
            try Data(text.utf8).write(to: URL(fileURLWithPath: "\(directory)/\(name)"))
            try Array(text.utf8).withUnsafeBytes { try memory.append($0, count: 2) }
        }
        for backlog in [memory, try SpoolBacklog(directory: directory, maxBytes: 100)] as [any Backlog] {
            #expect(try backlog.first(1, bytes: 100, after: 4)?.bytes == Array("c\n".utf8))
            #expect(try backlog.first(1, bytes: 100, after: 8) == nil)
            #expect(backlog.drop(ExportBatch(bytes: Array("a\nb\nc\n".utf8), count: 3)))
            #expect(try backlog.first(9, bytes: 100)?.bytes == Array("d\n".utf8))
        }
    }

    @Test func onlyLinesThatACrashWouldLoseCanBeCleared() {
        for isVolatile in [true, false] {
            let delivery = SinkDelivery(name: "out", isVolatile: isVolatile)
            delivery.update { $0.accepted = 2 }
            let ticket = SinkTicket([delivery])
            #expect(!ticket.isSettled)
            delivery.onClear { [weak delivery] in delivery?.update { $0.settled = 2 } }
            delivery.clear()
            #expect(delivery.state.waiting == (isVolatile ? 0 : 2) && ticket.isSettled == isVolatile)
        }
    }

    @Test func everyStatusHasItsMeaning() throws {
        let url = try HTTPURL("http://h/a")
        var found: [String: [Int]] = [:]
        for status in 100..<600 {
            let outcome =
                (300..<400).contains(status)
                ? WebhookOutcome(redirect: status, to: "/b", from: url)
                : .final(ExportOutcome(status: status, explanation: "", retryAfter: nil, of: 3))
            switch outcome {
            case .final(.throttled): found["throttled", default: []].append(status)
            case .final(.unanswered): found["slow", default: []].append(status)
            case .final(.received(3)): found["received", default: []].append(status)
            case .final(.rejected), .final(.tooLarge): found["refused", default: []].append(status)
            case .redirect: found["followed", default: []].append(status)
            case .final(.failed(_, after: nil)): break
            default: found["other", default: []].append(status)
            }
        }
        let expected: [String: [Int]] = [
            "received": Array(200...299), "refused": [400, 413, 415, 422], "followed": [307, 308],
            "throttled": [429], "slow": [408, 504],
        ]
        #expect(found == expected)
    }

    @Test func aRequestHasTheHeadersOfItsTarget() throws {
        var target = WebhookTarget(url: try HTTPURL("http://h:443/in"))
        target.headers = [.init(name: "User-Agent", value: "mine"), .init(name: "X-Team", value: "a")]
        let request = try WebhookRequest(ExportBatch(bytes: Array("1\n".utf8), count: 1), target, seconds: 1)
        #expect(request.body == Array("[1]".utf8))
        #expect(
            request.headers == [
                "content-type": "application/cloudevents-batch+json", "user-agent": "mine", "x-team": "a",
            ])
    }

    @Test(arguments: [
        ("not-base64", ["not-base64"]), ("whsec_a2V5cw==", ["keys"]), ("a2V5cw==", ["a2V5cw==", "keys"]),
        ("a2V5cw", ["a2V5cw", "keys"]), ("a2V5\ncw==", ["a2V5\ncw==", "keys"]),
    ])
    func eachKeyThatASecretCanMeanSignsAndTheIdFollowsTheBody(secret: String, keys: [String]) throws {
        var target = WebhookTarget(url: try HTTPURL("http://h"))
        target.signingKey = Array(secret.utf8)
        let headers = try WebhookRequest(ExportBatch(bytes: Array("1\n".utf8), count: 1), target, seconds: 5).headers
        let id = "msg_" + Hex.encode(HashFunction.sha256.hash(Array("[1]".utf8)).bytes.prefix(16))
        #expect(headers["webhook-id"] == id)
        let signed = Array("\(id).5.[1]".utf8)
        let codes = keys.map { "v1," + Base64.encode(HMACKey(.sha256, Array($0.utf8)).code(signed).bytes) }
        #expect(headers["webhook-signature"] == codes.joined(separator: " "))
    }

    @Test func addressesHaveTheirStandardPorts() throws {
        #expect(try HTTPURL("http://h").port == 80 && HTTPURL("https://h").port == 443)
        #expect(
            try HTTPURL("https://h:443/x").origin == "https://h" && HTTPURL("https://h:80").origin == "https://h:80")
        #expect(try HTTPURL("http://[::1]").host == "::1" && HTTPURL("http://h:65535").port == 65_535)
        #expect(try HTTPURL("https://h:8/a").redirected(to: "/b?c") == HTTPURL("https://h:8/b?c"))
        #expect(throws: HTTPURL.Problem.self) { try HTTPURL("http://h/a").redirected(to: "//other/b") }
    }
}
