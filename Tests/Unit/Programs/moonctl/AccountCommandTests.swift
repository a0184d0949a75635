// Commands about users and roles, and how every command logs in and repeats a call.

import MoonraftRPC
import Testing

@testable import MoonraftCommandFixture

@Suite struct AccountCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }
    private let login = "Authenticate name: 'u' password: 'p'"

    init() throws { console = try Console() }

    @Test(arguments: [
        ("user add a:b", "UserAdd name: 'a' password: 'b' options { }", "User a created"),
        ("user add a --no-password", "UserAdd name: 'a' options { no_password: true }", "User a created"),
        ("user delete a", "UserDelete name: 'a'", "User a deleted"),
        ("user grant-role a r", "UserGrantRole user: 'a' role: 'r'", "Role r is granted to user a"),
        ("user revoke-role a r", "UserRevokeRole name: 'a' role: 'r'", "Role r is revoked from user a"),
        ("role add r", "RoleAdd name: 'r'", "Role r created"),
        ("role delete r", "RoleDelete role: 'r'", "Role r deleted"),
        (
            "role grant-permission r write a c",
            "RoleGrantPermission name: 'r' perm { permType: WRITE key: 'a' range_end: 'c' }", "Role r updated"
        ),
        (
            "role revoke-permission r a --prefix", "RoleRevokePermission role: 'r' key: 'a' range_end: 'b'",
            "Permission of range [a, b) is revoked from role r"
        ),
        (
            "role revoke-permission r a", "RoleRevokePermission role: 'r' key: 'a'",
            "Permission of key a is revoked from role r"
        ),
        ("auth disable", "AuthDisable", "Authentication Disabled"),
    ])
    func aChangeIsSentAndTold(line: String, call: String, done: String) throws {
        try console.expect(line, sends: [call], .printed(done))
    }

    @Test func aNewPasswordIsTypedTwiceAlike() throws {
        let questions = "Password of a: \nType password of a again for confirmation: \n"
        try console.expect(
            "user passwd a", input: "x\nx\n", sends: ["UserChangePassword name: 'a' password: 'x'"],
            Outcome(out: "Password updated\n", err: questions))
        try console.expect(
            "user passwd a", input: "x\ny\n", sends: [],
            Outcome(err: questions + "Error: given passwords are different\n", code: 128))
        try console.expect(
            "user passwd a", input: "\n\n", sends: [],
            Outcome(err: "Password of a: \nError: empty password\n", code: 128))
        try console.expect("user passwd a --interactive=false", input: " \n", sends: [], .failed(128, "empty password"))
    }

    @Test func rootGetsItsRoleOnlyIfItLacksIt() throws {
        let lacks = ScriptedServer.Response.rejection("etcdserver: root user does not have root role")
        server.on("AuthEnable", lacks, "", .rejection("etcdserver: root user does not exist"), lacks)
        server.on("RoleAdd", .rejection("etcdserver: role name already exists"), .rejection("etcdserver: no"))
        try console.expect(
            "auth enable",
            sends: ["AuthEnable", "RoleAdd name: 'root'", "UserGrantRole user: 'root' role: 'root'", "AuthEnable"],
            .printed("Authentication Enabled"))
        try console.expect("auth enable", sends: ["AuthEnable"], .failed(1, "etcdserver: root user does not exist"))
        try console.expect("auth enable", sends: ["AuthEnable", "RoleAdd name: 'root'"], .failed(1, "etcdserver: no"))
    }

    @Test func theDetailsOfAUserAreItsRoles() throws {
        server.on("UserGet", "roles: 'r'")
        server.on(
            "RoleGet", "perm { key: 'a' } perm { permType: WRITE key: 'b' } perm { permType: READWRITE key: 'c' }")
        try console.expect(
            "user get u --detail", sends: ["UserGet name: 'u'", "RoleGet role: 'r'"],
            .printed("User: u", "", "Role r", "KV Read:", "\ta", "\tc", "KV Write:", "\tb", "\tc"))
    }

    // MARK: Logins

    @Test(arguments: [
        "etcdserver: invalid auth token", "auth: revision of auth store is old", "etcdserver: user name is empty",
    ])
    func aRejectedTokenIsReplaced(reason: String) throws {
        server.on("Authenticate", "token: 'one'", "token: 'two'")
        server.on("Put", .rejection(reason), "")
        try console.expect(
            "put a '' --user u:p", sends: [login, "Put key: 'a' [token=one]", login, "Put key: 'a' [token=two]"],
            .printed("OK"))
    }

    @Test func threeNewTokensInARowAreEnough() throws {
        server.on("Authenticate", "token: 't'")
        server.on("Put", .rejection("etcdserver: invalid auth token"))
        try console.expect(
            "put a '' --user u --password p", sends: (1...4).flatMap { _ in [login, "Put key: 'a' [token=t]"] },
            .failed(1, "etcdserver: invalid auth token"))
    }

    @Test func anAcceptedTokenBeginsTheCountAnew() throws {
        let rejection = ScriptedServer.Response.rejection("etcdserver: invalid auth token")
        server.on("UserGet", rejection, rejection, "roles: 'r'")
        server.on("RoleGet", rejection, rejection, "")
        #expect(try console.run("user get u --detail --user u:p").code == 0)
    }

    @Test func aTokenFromElsewhereIsNeverReplaced() throws {
        server.on("Put", .rejection("etcdserver: invalid auth token"))
        try console.expect(
            "put a '' --auth-jwt-token t", sends: ["Put key: 'a' [token=t]"],
            .failed(1, "etcdserver: invalid auth token"))
    }

    @Test func aFailedLoginEndsTheCommandUnlessNoneIsNeeded() throws {
        server.on(
            "Authenticate", .rejection("etcdserver: wrong"), .rejection("etcdserver: authentication is not enabled"))
        try console.expect("get a --user u:p", sends: [login], .failed(2, "etcdserver: wrong"))
        try console.expect(
            "get a --user u", input: " p \n", sends: [login, "Range key: 'a'"], Outcome(err: "Password: \n"))
        try console.expect("get a --user u:", sends: ["Range key: 'a'"], .printed())
    }

    @Test func eachEndpointGetsTheTokenOfTheOneLogin() throws {
        server.on("Authenticate", "token: 't'")
        try console.expect(
            "endpoint hashkv --user u:p", sends: [login, "HashKV [token=t]"], .printed("\(server.endpoint), 0"))
    }

    // MARK: Calls

    @Test func onlyAReadIsRepeatedAndOnlyIfTheServerWasUnavailable() throws {
        let away = ScriptedServer.Response.rejection("away", .unavailable)
        server.on("Range", away, "", .rejection("broken", .internal))
        server.on("Put", away, "")
        try console.expect("get a", sends: ["Range key: 'a'", "Range key: 'a'"], .printed())
        try console.expect("get a", sends: ["Range key: 'a'"], .failed(1, "rpc error: code = Internal desc = broken"))
        try console.expect(
            "put a ''", sends: ["Put key: 'a'"],
            .failed(1, "rpc error: code = Unavailable desc = away\nThe request was sent, so it may have taken effect."))
    }

    @Test func theFirstEndpointThatConnectsIsUsed() throws {
        let later = try ScriptedServer()
        try console.expect(
            "put a '' --endpoints 'unix:absent, \(server.endpoint),\(later.endpoint)'", sends: ["Put key: 'a'"],
            .printed("OK"))
        #expect(later.calls().isEmpty)
    }

    @Test func aRefusedConnectionIsReportedAtOnceWithItsCause() throws {
        try console.expect(
            "get a --endpoints unix:absent,127.0.0.1:1 --command-timeout 1h", sends: [],
            .failed(1, "no connection to unix:absent: No such file or directory; 127.0.0.1:1: Connection refused"))
    }

    @Test func eachWarningOfAPluginIsPrintedOnce() throws {
        let trailers = [
            ("moonraft-plugin-warning", "quota: 90 %25"), ("other", "x"), ("moonraft-plugin-warning", "b: c"),
        ]
        server.on("UserGet", .init(["roles: 'r'"], trailers: trailers))
        #expect(try console.run("user get u --detail").err == "Warning: plugin quota: 90 %\nWarning: plugin b: c\n")
    }

    @Test func aResponseThatCannotBePrintedIsAFailure() throws {
        try console.expect("put a '' >/dev/full", sends: ["Put key: 'a'"], Outcome(code: 6))
    }
}
