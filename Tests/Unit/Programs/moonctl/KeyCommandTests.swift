// Commands about keys and leases send what their flags say, and print and end as etcdctl does.

import MoonraftBase
import Testing

@testable import MoonraftCommandFixture

@Suite struct KeyCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }

    init() throws { console = try Console() }

    // MARK: Keys

    @Test func eachFlagOfGetHasItsField() throws {
        try console.expect(
            "get a b --limit 1 --rev 2 --min-mod-rev 3 --max-mod-rev 4 --min-create-rev 5 --max-create-rev 6 "
                + "--consistency s --keys-only --order descend --sort-by version",
            sends: [
                "Range key: 'a' range_end: 'b' limit: 1 revision: 2 sort_order: DESCEND sort_target: VERSION "
                    + "serializable: true keys_only: true min_mod_revision: 3 max_mod_revision: 4 "
                    + "min_create_revision: 5 max_create_revision: 6"
            ], .printed())
    }

    @Test func valuesAloneAndBytesInHexadecimal() throws {
        server.on("Range", "kvs { key: 'a' value: 'x' } kvs { key: 'b' value: '\\n' }")
        try console.expect("get a --print-value-only", sends: ["Range key: 'a'"], .printed("x", "\n"))
        try console.expect("get a --hex", sends: ["Range key: 'a'"], .printed(#"\x61"#, #"\x78"#, #"\x62"#, #"\x0a"#))
        try console.expect("get a --hex --print-value-only", sends: ["Range key: 'a'"], .printed(#"\x78"#, #"\x0a"#))
    }

    @Test func aCountNeedsAFormatThatShowsIt() throws {
        server.on("Range", "count: 4")
        let call = "Range key: 'a' count_only: true"
        try console.expect(
            "get a --count-only -o json", sends: [call], .printed(#"{"kvs":[],"more":false,"count":4}"#))
        #expect(try console.run("get a --count-only -w fields").out.hasSuffix("\"Count\" : 4\n"))
    }

    @Test func theChunksOfAStreamAreOneResponse() throws {
        let chunks = [
            "range_response { header { revision: 7 } kvs { key: 'a' } more: true count: 3 }",
            "range_response { kvs { key: 'b' } }",
        ]
        server.on("RangeStream", .init(chunks), .init(chunks, then: RPCStatus(.outOfRange, "etcdserver: compacted")))
        try console.expect(
            "get a --stream -w json", sends: ["RangeStream key: 'a'"],
            .printed(#"{"header":{"revision":7},"kvs":[{"key":"YQ=="},{"key":"Yg=="}],"more":true,"count":3}"#))
        try console.expect("get a --stream", sends: ["RangeStream key: 'a'"], .failed(1, "etcdserver: compacted"))
    }

    @Test func aValueComesFromTheArgumentsOrFromAllOfTheInput() throws {
        try console.expect("put a", input: "1\n2\n", sends: [#"Put key: 'a' value: '1\n2\n'"#], .printed("OK"))
        try console.expect(
            "put a '' --ignore-lease", input: "1", sends: ["Put key: 'a' ignore_lease: true"], .printed("OK"))
        try console.expect(
            "put a --ignore-value --lease 1f", input: "1", sends: ["Put key: 'a' lease: 31 ignore_value: true"],
            .printed("OK"))
        try console.expect(
            "put a", sends: [], .failed(128, "put command needs 1 argument and input from stdin or 2 arguments"))
    }

    @Test func previousPairsArePrintedAfterTheResult() throws {
        server.on("Put", "prev_kv { key: 'a' value: 'old' }")
        server.on("DeleteRange", "deleted: 1 prev_kvs { key: 'a' value: 'new' }")
        try console.expect(
            "put a new --prev-kv", sends: ["Put key: 'a' value: 'new' prev_kv: true"], .printed("OK", "a", "old"))
        try console.expect(
            "del a --prefix --prev-kv", sends: ["DeleteRange key: 'a' range_end: 'b' prev_kv: true"],
            .printed("1", "a", "new"))
    }

    @Test func aCompactionIsPhysicalOnlyOnRequest() throws {
        try console.expect("compaction 010", sends: ["Compact revision: 10"], .printed("compacted revision 10"))
        try console.expect(
            "compaction 5 --physical -o json", sends: ["Compact revision: 5 physical: true"],
            .printed(#"{"message":"compacted revision 5"}"#))
        try console.expect(
            "compaction 5 -o yaml", sends: ["Compact revision: 5"], .printed("---", #"message: "compacted revision 5""#)
        )
    }

    @Test func aTransactionHasThreeListsAndAsksOnlyWhenInteractive() throws {
        server.on("Txn", "responses { response_delete_range { deleted: 2 } }")
        let input = "ver(\"a\") < \"10\"\n \t\nput a 1\n\n  del b\r\n\n"
        let call =
            "Txn compare { result: LESS key: 'a' version: 10 } success { request_put { key: 'a' value: '1' } } "
            + "failure { request_delete_range { key: 'b' } }"
        let questions = "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n"
        try console.expect("txn", input: input, sends: [call], .printed("FAILURE", "", "2"))
        try console.expect("txn -i", input: input, sends: [call], .printed(questions + "FAILURE", "", "2"))
        #expect(try console.run("txn -i -o json", input: input).err == questions)
    }

    @Test func anIncompleteTransactionIsNotSent() throws {
        let hint = "The empty line after the failure requests is missing. Each of the three lists ends with one."
        try console.expect("txn", input: "\nput a 1\n\n", sends: [], .failed(3, "EOF\n\(hint)"))
    }

    // MARK: Watches

    private let canceled = "Error: watch is canceled by the server\n"

    @Test func aWatchEndsWithTheReasonOfTheServer() throws {
        let reasons = [
            ("canceled: true compact_revision: 4", "etcdserver: mvcc: required revision has been compacted"),
            ("canceled: true", "etcdserver: mvcc: required revision is a future revision"),
            ("canceled: true created: true cancel_reason: 'no'", "no"),
            ("canceled: true cancel_reason: 'no'", "rpc error: code = FailedPrecondition desc = no"),
        ]
        for (response, reason) in reasons {
            server.on("Watch", "\(response)")
            try console.expect(
                "watch a --prefix --rev 3 --prev-kv",
                sends: [
                    "Watch create_request { key: 'a' range_end: 'b' start_revision: 3 prev_kv: true }"
                ],
                Outcome(err: "watch was canceled (\(reason))\n" + canceled, code: 5))
        }
    }

    @Test func aWatchGoesOnAfterTheLastRevisionThatItKnows() throws {
        let created = "header { revision: 5 } created: true"
        let event = "header { revision: 20 } events { type: DELETE kv { key: 'a' mod_revision: 8 } }"
        server.on(
            "Watch", .init([created], then: RPCStatus(.unavailable, "gone")),
            .init(["header { revision: 20 } created: true", "", event], then: RPCStatus(.internal, "reset")),
            "header { revision: 30 }", .rejection("etcdserver: permission denied", .permissionDenied))
        server.on("Range", "header { revision: 30 }")
        #expect(
            try console.run("watch a --progress-notify")
                == Outcome(
                    out: "DELETE\na\n\nprogress notify: 30\n",
                    err: "watch was canceled (etcdserver: permission denied)\n" + canceled, code: 5))
        #expect(
            server.calls().filter { $0.hasPrefix("Watch") }
                == ["", "start_revision: 5 ", "start_revision: 8 ", "start_revision: 30 "].map {
                    "Watch create_request { key: 'a' \($0)progress_notify: true }"
                })
    }

    @Test func aWatchNeverResumesBeforeTheRevisionThatWasAskedFor() throws {
        server.on(
            "Watch", .init(["created: true"], then: RPCStatus(.unavailable, "gone")), .rejection("etcdserver: no"))
        server.on("Range", "header { revision: 9 }")
        try console.run("watch a --rev 6")
        #expect(server.calls().count { $0 == "Watch create_request { key: 'a' start_revision: 6 }" } == 2)
    }

    @Test func aProgramGetsEachEventAndItsFailureEndsTheWatch() throws {
        server.on(
            "Watch", .init(["header { revision: 9 } events { kv { key: 'k' value: 'v' mod_revision: 8 } }"], then: nil))
        let outcome = try console.run(
            "watch -- sh -c 'env | grep ^ETCD_WATCH | sort; exit 3'",
            variables: "ETCD_WATCH_KEY=old ETCDCTL_WATCH_KEY=a MOONCTL_WATCH_RANGE_END=z")
        #expect(server.calls() == ["Watch create_request { key: 'a' range_end: 'z' }"])
        #expect(
            outcome.out == """
                PUT
                k
                v
                ETCD_WATCH_EVENT_TYPE="PUT"
                ETCD_WATCH_KEY="k"
                ETCD_WATCH_REVISION=9
                ETCD_WATCH_VALUE="v"

                """)
        #expect(outcome.err.hasSuffix("] error (exit status 3)\n") && outcome.code == 1)
    }

    @Test func theKeyOfAWatchComesFromOnePlace() throws {
        try console.expect(
            "watch a", variables: "ETCDCTL_WATCH_KEY=b", sends: [],
            .failed(128, "bad number of arguments (found conflicting environment key)"))
        try console.expect(
            "watch a", variables: "ETCDCTL_WATCH_RANGE_END=b", sends: [],
            .failed(128, #"ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END="b""#))
    }

    // MARK: Leases

    @Test func timesAreDecimalAndLeasesHexadecimal() throws {
        server.on("LeaseGrant", "ID: 31 TTL: 10")
        server.on("LeaseTimeToLive", "ID: 16 TTL: 3 grantedTTL: 10 keys: ['a', 'b']")
        try console.expect(
            "lease grant 010", sends: ["LeaseGrant TTL: 10"], .printed("lease 000000000000001f granted with TTL(10s)"))
        try console.expect("lease revoke 10", sends: ["LeaseRevoke ID: 16"], .printed("lease 0000000000000010 revoked"))
        try console.expect(
            "lease timetolive 10 --keys", sends: ["LeaseTimeToLive ID: 16 keys: true"],
            .printed("lease 0000000000000010 granted with TTL(10s), remaining(3s), attached keys([a b])"))
    }

    @Test func eachLeaseCommandFailsWithItsOwnCode() throws {
        for (line, method, outcome) in [
            ("grant 1", "LeaseGrant", Outcome.failed(1, "failed to grant lease (etcdserver: no)")),
            ("revoke 1", "LeaseRevoke", .failed(1, "failed to revoke lease (etcdserver: no)")),
            ("timetolive 1", "LeaseTimeToLive", .failed(2, "etcdserver: no")),
            ("list", "LeaseLeases", .failed(2, "etcdserver: no")),
            ("keep-alive 1", "LeaseKeepAlive", .failed(2, "etcdserver: no")),
        ] {
            server.on(method, .rejection("etcdserver: no"))
            #expect(try console.run("lease " + line) == outcome)
        }
    }

    @Test func aSingleRenewalFailsIfTheLeaseIsGone() throws {
        server.on("LeaseKeepAlive", "ID: 16 TTL: 1", "ID: 16")
        let calls = ["LeaseKeepAlive ID: 16"]
        try console.expect(
            "lease keep-alive --once 10", sends: calls, .printed("lease 0000000000000010 keepalived with TTL(1)"))
        try console.expect(
            "lease keep-alive --once 10", sends: calls, .failed(2, "etcdserver: requested lease not found"))
    }

    @Test func renewalsOutlastABrokenStreamAndEndWithTheLease() throws {
        server.on("LeaseKeepAlive", .rejection("gone", .unavailable), "ID: 16")
        let call = "LeaseKeepAlive ID: 16"
        try console.expect(
            "lease keep-alive 10", sends: [call, call], .printed("lease 0000000000000010 expired or revoked."))
        try console.expect("lease keep-alive 10 -w json", sends: [call], .printed())
    }
}
