// The log line about a write for which the log took long.

import Foundation
import MoonraftBase
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftReplica

@Suite struct SlowWriteTests {
    private func describe(_ kind: Command.Kind, _ body: [UInt8], arrivedAt: Instant = Instant(nanoseconds: 100))
        -> SlowRequest
    {
        let entry = body.withUnsafeBytes { Command.encode(kind: kind, body: $0, caller: nil) }
        let proposal = FinishedProposal(
            entry: entry, since: Instant(nanoseconds: 130), until: Instant(nanoseconds: 200), lackedLeader: true)
        return SlowRequest(proposal, nil, arrivedAt: arrivedAt)
    }

    @Test func theTimeIsDividedBetweenTheQueueAndTheLog() {
        let put = describe(.put, Encoded.put("k"))
        #expect(put.steps.queue == .nanoseconds(30) && put.steps.log == .nanoseconds(70) && put.steps.lackedLeader)
        #expect(put.key == Array("k".utf8) && put.requestBytes == Encoded.put("k").count)
        // The two times come from different threads.
        #expect(describe(.put, Encoded.put("k"), arrivedAt: Instant(nanoseconds: 140)).steps.queue == .zero)
    }

    @Test func aDeleteIsNamedByItsRange() {
        let delete = describe(.deleteRange, Encoded.range("a", to: "b"))
        #expect(delete.key == Array("a".utf8) && delete.rangeEnd == Array("b".utf8))
    }

    @Test func aTransactionIsNamedByItsFirstKeyAndCountsAllItsParts() {
        var txn = Etcdserverpb_TxnRequest()
        txn.failure = ["deleted", "other"].map { key in .with { $0.requestDeleteRange.key = Data(key.utf8) } }
        #expect(describe(.txn, txn.encoded).key == Array("deleted".utf8))
        txn.success = [.with { $0.requestPut.key = Data("put".utf8) }]
        #expect(describe(.txn, txn.encoded).key == Array("put".utf8))
        txn.compare = ["compared", "b", "c", "d"].map { key in .with { $0.key = Data(key.utf8) } }
        let described = describe(.txn, txn.encoded)
        #expect(described.key == Array("compared".utf8) && described.operations == 7)
    }
}
