// `lock` and `elect` wait with a lease of their own, and give it back however they end.

import MoonraftRPC
import Testing

@testable import MoonraftCommandFixture

@Suite struct ConcurrencyCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }

    init() throws {
        console = try Console()
        server.on("LeaseGrant", "ID: 7 TTL: 600")
        server.on("LeaseKeepAlive", .init(["ID: 7 TTL: 600"], then: nil))
        server.on("Watch", .init(["created: true"], then: nil))
        server.on("Txn", "succeeded: true header { revision: 12 } responses { response_range {} }")
    }

    /// Renewals and watches run beside the command, so they have no fixed place.
    private func calls() -> [String] {
        server.calls().filter { $0.hasPrefix("LeaseGrant") || $0.hasPrefix("LeaseRevoke") }
    }

    @Test func aProgramLearnsTheKeyAndTheRevisionOfItsLock() throws {
        #expect(try console.run("lock l -- sh -c 'echo $ETCD_LOCK_KEY $ETCD_LOCK_REV'") == .printed("l/7 12"))
        #expect(calls() == ["LeaseGrant TTL: 10", "LeaseRevoke ID: 7"])
    }

    @Test(arguments: [
        ("sh -c 'exit 200'", 200, "exit status 200"), ("sh -c 'kill -9 $$'", 137, "signal: 9"),
        ("./absent", 1, #"exec: "./absent": no such file or directory"#),
    ])
    func theCommandEndsAsItsProgramDid(program: String, code: Int, reason: String) throws {
        #expect(try console.run("lock l --ttl 30 -- \(program)") == .failed(code, reason))
        #expect(calls() == ["LeaseGrant TTL: 30", "LeaseRevoke ID: 7"])
    }

    @Test func aWaitIsTakenUpAgainWithTheSameLease() throws {
        server.on("Txn", .rejection("gone", .unavailable), "succeeded: true responses { response_range {} }")
        #expect(try console.run("lock l true") == .printed())
        #expect(calls() == ["LeaseGrant TTL: 10", "LeaseRevoke ID: 7"])
    }

    @Test func whoIsRejectedLeavesTheQueue() throws {
        server.on("Txn", .rejection("etcdserver: no"))
        #expect(try console.run("lock l echo held") == .failed(1, "etcdserver: no"))
        #expect(calls() == ["LeaseGrant TTL: 10", "LeaseRevoke ID: 7"])
        #expect(try console.run("elect e me") == .failed(1, "etcdserver: no"))
        #expect(calls() == ["LeaseGrant TTL: 60", "LeaseRevoke ID: 7"])
    }

    @Test func aKeyThatIsGoneAtOnceIsNoVictory() throws {
        #expect(try console.run("lock l") == .failed(1, "session expired"))
        #expect(try console.run("elect e me") == .failed(1, "session expired"))
    }
}
