// What limits a read-only transaction with thousands of operations.

import Foundation
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftRPC

@Suite struct NestedReadTests {
    /// Nested transactions with 49 ranges each, so each counts as 50 operations. The keys are long, because the operations
    /// of a short message are not counted.
    private func txn(nesting count: Int) -> Etcdserverpb_TxnRequest {
        let range = Etcdserverpb_RequestOp.with {
            $0.requestRange.key = Data("k".utf8)
            $0.requestRange.rangeEnd = Data(String(repeating: "l", count: 200).utf8)
            $0.requestRange.keysOnly = true
        }
        let nested = Etcdserverpb_RequestOp.with { $0.requestTxn.success = Array(repeating: range, count: 49) }
        return .with { $0.success = Array(repeating: nested, count: count) }
    }

    @Test func aLargePlanWaitsForThePoolAndIsChargedBeforeItBegins() throws {
        try withNode { served in
            #expect(served.call(.txn, Encoded.txn(putting: (0..<20).map { "k\($0)" })) == .ok)
            let loop = try #require(served.server.rpc.loops.first)
            let pool = try served.onLoop { _ in loop.memory.pool }
            let heldByOthers = pool.limit / 3
            pool.add(MemoryUsage(reads: heldByOthers))
            #expect(served.call(.txn, txn(nesting: 10).encoded) == .ok)
            let large = try served.open(.txn, txn(nesting: 40).encoded)
            #expect(eventually { pool.starvation.withLock { $0.includes(.reads, at: .now()) } })

            // The loop resumes its waiters in its next task, so the read cannot end before the one after that.
            let charged = try served.onLoop { _ in
                loop.memory.add(-heldByOthers, as: .reads)
                return loop.eventLoop.submit { pool.usage.reads }
            }
            #expect(try charged.wait() > MemoryShare.largeReadBytes)
            #expect(try large.take(Etcdserverpb_TxnResponse.self).responses.count == 40)
            #expect(eventually { pool.usage.reads < MemoryShare.largeReadBytes })
        }
    }

    @Test func theErrorForTooManyOperationsNamesTheirLimit() throws {
        try withNode(options: { $0.maxTxnSteps = 512 }) { served in
            var txn = txn(nesting: 8)
            #expect(served.call(.txn, txn.encoded) == .ok)
            txn.compare = [.with { $0.key = Data("k".utf8) }]
            #expect(served.call(.txn, txn.encoded).message.contains("a transaction may have 400 operations"))
        }
    }
}
