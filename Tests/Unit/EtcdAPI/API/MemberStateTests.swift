// What a member serves while it has no leader, is a learner, takes data in, or is overloaded.

import Foundation
import MoonraftBase
import MoonraftNode
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct MemberStateTests {
    private let needsLeader = [("hasleader", "true")]
    private let noLeader = RPCStatus(.unavailable, "etcdserver: no leader")

    /// The methods that do not end with `rejection`. Their message is broken, so that none of them waits.
    private func methods(of still: StillNode, notRejectedWith rejection: RPCStatus) throws -> Set<MoonraftAPI.Method> {
        let all = MoonraftAPI.Method.builtIn.filter { $0 != .snapshot }
        return Set(try all.filter { try still.outcome($0, [0xFF]) != rejection })
    }

    @Test func onlySerializableReadsAreServedWithoutAskingTheLeader() throws {
        try withStillNode { still throws in
            let serializable = Encoded.range("k") { $0.serializable = true }
            #expect(try still.outcome(.range, serializable) == .ok)
            #expect(try still.outcome(.rangeStream, serializable) == .ok)
            #expect(try still.outcome(.txn, Encoded.txn(reading: "k", serializable: true)) == .ok)
            let reads: [(MoonraftAPI.Method, [UInt8])] = [
                (.range, Encoded.range("k")), (.rangeStream, Encoded.range("k")), (.txn, Encoded.txn(reading: "k")),
                (.authStatus, []), (.authenticate, []), (.userList, []), (.roleList, []), (.userGet, []),
                (.roleGet, []), (.leader, Encoded.name("e")), (.pluginList, []), (.pluginGetPiece, []),
            ]
            for (method, message) in reads { #expect(still.isWaiting(try still.open(method, message)), "\(method)") }
        }
    }

    @Test func aCallThatRequiresALeaderIsRejectedWithoutOne() throws {
        try withStillNode { still in
            let range = Encoded.range("k") { $0.serializable = true }
            #expect(try still.outcome(.range, range, as: needsLeader) == noLeader)
            #expect(try still.outcome(.lock, Encoded.campaign("l", lease: 1), as: needsLeader) == noLeader)
            #expect(try still.outcome(.range, range, as: [("hasleader", "false")]) == .ok)
            let watch = try still.open(.watch, Encoded.watch("k"), as: needsLeader).end()
            #expect(watch.status == noLeader && watch.messages.isEmpty)
            still.lead()
            #expect(try still.outcome(.range, range, as: needsLeader) == .ok)
        }
    }

    @Test func onlyStreamsThatRequireALeaderEndWhenItIsLost() throws {
        try withStillNode { still in
            still.lead()
            let bound = try still.open(.watch, Encoded.watch("k"), as: needsLeader)
            let free = try still.open(.watch, Encoded.watch("k"))
            let lock = try still.open(.lock, Encoded.campaign("l", lease: 1), as: needsLeader)
            for stream in [bound, free] { #expect(try stream.take(Etcdserverpb_WatchResponse.self).created) }
            #expect(still.isWaiting(lock))
            still.lead(false)
            #expect(try bound.end().status == noLeader)
            #expect(still.isWaiting(free) && still.isWaiting(lock))
            #expect(try still.statistics().watchers == 1)
        }
    }

    @Test func aStreamThatWaitsForALeaderIsServedWhenOneAppearsAndEndsWhenItGoes() throws {
        try withStillNode { still in
            let node = still.node
            let call = try InProcessCall(still, .watch, Encoded.watch("k"), as: needsLeader) {
                node.status.leader.store(1, ordering: .releasing)
            }
            #expect(try call.take(Etcdserverpb_WatchResponse.self).created)
            still.lead(false)
            #expect(call.end() == noLeader)
        }
    }

    @Test func aLearnerServesOnlyStatusAndSerializableRanges() throws {
        try withStillNode { still in
            still.node.status.isLearner.store(true, ordering: .relaxed)
            let rejection = RPCStatus(.failedPrecondition, "etcdserver: rpc not supported for learner")
            let served = try methods(of: still, notRejectedWith: rejection)
            #expect(
                served == [.status, .range, .pluginStatus, .pluginReload])
            #expect(still.isWaiting(try still.open(.snapshot)))
            #expect(try still.outcome(.range, Encoded.range("k")) == rejection)
            #expect(try still.outcome(.range, Encoded.range("k") { $0.serializable = true }) == .ok)
        }
    }

    @Test func nobodySeesDataOrUsersWhileTheyMoveIn() throws {
        try withStillNode { still throws in
            still.lead()
            still.node.status.set(.importing)
            let rejection = RPCStatus(ApplyError.importing)
            let expected: Set<MoonraftAPI.Method> = [
                .hashKV, .authenticate, .authStatus, .healthCheck, .healthWatch, .status, .alarm, .defragment,
                .moveLeader, .downgrade, .memberAdd, .memberRemove, .memberUpdate, .memberPromote, .memberList,
                .pluginPutPiece, .pluginPutSet, .pluginActivate, .pluginList, .pluginGetPiece, .pluginStatus,
                .pluginReload,
            ]
            #expect(try methods(of: still, notRejectedWith: rejection) == expected)
            #expect(try still.outcome(.snapshot) == rejection)
        }
    }

    @Test func writesWaitWhileTooManyEntriesWaitToBeApplied() throws {
        try withStillNode(options: { $0.maxApplyLag = 10 }) { still throws in
            still.node.status.appliedIndex.store(100, ordering: .relaxed)
            still.node.status.commitIndex.store(111, ordering: .relaxed)
            #expect(still.isWaiting(try still.open(.put, Encoded.put("k"))))
            #expect(still.node.status.mailbox.queuedBytes.load(ordering: .relaxed) == 0, "nothing is proposed")
            still.node.status.commitIndex.store(110, ordering: .relaxed)
            #expect(eventually { still.node.status.mailbox.queuedBytes.load(ordering: .relaxed) > 0 })
        }
    }

    @Test func theQuotaCountsWhatIsInUseAndWhatIsNotSavedYet() throws {
        try withStillNode(options: { $0.quotaBytes = 1000 }) { still throws in
            let status = still.node.status
            status.backend.fileBytes.store(5000, ordering: .relaxed)
            status.backendBytesInUse.store(600, ordering: .relaxed)
            status.pendingBytes.add(300, ordering: .relaxed)
            defer { status.pendingBytes.subtract(300, ordering: .relaxed) }
            func verdict(_ bytes: Int64) throws -> StorageQuota.Verdict {
                try still.onLoop { loop in
                    var cost = RequestCost()
                    cost.quotaBytes = bytes
                    return loop.context.quota.verdict(on: cost, of: nil)
                }
            }
            #expect(try [100, 101].map(verdict) == [.fits, .full])
            try still.onLoop { $0.context.quota.reserve(40) }
            #expect(try [60, 61].map(verdict) == [.fits, .contended])
            status.replicated.alarms.store(NodeStatus.noSpaceBit, ordering: .relaxed)
            #expect(try [0, 1].map(verdict) == [.fits, .full])
        }
    }

    @Test func aMemberThatIsNotUpToDateNeitherRejectsForSpaceNorRaisesTheAlarm() throws {
        try withStillNode(options: { $0.quotaBytes = 1 }) { still throws in
            let put = Encoded.put("k")
            #expect(still.isWaiting(try still.open(.put, put)))
            #expect(still.node.status.mailbox.queuedBytes.load(ordering: .relaxed) == 0, "nothing is proposed")
        }
    }

    @Test func aWriteThatFindsNoSpaceAtApplyRaisesTheAlarm() throws {
        try withNode(quotaAtApply: 1, options: { $0.quotaBytes = 1 << 20 }) { served in
            #expect(served.write("k", String(repeating: "x", count: 600_000)).code == .resourceExhausted)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })
        }
    }

    @Test func aFullMemberRejectsWhatAddsDataAndServesTheRest() throws {
        try withNode(options: { $0.quotaBytes = 1 }) { served in
            let text = "etcdserver: mvcc: database space exceeded"
            #expect(try served.outcome(.leaseGrant) == RPCStatus(.resourceExhausted, text))
            #expect(eventually { served.node.status.hasNoSpaceAlarm })
            let alarms: Etcdserverpb_AlarmResponse = try served.ask(.alarm)
            #expect(
                alarms.alarms == [
                    .with {
                        $0.memberID = served.node.memberID.rawValue
                        $0.alarm = .nospace
                    }
                ])
            #expect(served.write("k") == RPCStatus(.resourceExhausted, text))
            // As in etcd, locks keep the text of an error but not its code.
            for lease in [Int64(0), 1] {
                #expect(try served.outcome(.lock, Encoded.campaign("l", lease: lease)) == RPCStatus(.unknown, text))
            }
            #expect(try served.onLoop { $0.context.quota.reservedBytes } == 0)
            #expect(served.delete("k") == .ok)
            #expect(served.call(.unlock, Encoded.name("l/1")) == .ok)
            #expect(served.call(.txn, Encoded.txn(reading: "k")) == .ok)
        }
    }

    @Test func streamsAreNotifiedWhenTheServerStops() throws {
        try withStillNode { still throws in
            let calls: [(MoonraftAPI.Method, [UInt8])] = [
                (.watch, Encoded.watch("k")), (.leaseKeepAlive, Encoded.id(1)), (.observe, Encoded.name("e")),
                (.lock, Encoded.campaign("l", lease: 1)), (.healthWatch, []),
            ]
            for (method, message) in calls {
                let call = try InProcessCall(still, method, message)
                try call.drain()
                #expect(call.end() == RPCStatus(.unavailable, "etcdserver: server stopped"), "\(method)")
                guard method == .healthWatch else { continue }
                #expect(try call.take(Grpc_Health_V1_HealthCheckResponse.self).status == .serving)
                #expect(try call.take(Grpc_Health_V1_HealthCheckResponse.self).status == .notServing)
            }
        }
    }

    @Test func onlyTheWholeServerHasAHealth() throws {
        try withStillNode { still in
            let whole: Grpc_Health_V1_HealthCheckResponse = try still.ask(.healthCheck)
            #expect(whole.status == .serving)
            #expect(try still.outcome(.healthCheck, Encoded.name("kv")) == RPCStatus(.notFound, "unknown service"))
            let watch = try still.open(.healthWatch, Encoded.name("kv"))
            #expect(try watch.take(Grpc_Health_V1_HealthCheckResponse.self).status == .serviceUnknown)
        }
    }

    @Test func aMemberHasNotCaughtUpWithoutALeader() throws {
        try withStillNode { #expect(!$0.server.waitUntilCaughtUp(seconds: 0)) }
        try withNode { #expect($0.server.waitUntilCaughtUp(seconds: 30)) }
    }
}
