import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftNode
import MoonraftStateMachine
import MoonraftWire
import NIOCore
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftRPC

@Suite struct WritePipelineTests {
    private let long = String(repeating: "x", count: 2000)
    private let large = String(repeating: "x", count: 500_000)
    private let putWithPrevious = Etcdserverpb_PutRequest.with {
        $0.key = Data("k".utf8)
        $0.prevKv = true
    }

    /// This member has neither space nor a leader, so every admitted write waits.
    @Test func anOversizedWriteIsRejectedBeforeItWaits() throws {
        let longest = Encoded.put("k", long)
        try withStillNode(options: {
            $0.maxRequestBytes = longest.count
            $0.quotaBytes = 1
        }) { still throws in
            #expect(still.isWaiting(try still.open(.put, longest)))
            #expect(try still.outcome(.put, Encoded.put("kk", long)) == .requestTooLarge)
            #expect(try still.outcome(.txn, Encoded.txn(putting: ["k"], long)) == .requestTooLarge)
            #expect(try still.outcome(.campaign, Encoded.campaign("e", lease: 1, long)) == .requestTooLarge)
        }
    }

    @Test func theSizeIsCheckedAfterTheArgumentsAndBeforeThePlugins() throws {
        let denier = "return { admit_validate = function() return false end }"
        try withNode(plugin: (["admit_validate"], denier), options: { $0.maxRequestBytes = 1000 }) { served in
            #expect(served.write("", long).message == "etcdserver: key is not provided")
            #expect(served.write("k", long) == .requestTooLarge)
        }
    }

    @Test func aTransactionThatOnlyReadsMayBeLongerThanAWrite() throws {
        try withNode(options: { $0.maxRequestBytes = 1000 }) { served in
            #expect(served.call(.txn, Encoded.txn(reading: long)) == .ok)
        }
    }

    @Test func writesWaitWhileTheQueuesOfTheReplicaAreFullAndAreAppliedOnce() throws {
        try withNode(node: {
            $0.mailboxCapacity = 8
            $0.replica.maxPendingProposals = 2
            $0.replica.maxPendingBytes = 10_000
        }) { served in
            let calls = try (0..<100).map { _ in try served.open(.put, Encoded.put("k", long)) }
            for call in calls { #expect(try call.end().status == .ok) }
            #expect(try served.read("k")?.version == 100)
            #expect(try served.onLoop { $0.context.quota.reservedBytes } == 0)
        }
    }

    @Test func theAlarmIsProposedAgainIfTheMailboxIsFull() throws {
        try withNode(options: { $0.quotaBytes = 1 }) { served throws in
            served.node.blockProposals()
            let call = try served.open(.put, Encoded.put("k", long))
            #expect(eventually { (try? served.onLoop { $0.context.quota.hasWaiters }) == true })
            served.node.unblockProposals()
            #expect(try call.end().status == .noSpace)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })
        }
    }

    @Test func aResponseThatGrowsDuringAWaitIsReservedAgain() throws {
        let rpc = RPCServerConfiguration()
        try withNode(rpc: rpc) { served throws in
            served.node.blockProposals()
            let call = try served.open(.put, putWithPrevious.encoded)
            #expect(eventually { (try? served.onLoop { $0.context.quota.reservedBytes > 0 }) == true })
            try served.overtakeBlockedWrites(putting: "k", large)
            #expect(eventually { rpc.memory.usage.responses >= large.utf8.count })
            served.node.unblockProposals()
            #expect(try call.end().status == .ok)
        }
    }

    @Test func aWriteThatIsAdmittedAgainDoesNotWaitForItsOwnMemory() throws {
        var rpc = RPCServerConfiguration()
        rpc.maxBufferedBytesPerConnection = large.utf8.count
        let copier = """
            return { admit_mutate = function()
                local hot = kv.get("hot")
                kv.put("seen/hot", hot and hot.value or "nothing")
            end }
            """
        try withNode(plugin: (["admit_mutate"], copier), manifest: #"writes = ["seen/"]"#, rpc: rpc) { served throws in
            #expect(served.write("k", large) == .ok)
            served.node.blockProposals()
            let call = try served.open(.put, putWithPrevious.encoded)
            #expect(eventually { rpc.memory.usage.responses >= large.utf8.count })
            try served.overtakeBlockedWrites(putting: "hot", "changed")
            served.node.unblockProposals()
            #expect(try call.end().status == .ok)
            #expect(try served.read("seen/hot")?.value == Data("changed".utf8))
        }
    }

    @Test func waitsEndOnlyWhenNothingIsAppliedForTheTimeoutOfRequests() throws {
        try withStillNode { still throws in
            func endsWaits(atSecond second: Int64, applied index: UInt64) throws -> Bool {
                still.node.status.appliedIndex.store(index, ordering: .relaxed)
                let now = NIODeadline.uptimeNanoseconds(0) + .seconds(second)
                return try still.onLoop { $0.context.progress.cutoff(now: now) > .distantPast }
            }
            #expect(try !endsWaits(atSecond: 100, applied: 1))
            #expect(try !endsWaits(atSecond: 200, applied: 2))
            #expect(try !endsWaits(atSecond: 206, applied: 2))
            #expect(try endsWaits(atSecond: 207, applied: 2))
        }
    }

    /// The estimate cannot know the value that the transaction itself writes.
    @Test(arguments: [true, false]) func anAppliedWriteIsNeverReportedAsRejected(isLimitedAtApply: Bool) throws {
        try withNode(
            options: { $0.maxResponseBytes = 1000 },
            node: { if isLimitedAtApply { $0.machine.maxResponseBytes = 1000 } },
            { served in
                let putAndGet = Encoded.txn(putting: ["k"], long) + Encoded.txn(reading: "k")
                let status = try #require(try InProcessCall(served, .txn, putAndGet).end())
                #expect(status.code == .resourceExhausted && status.reason == .interrupted)
                #expect(served.node.store.currentRevision == 2)
            })
    }
}

extension Node {
    /// Lets the mailbox of the replica appear full.
    fileprivate func blockProposals() {
        status.mailbox.queuedBytes.wrappingAdd(UInt64(options.replica.maxPendingBytes), ordering: .relaxed)
    }

    fileprivate func unblockProposals() {
        status.mailbox.queuedBytes.wrappingSubtract(UInt64(options.replica.maxPendingBytes), ordering: .relaxed)
    }
}

extension ServedNode {
    fileprivate func overtakeBlockedWrites(putting key: String, _ value: String) throws {
        let entry = Command.encode(kind: .put, body: Encoded.put(key, value))
        let isProposed = try onLoop { [node] _ in
            node.unblockProposals()
            defer { node.blockProposals() }
            return node.propose(entry, waiter: nil)
        }
        #expect(isProposed)
    }
}
