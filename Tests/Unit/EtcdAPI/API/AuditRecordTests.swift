// What audit records say about requests, and that no call goes without one.

import Foundation
import MoonraftBase
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct AuditRecordTests {
    private let validator = """
        admit_validate = function(req)
          if req.key == "bad" then return false, "not this", "resource_exhausted" end
          if req.key == "guarded" then req:require{ key = "pass", exists = true, text = "no pass" } end
        end,
        """

    @Test func bothStagesReportHowTheRequestWent() throws {
        let fields = "r.stage, r.key, r.allowed, r.code, r.message, r.result_revision or 0"
        try withNode(plugin: auditingPlugin(fields, hooks: ["admit_validate"], validator, stage: nil)) { served in
            for key in ["good", "bad", "guarded"] { _ = served.write(key) }
            served.call(.put, Encoded.put("leased", lease: 9))
            let lines = served.lines("audit", count: 8)
            let expected = [
                "decided good true 0 nil 0", "completed good true 0 nil 2",
                "decided bad false 8 plugin test: not this 0", "completed bad false 8 plugin test: not this 0",
                "decided guarded true 0 nil 0", "completed guarded false 9 plugin test: no pass",
                "decided leased true 0 nil 0", "completed leased true 5 etcdserver: requested lease not found",
            ]
            #expect(lines.count == expected.count)
            for (line, start) in zip(lines, expected) { #expect(line.hasPrefix(start)) }
        }
    }

    @Test func aRecordHasThePlaceOfItsWriteAndTimesInTheirUnits() throws {
        let fields = "r.term, r.index, r.hooks_us, r.raft_us, r.total_us, r.time"
        let busy = "authz = function() for i = 1, 20000 do end end,"
        try withNode(plugin: auditingPlugin(fields, hooks: ["authz"], busy)) { served in
            let before = Date().timeIntervalSince1970
            let start = ContinuousClock.now
            #expect(served.write("k") == .ok)
            let untilResponse = start.duration(to: .now)
            let line = try #require(served.lines("audit", count: 1).first)
            let untilRecord = start.duration(to: .now)
            let after = Date().timeIntervalSince1970
            let numbers = line.split(separator: " ").compactMap { Double($0) }
            try #require(numbers.count == 6)
            #expect(numbers[0] == Double(served.header(0).raftTerm) && numbers[1] > numbers[0])
            #expect(eventually { numbers[1] <= Double(served.node.status.commitIndex.load(ordering: .relaxed)) })
            #expect(numbers[2] >= 5 && numbers[3] >= 5 && numbers[4] == numbers[2] + numbers[3])
            #expect(.microseconds(numbers[2]) <= untilResponse && .microseconds(numbers[4]) <= untilRecord)
            #expect(numbers[5] > before - 1 && numbers[5] < after + 1)
        }
    }

    @Test func aRejectionShowsTheIDOfItsRecordsButKeepsTheTextsOfEtcd() throws {
        try withNode(plugin: auditingPlugin("r.id", hooks: ["admit_validate"], validator)) { served in
            let ends = try [Encoded.put("bad"), Encoded.put("guarded"), Encoded.put("k", lease: 9), []].map {
                try served.open(.put, $0).end()
            }
            let ids = served.lines("audit", count: 4)
            try #require(ids.count == 4)
            let expected = [
                RPCStatus(.resourceExhausted, "plugin test: not this [id \(ids[0])]"),
                RPCStatus(.failedPrecondition, "plugin test: no pass [id \(ids[1])]"),
                RPCStatus(.notFound, "etcdserver: requested lease not found"),
                RPCStatus(.invalidArgument, "etcdserver: key is not provided"),
            ]
            #expect(ends.map(\.status) == expected)
            #expect(ends.map { $0.trailers.first { $0.name == "moonraft-request-id" }?.value } == ids)
        }
    }

    @Test func requestsAreNumberedInBase36() throws {
        try withNode(plugin: auditingPlugin("r.id")) { served in
            let ids = try served.onLoop { loop in
                (0..<1300).compactMap { _ in loop.path.gate.map { $0.outbox.requestID($0.outbox.nextRequestNumber()) } }
            }
            let start = try served.engine().startID
            #expect(ids == (1...1300).map { "\(start)-0.\(String($0, radix: 36))" })
        }
    }

    @Test func aWriteIsRejectedIfItsDecisionCannotBeRecordedAndAMissingResultIsCounted() throws {
        try withNode(plugin: auditingPlugin("r.key, r.code")) { served throws in
            for _ in 0..<2 { #expect(served.write("unwritable decided").code == .failedPrecondition) }
            #expect(served.write("unwritable completed") == .ok)
            #expect(served.write("last") == .ok)
            #expect(served.lines("audit", count: 3) == ["unwritable decided 9", "unwritable decided 9", "last 0"])
            #expect(served.node.store.currentRevision == 3)
            expect(
                try served.metrics(),
                toHave: [
                    "moonraft_plugin_audit_refusals_total": 2, "moonraft_plugin_audit_gaps_total": 1,
                    "moonraft_plugin_audit_dropped_total": 0,
                ])
        }
    }

    @Test func optionalRecordsArriveInOrderWhateverTheirSize() throws {
        try withNode(plugin: auditingPlugin("r.stage, r.key, r.value_size", stage: nil)) { served in
            try served.rebind("allow_relax = true\n[plugin.failure]\naudit = \"open\"")
            let sizes = [1, 300_000, 2]
            for size in sizes { #expect(served.write("k", String(repeating: "x", count: size)) == .ok) }
            let expected = sizes.flatMap { ["decided k \($0)", "completed k \($0)"] }
            #expect(served.lines("audit", count: 8) == ["decided nil nil", "completed nil nil"] + expected)
            #expect(served.write("unwritable decided") == .ok)
        }
    }

    @Test(arguments: [true, false])
    func eachMessageOfAStreamHasOneRecord(isAllowed: Bool) throws {
        let gate = "authz = function() return \(isAllowed) end,"
        let plugin = auditingPlugin("r.rpc, r.code, r.allowed", hooks: ["authz"], gate)
        try withNode(plugin: plugin) { served throws in
            let calls: [(MoonraftAPI.Method, [UInt8], String)] = [
                (.rangeStream, Encoded.range("k"), "range"), (.snapshot, [], "snapshot"),
                (.watch, Encoded.watch("k"), "watch"), (.leaseKeepAlive, Encoded.id(1), "lease_keep_alive"),
                (.unlock, Encoded.name("q/1"), "delete_range"),
                (.leader, Encoded.name("q"), "range"),
            ]
            for (number, (method, message, name)) in calls.enumerated() {
                let stream = try served.open(method, message)
                if [.watch, .leaseKeepAlive].contains(method) {
                    _ = stream.receive(timeout: .seconds(30))
                } else if try stream.end().status == .permissionDenied {
                    #expect(!isAllowed)
                }
                let lines = served.lines("audit", count: number + 1).dropFirst(number)
                #expect(Array(lines) == ["\(name) \(isAllowed ? 0 : 7) \(isAllowed)"], "\(method)")
                stream.cancel()
            }
        }
    }

    @Test func aStreamThatIsCancelledWhileItsDecisionIsRecordedGetsItsResultRecordedToo() throws {
        let plugin = auditingPlugin("r.stage", stage: nil)
        try withNode(plugin: plugin) { served throws in
            let calls: [(MoonraftAPI.Method, [UInt8])] = [
                (.rangeStream, Encoded.range("k")), (.snapshot, []), (.watch, Encoded.watch("k")),
                (.leaseKeepAlive, Encoded.id(1)),
            ]
            for (number, (method, message)) in calls.enumerated() {
                _ = try InProcessCall(served, method, message, isCancelled: true)
                let lines = served.lines("audit", count: 2 * number + 2).dropFirst(2 * number)
                try #require(Array(lines) == ["decided", "completed"], "\(method)")
            }
        }
    }

    @Test func locksAndElectionsAreRecordedAsTheRequestsOfWhichTheyConsist() throws {
        try withNode(plugin: auditingPlugin("r.rpc, r.code, r.result_revision or 0")) { served in
            #expect(served.call(.lock, Encoded.campaign("q", lease: 0)) == .ok)
            #expect(served.call(.lock, Encoded.campaign("r", lease: 9)).code == .unknown)
            let observer = try served.open(.observe, Encoded.name("q"))
            _ = try observer.take(V3electionpb_LeaderResponse.self)
            let lines = served.lines("audit", count: 5)
            #expect(lines.map { $0.dropLast(2) } == ["lease_grant 0", "txn 0", "txn 2", "watch 0", "range 0"])
            #expect(lines.dropFirst().first == "txn 0 2")
        }
    }

    @Test func aLoginIsRecordedWithItsNameAndARejectionWithItsUser() throws {
        try withUsers(plugin: auditingPlugin("r.rpc, r.name, r.user, r.code")) { served, root, guest in
            served.call(.authenticate, Encoded.names("guest", "wrong"))
            served.call(.userDelete, Encoded.name("root"), metadata: guest)
            served.call(.authStatus, metadata: root)
            let expected = [
                "authenticate guest nil 0", "authenticate guest nil 3", "user_delete root guest 7",
            ]
            #expect(eventually { served.lines("audit").last?.hasPrefix("auth_status") == true })
            #expect(Array(served.lines("audit").suffix(4).dropLast()) == expected)
            #expect(served.lines("audit").last == "auth_status nil root 0")
        }
    }

    @Test func aBindingForDecisionsOnlyGetsFailedLoginsAndEarlyRejections() throws {
        try withUsers(plugin: auditingPlugin("r.rpc, r.allowed", stage: nil)) { served, _, guest in
            try served.rebind("match.stages = [\"decided\"]")
            served.call(.authenticate, Encoded.names("guest", "wrong"))
            #expect(served.write("closed", as: guest) == .permissionDenied)
            #expect(eventually { served.lines("audit").suffix(2) == ["authenticate false", "put false"] })
        }
    }

    @Test func everyUserMayAskWhetherAuthenticationIsOnWhileItsRecordIsWritten() throws {
        try withUsers(plugin: auditingPlugin("r.rpc")) { served, _, guest in
            #expect(served.call(.authStatus, metadata: guest) == .ok)
        }
    }
}
