// The decisions of an overloaded member that need no node.

import Foundation
import Logging
import MoonraftMetrics
import MoonraftStateMachine
import MoonraftWire
import NIOConcurrencyHelpers
import NIOCore
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftRPC

@Suite struct WindowControllerTests {
    private var window = WindowController(maxBytes: 8 << 20)
    private var now = NIODeadline.uptimeNanoseconds(0)

    private mutating func apply(entries: Int, milliseconds: Int64, isFull: Bool = true) {
        let proposedAt = now
        now = now + .milliseconds(milliseconds)
        for _ in 0..<entries { window.applied(cost: 1 << 20, proposedAt: proposedAt, now: now, isFull: isFull) }
    }

    @Test(arguments: [2, 200] as [Int64]) mutating func itGrowsWhileLatencyStaysAsItIs(milliseconds: Int64) {
        apply(entries: 100, milliseconds: milliseconds)
        #expect(window.bytes == 8 << 20)
    }

    @Test mutating func itHalvesOnceForAllEntriesThatWereLateTogether() {
        apply(entries: 100, milliseconds: 2)
        apply(entries: 8, milliseconds: 50)
        #expect(window.bytes == 4 << 20)
        for _ in 0..<10 { apply(entries: 1, milliseconds: 50) }
        #expect(window.bytes == WindowController.minBytes)
    }

    @Test mutating func itShrinksWhileNothingWaitsForIt() {
        apply(entries: 100, milliseconds: 2)
        apply(entries: 200, milliseconds: 2, isFull: false)
        #expect(window.bytes == WindowController.minBytes)
    }
}

/// Each event loop has a `Client` of its own for a user, so every call of `flow` stands for another loop.
@Suite struct SharedWindowTests {
    private let window = SharedWindow(maxBytes: 0) { false }
    private let now = NIODeadline.uptimeNanoseconds(0)

    private func flow(_ name: String, weight: Double = 1) -> Flow {
        let client = Client(name: name)
        client.weight = weight
        return Flow(client: client, requestClass: .normal)
    }

    @Test func aUserOnSeveralLoopsHasOneReservedAmount() {
        #expect(window.acquire(1 << 20, for: flow("large"), now: now) != nil)
        #expect(window.acquire(SharedWindow.reservedBytes, for: flow("noisy"), now: now) != nil)
        #expect(window.acquire(1, for: flow("noisy"), now: now) == nil)
        #expect(window.acquire(1, for: flow("steady"), now: now) != nil)
    }

    @Test func weightsHoldBetweenClientsOnDifferentLoops() throws {
        let granted = NIOLockedValueBox<[(name: String, slot: SharedWindow.Slot?)]>([])
        for _ in 0..<100 {
            for (name, weight) in [("light", 1.0), ("heavy", 8.0)] {
                window.wait(for: 1 << 20, in: flow(name, weight: weight), now: now) { slot in
                    granted.withLockedValue { $0.append((name, slot)) }
                }
            }
        }
        for _ in 1..<90 {
            window.release(try #require(granted.withLockedValue { $0.last?.slot }), wasApplied: false, now: now)
        }
        #expect(granted.withLockedValue { $0.count { $0.name == "heavy" } } == 80)
    }

    /// Passes an entry through the window between these milliseconds. False if it would have to wait.
    private func apply(_ cost: Int, of name: String, during span: Range<Int64>) -> Bool {
        guard let slot = window.acquire(cost, for: flow(name), now: now + .milliseconds(span.lowerBound)) else {
            return false
        }
        window.release(slot, wasApplied: true, now: now + .milliseconds(span.upperBound))
        return true
    }

    @Test func largeEntriesPauseForASecondAfterAnotherFlowWasVeryLate() {
        #expect(apply(100, of: "steady", during: 0..<2))
        #expect(apply(100, of: "steady", during: 10..<100))
        // The large entry need not be late itself.
        #expect(apply(1 << 20, of: "large", during: 500..<510))
        #expect(!apply(1 << 20, of: "large", during: 549..<560))
        #expect(apply(100, of: "steady", during: 549..<551))
        #expect(apply(1 << 20, of: "large", during: 551..<560))
        #expect(apply(1 << 20, of: "large", during: 1100..<1110))
        #expect(apply(1 << 20, of: "large", during: 1110..<1120))
    }

    @Test(arguments: [("steady", 20), ("large", 100)] as [(String, Int64)])
    func largeEntriesDoNotPauseUnlessAnotherFlowWasVeryLate(name: String, end: Int64) {
        #expect(apply(100, of: "steady", during: 0..<2))
        #expect(apply(100, of: name, during: 10..<end))
        #expect(apply(1 << 20, of: "large", during: 100..<200))
        #expect(apply(1 << 20, of: "large", during: 200..<300))
    }
}

@Suite struct RequestClassifierTests {
    private let classifier = RequestClassifier(prefixWeights: ["/a/": 2, "/a/b/": 4, "/low/": 0.5])

    private func name(_ method: MoonraftAPI.Method, _ message: [UInt8] = []) -> String {
        message.withUnsafeBytes { classifier.requestClass(method, $0).name }
    }

    @Test func theLongestPrefixCountsAndATransactionHasItsLowestClass() {
        #expect(["/a/x", "/a/b/x", "/b"].map { name(.put, Encoded.put($0)) } == ["/a/", "/a/b/", "normal"])
        #expect(name(.txn, Encoded.txn(putting: ["/a/b/x", "/low/x"], "v")) == "/low/")
        #expect(name(.txn, Encoded.txn(putting: ["/a/b/x", "/b"], "v")) == "normal")
    }

    @Test func releasingALockIsCriticalButDeletingARangeIsNot() {
        var delete = Etcdserverpb_DeleteRangeRequest.with { $0.key = Data("/lock/1".utf8) }
        func txn() -> [UInt8] {
            Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestDeleteRange = delete }] }.encoded
        }
        #expect([name(.deleteRange, delete.encoded), name(.txn, txn())] == ["critical", "critical"])
        delete.rangeEnd = Data("/lock/2".utf8)
        #expect([name(.deleteRange, delete.encoded), name(.txn, txn())] == ["normal", "normal"])
    }

    @Test func leasesHealthAndAdministrationAreCritical() {
        #expect(
            Set(
                [.leaseKeepAlive, .leaseRevoke, .unlock, .status, .alarm, .healthCheck, .memberRemove].map { name($0) })
                == ["critical"])
    }

    @Test func aMalformedRequestIsNormal() { #expect(name(.txn, [0x12, 0x7F]) == "normal") }
}

@Test func clientsBeyondTheLimitOfSeriesAreCountedTogether() {
    let report = ThrottlingReport(Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
    for number in 0..<ThrottlingReport.maxSeries + 50 {
        report.note(
            Throttling(flow: Flow(client: Client(name: "user:\(number)"), requestClass: .normal), resource: .memory))
    }
    var out = Exposition()
    report.writeMetrics(to: &out)
    let lines = String(decoding: out.bytes, as: UTF8.self).split(separator: "\n").filter {
        $0.hasPrefix("moonraft_client_rejections")
    }
    #expect(lines.count == ThrottlingReport.maxSeries + 1)
    #expect(lines.contains { $0.contains("other") && $0.hasSuffix(" 50") })
}

@Test func aWriteWhoseClientGivesUpWhileItWaitsForTheWindowIsNotProposed() throws {
    try withNode { served in
        let granted = try served.onLoop { loop in
            loop.context.proposals.acquire(600_000, for: .withoutClient(Method.put.id, on: loop.context.loop))
        }
        let slot = try #require(granted)
        let call = try InProcessCall(served, .put, Encoded.put("abandoned", String(repeating: "v", count: 600_000)))
        #expect(eventually { (try? served.onLoop { $0.context.quota.reservedBytes > 0 }) == true })
        try call.cancel()
        #expect(served.write("small") == .ok)
        try served.onLoop { $0.context.proposals.release(slot) }
        #expect(served.write("later") == .ok)
        #expect(try served.read("abandoned") == nil)
    }
}
