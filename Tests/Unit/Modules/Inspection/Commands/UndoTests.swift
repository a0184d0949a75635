// What `moonctl undo` reads and writes. The server answers for the old state first, and then for the present one.

import MoonraftBase
import Testing

@testable import MoonraftCommandFixture

@Suite struct UndoTests {
    private let console: Console
    private var server: ScriptedServer { console.server }
    private let limited = ScriptedServer.Response.rejection("too many writes", .resourceExhausted)
    private let twoKeys = "kvs { key: 'a' value: 'old' mod_revision: 2 } kvs { key: 'b' value: 'old' mod_revision: 3 }"
    private let header = "header { revision: 20 }"

    init() throws {
        console = try Console()
        server.on("Range", "\(twoKeys)", "\(header)")
        server.on("Txn", "succeeded: true")
    }

    private func undo(_ flags: String = "", variables: String = "") throws -> Outcome {
        try console.run("undo '' --to r5 --yes \(flags)", variables: variables)
    }

    private func transactions() -> [String] { server.calls().filter { $0.hasPrefix("Txn") } }

    // MARK: Leases

    @Test(arguments: ["", "--without-leases"])
    func aHeldLockIsNotTakenAndAReleasedOneDoesNotReturn(flag: String) throws {
        server.on("Range", "kvs { key: 'released' lease: 1 }", "\(header) kvs { key: 'held' lease: 2 }")
        server.on("LeaseTimeToLive", "TTL: 60")
        let outcome = try undo(flag)
        #expect(outcome.out.contains("! held stays") && outcome.out.contains("! released stays"))
        #expect(transactions().isEmpty)
    }

    @Test func aKeyWhoseLeaseIsGoneDoesNotDisplaceItsNewHolder() throws {
        server.on(
            "Range", "kvs { key: 'leader' value: 'ann' lease: 1 }",
            "\(header) kvs { key: 'leader' value: 'bob' lease: 2 }")
        server.on("LeaseTimeToLive", "TTL: -1")
        #expect(try undo("--without-leases").out.hasPrefix("! leader stays as it is, because its lease is alive"))
        #expect(transactions().isEmpty)
    }

    // MARK: Times

    @Test(arguments: [19, 20]) func aLeaderWhoseClockIsStillAheadDoesNotWidenTheUndo(futureRevision: Int) throws {
        server.on("History", "\(header) point { revision: 5 }", "\(header) point { revision: \(futureRevision) }")
        let outcome = try console.run("undo '' --to 1m --yes")
        let isAhead = futureRevision < 20
        #expect(outcome.err.contains("from r5 to r20") == isAhead && transactions().isEmpty == isAhead)
    }

    // MARK: Pace

    @Test func aLimitOnTheRateAndALostResponseOnlyDelayTheUndo() throws {
        server.on("Range", "\(twoKeys)", "\(header)", "\(twoKeys)")
        server.on("Txn", limited, .rejection("etcdserver: leader changed", .unavailable), limited, "succeeded: true")
        let outcome = try undo()
        #expect(outcome.code == 0 && outcome.err.contains("Slowing down"))
        let sent = transactions()
        #expect(sent.count == 4 && Set(sent).count == 1)
    }

    @Test func aQuotaWithTheSameStatusEndsAsARejection() throws {
        server.on("Txn", limited)
        let outcome = try undo(variables: "ETCDCTL_COMMAND_TIMEOUT=5s")
        #expect(outcome.code == 1 && outcome.out.contains("! b was rejected"))
    }

    @Test func keysThatAPolicyRejectsDoNotUseUpTheWaitForTheOthers() throws {
        let denied = ScriptedServer.Response.rejection("frozen")
        server.on("Range", "\((1...6).map { "kvs { key: '\($0)' } " }.joined())", "\(header)", "kvs { key: '6' }")
        server.on("Txn", limited, denied, denied, denied, denied, denied, limited, "succeeded: true")
        #expect(try undo("--rate 1", variables: "ETCDCTL_COMMAND_TIMEOUT=4s").out.hasSuffix("Undid 1 of 6 keys\n"))
    }

    @Test func theOperatorCanLimitTheRate() throws {
        let time = try ContinuousClock().measure { _ = try undo("--rate 1") }
        #expect(transactions().count == 2 && time >= .seconds(1))
        #expect(try undo("--rate 0").code == 128)
    }

    // MARK: The result

    @Test(arguments: [21, 22]) func aKeyThatDiffersAfterwardsCountsOnlyIfSomebodyHasWrittenItAgain(revision: Int) throws
    {
        let found = "kvs { key: 'a' value: 'old' } kvs { key: 'b' value: 'other' mod_revision: \(revision) }"
        server.on("Range", "\(twoKeys)", "\(header)", "\(found)")
        server.on("Txn", "header { revision: 21 } succeeded: true")
        #expect(try undo().code == (revision > 21 ? 0 : 1))
    }

    // MARK: Continuing

    @Test func aContinuedUndoSendsOnlyWhatIsLeft() throws {
        server.on(
            "Range", "\(twoKeys)", "\(header) kvs { key: 'a' value: 'old' mod_revision: 11 }", "\(header)", "\(twoKeys)"
        )
        #expect(try undo("--previewed-at 10").out.hasSuffix("Undid 2 of 2 keys\n"))
        #expect(transactions().map { $0.contains("key: 'a'") } == [false])
    }

    @Test func itContinuesAfterACompactionAndKeepsWhatOthersHaveWrittenSince() throws {
        server.on(
            "Range", "\(twoKeys)", "\(header) kvs { key: 'a' value: 'theirs' mod_revision: 11 }",
            .rejection("etcdserver: mvcc: required revision has been compacted", .outOfRange), "\(twoKeys)")
        let outcome = try undo("--previewed-at 10")
        #expect(outcome.code == 0 && outcome.out.contains("! a stays as it is, because it has changed"))
        #expect(transactions().map { $0.contains("key: 'a'") } == [false])
    }

    @Test func onlyTheValuesOfMatchingKeysAreRead() throws {
        server.on("Range", "kvs { key: 'a' } kvs { key: 'b1' } kvs { key: 'b2' } kvs { key: 'c' }", "\(header)")
        _ = try undo("--match 'b*'")
        let readsOfValues = server.calls().filter { $0.hasPrefix("Range") && !$0.contains("keys_only") }
        #expect(readsOfValues == [#"Range key: 'b1' range_end: 'b2\000' revision: 5"#])
    }
}
