// Wrong arguments end a command with etcdctl's exit code, before anything is sent.

import Moonraft
import MoonraftWire
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftCommandKit
@testable import moonctl

@Suite struct ArgumentRuleTests {
    @Test(arguments: [
        "get", "get a --keys-only --count-only -w fields", "get a --count-only", "get a --print-value-only -w json",
        "get a b --from-key", "put", "put a b --ignore-value", "del", "del a b c", "compaction", "compaction 1 2",
        "txn a",
        "lease grant", "lease grant 1 2", "lease grant 0x1", "lease revoke", "lease revoke 1 2", "lease revoke x",
        "lease timetolive", "lease timetolive 1 2", "lease keep-alive", "lease keep-alive --once 1 2", "alarm list a",
        "alarm disarm a", "auth enable a", "auth status a", "member add", "member add a",
        "member add a b --peer-urls http://a:1",
        "member remove", "member remove 1 2", "member promote x", "member update 1",
        "member replace 1 --peer-urls http://a:1",
        "member replace 1 a b --peer-urls http://a:1", "move-leader", "move-leader 1 2", "move-leader x",
        "snapshot save",
        "user add", "user add a:b c", "user get", "user list a", "user grant-role a", "user revoke-role a b c",
        "role add",
        "role list a", "role grant-permission r read", "role grant-permission r read a b c",
        "role grant-permission r all a",
        "role grant-permission r read a b --prefix", "role grant-permission r read a b --from-key",
        "role grant-permission r read a --prefix --from-key", "role revoke-permission r",
        "role revoke-permission r a b c",
        "plugin push", "plugin activate 1 2", "plugin activate x", "plugin rollback 1", "plugin deactivate 1",
        "plugin list 1", "plugin push p --shadow --replace", "plugin push --shadow --bindings f", "plugin promote",
        "plugin diff 1 2 3", "plugin bound a", "lock", "elect", "elect e", "elect e a b",
        "get a -w json -o json", "get a --auth-jwt-token t --user u:p", "get a --auth-jwt-token t --password p",
        "get a --cert c", "get a --key k", "get a --cacert ''", "get a --cacert /absent",
    ])
    func wrongArguments(line: String) async {
        #expect(await failure(line)?.code.rawValue == 128)
    }

    @Test(arguments: [
        "get a --consistency x", "get a --order up", "get a --sort-by size", "get a -w yaml", "get a -w columns",
        "get a -o simple", "get a --color red", "get a -w table", "put a b -w table", "lease list -w table",
        "auth status -w fields", "user list -w fields", "user get a -w fields", "member add a -w fields",
        "member remove 1 -w table", "move-leader 1 -w fields", "endpoint status -w protobuf",
        "endpoint health -w protobuf",
        "endpoint hashkv -w protobuf", "plugin list -w fields",
    ])
    func unsupportedValues(line: String) async {
        #expect(await failure(line)?.code.rawValue == 4)
    }

    @Test func aWatchNeedsOneKeyOrOneRange() throws {
        let console = try Console()
        console.server.on("Watch", "canceled: true")
        for line in ["", "a b c", "a --", "a b --prefix"] {
            #expect(try console.run("watch " + line).code == 128, "\(line)")
        }
    }

    @Test func aSnapshotComesFromOneMemberInAKnownFormat() async {
        #expect(await failure("snapshot save /absent/a b")?.code == .badArguments)
        #expect(await failure("snapshot save /absent/a --format bolt")?.code == .badArguments)
        let error = await failure("snapshot save /absent/a --endpoints b:1")
        #expect(error?.code == .interrupted)
        #expect(error?.message == "snapshot must be requested to one selected node, not multiple [unix:/absent b:1]")
    }

    @Test func sortingIsAskedForOnlyIfItChangesTheOrder() throws {
        let cases: [(String, Etcdserverpb_RangeRequest.SortOrder, Etcdserverpb_RangeRequest.SortTarget)] = [
            ("", .none, .key), ("--order ASCEND --sort-by KEY", .none, .key), ("--order DESCEND", .descend, .key),
            ("--order ASCEND --sort-by CREATE", .ascend, .create), ("--sort-by VALUE", .none, .value),
        ]
        for (flags, order, target) in cases {
            let request = try parse("get a --rev -1 " + flags, as: GetCommand.self).request()
            #expect(request.sortOrder == order && request.sortTarget == target && request.revision == 0, "\(flags)")
        }
    }

    @Test func eachOptionHasEtcdctlsDefaultAndItsOwnFlag() throws {
        let plain = try GlobalOptions(parse("get a --endpoints a:1", as: GetCommand.self).global)
        #expect(
            [plain.dialTimeout, plain.commandTimeout, plain.keepaliveTime, plain.keepaliveTimeout]
                == [2, 5, 2, 6].map { Duration.seconds($0) })
        #expect(GlobalOptions.defaultEndpoints == ["127.0.0.1:2379"])
        let names = ["dial-timeout", "command-timeout", "keepalive-time", "keepalive-timeout"]
        let flags = zip(names, 1...).map { "--\($0) \($1)m" }.joined(separator: " ")
        let options = try GlobalOptions(parse("get a --endpoints a:1 " + flags, as: GetCommand.self).global)
        #expect(
            [options.dialTimeout, options.commandTimeout, options.keepaliveTime, options.keepaliveTimeout]
                == [60, 120, 180, 240].map { Duration.seconds($0) })
    }

    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(
            dangerousCommands(of: "moonctl") == [
                "alarm disarm", "auth apply", "auth disable", "auth enable", "compaction", "defrag", "del", "import",
                "lease revoke", "member add", "member promote", "member remove", "member replace", "member update",
                "move-leader", "plugin activate", "plugin apply", "plugin deactivate", "plugin mode", "plugin reload",
                "plugin remove", "plugin rollback", "plugin run", "role delete", "role revoke-permission",
                "user delete", "user passwd", "user revoke-role",
            ])
    }

    @Test func errorsHaveTheWordsOfEtcdsClient() {
        #expect(CallError(.deadlineExceeded, "late").clientText == "context deadline exceeded")
        #expect(CallError(.deadlineExceeded, "etcdserver: late").clientText == "etcdserver: late")
        #expect(CallError(.cancelled, "x").clientText == "context canceled")
    }

    @Test func truthHasTheSpellingsOfGo() throws {
        func get(_ flags: String) throws -> GetCommand { try parse("get a " + flags, as: GetCommand.self) }
        for word in ["1", "t", "T", "true", "TRUE", "True"] { #expect(try get("--hex=" + word).global.hex == true) }
        for word in ["0", "f", "F", "false", "FALSE", "False"] { #expect(try get("--hex=" + word).global.hex == false) }
        #expect(try get("--limit 0o17").limit == 15)
        #expect(throws: CommandError.self) { try get("--limit 08") }
    }
}
