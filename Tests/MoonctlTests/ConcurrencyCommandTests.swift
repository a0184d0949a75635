// `lock` and `elect` wait with a lease of their own, and give it back however they end.

import MoonraftRPC
import Testing

@Suite struct ConcurrencyCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }

    init() throws {
        console = try Console()
        server.on("LeaseGrant", "ID: 7 TTL: 600")
        server.on("LeaseKeepAlive", .init(["ID: 7 TTL: 600"], then: nil))
        server.on("Lock", "header { revision: 12 } key: 'l/7'")
    }

    /// Renewals run beside the command, so they have no fixed place.
    private func calls() -> [String] { server.calls().filter { $0 != "LeaseKeepAlive ID: 7" } }

    @Test func aProgramLearnsTheKeyAndTheRevisionOfItsLock() throws {
        #expect(try console.run("lock l -- sh -c 'echo $ETCD_LOCK_KEY $ETCD_LOCK_REV'") == .printed("l/7 12"))
        #expect(calls() == ["LeaseGrant TTL: 10", "Lock name: 'l' lease: 7", "LeaseRevoke ID: 7"])
    }

    @Test(arguments: [
        ("sh -c 'exit 200'", 200, "exit status 200"), ("sh -c 'kill -9 $$'", 137, "signal: 9"),
        ("./absent", 1, #"exec: "./absent": no such file or directory"#),
    ])
    func theCommandEndsAsItsProgramDid(program: String, code: Int, reason: String) throws {
        #expect(try console.run("lock l --ttl 30 -- \(program)") == .failed(code, reason))
        #expect(calls() == ["LeaseGrant TTL: 30", "Lock name: 'l' lease: 7", "LeaseRevoke ID: 7"])
    }

    @Test func aWaitIsTakenUpAgainWithTheSameLease() throws {
        server.on("Lock", .rejection("gone", .unavailable), "key: 'l/7'")
        #expect(try console.run("lock l true") == .printed())
        #expect(
            calls() == [
                "LeaseGrant TTL: 10", "Lock name: 'l' lease: 7", "Lock name: 'l' lease: 7", "LeaseRevoke ID: 7",
            ])
    }

    @Test func whoIsRejectedLeavesTheQueue() throws {
        server.on("Lock", .rejection("etcdserver: no"))
        server.on("Campaign", .rejection("etcdserver: no"))
        #expect(try console.run("lock l echo held") == .failed(1, "etcdserver: no"))
        #expect(calls() == ["LeaseGrant TTL: 10", "Lock name: 'l' lease: 7", "LeaseRevoke ID: 7"])
        #expect(try console.run("elect e me") == .failed(1, "etcdserver: no"))
        #expect(calls() == ["LeaseGrant TTL: 60", "Campaign name: 'e' lease: 7 value: 'me'", "LeaseRevoke ID: 7"])
    }

    @Test func aKeyThatIsGoneAtOnceIsNoVictory() throws {
        server.on("Campaign", "leader { name: 'e' key: 'e/7' }")
        #expect(try console.run("lock l") == .failed(1, "lock lost on init"))
        #expect(calls().contains("Range key: 'l/7'"))
        #expect(try console.run("elect e me") == .failed(1, "the election was lost at once"))
        #expect(calls().contains("Range key: 'e/7'"))
    }

    @Test func aLostLeaseEndsTheWaitAndTheHold() throws {
        server.on("LeaseKeepAlive", "ID: 7")
        server.on("Range", "kvs { key: 'l/7' }")
        #expect(try console.run("lock l") == Outcome(out: "l/7\n\n", err: "Error: session expired\n", code: 1))
        server.on("Lock", .init(then: nil))
        let waiting = try console.run("lock l")
        #expect(waiting.code == 1 && waiting.err.hasSuffix("session expired\n"))
    }

    @Test func aListenerPrintsEachLeaderOnce() throws {
        let first = "kv { key: 'e/1' value: 'a' mod_revision: 4 }"
        server.on(
            "Observe", .init([first], then: RPCStatus(.unavailable, "gone")),
            .init(
                [first, "kv { key: 'e/2' value: 'b' mod_revision: 5 }"], then: RPCStatus(.notFound, "etcdserver: no")))
        try console.expect(
            "elect -l e", sends: ["Observe name: 'e'", "Observe name: 'e'"],
            Outcome(out: "e/1\na\ne/2\nb\n", err: "Error: etcdserver: no\n", code: 1))
    }
}
