// The commands for the plugins of a cluster and of its members.

import FoundationEssentials
import MoonraftWire
import Testing

@testable import MoonraftCommandFixture

@Suite struct PluginCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }

    init() throws { console = try Console() }

    // MARK: Activations

    @Test func eachCommandNamesItsTarget() throws {
        server.on("Activate", "activation { set: 4 revision: 1 }")
        let done = Outcome.printed("Set 4 is already active")
        try console.expect("plugin activate", sends: ["Activate"], done)
        try console.expect("plugin activate 4", sends: ["Activate set: 4"], done)
        try console.expect("plugin rollback", sends: ["Activate target: PREVIOUS"], done)
        server.on("Activate", "activation { revision: 1 }")
        try console.expect("plugin deactivate", sends: ["Activate target: NONE"], .printed("No set is active"))
    }

    @Test func anActivationWaitsForItsOwnEndAndNamesWhoWasAway() throws {
        let earlier = "ended { id: 6 set: 4 reason: 'old' }"
        server.on("Activate", "activation { id: 7 set: 4 }")
        server.on(
            "List", "\(earlier)", "\(earlier) ended { id: 7 set: 4 revision: 9 agreed: 1 } ended { id: 8 set: 5 }")
        server.on("MemberList", "members { ID: 1 name: 'a' } members { ID: 2 name: 'b' } members { ID: 26 }")
        let away = ["b", "1a"].map { "Member \($0) was offline and loads the set before it serves requests again\n" }
        try console.expect(
            "plugin activate", sends: ["Activate", "List", "List", "MemberList"],
            Outcome(out: "Set 4 is active after revision 9\n", err: away.joined()))
    }

    @Test func aRejectedOrUnfinishedActivationFails() throws {
        server.on("Activate", "activation { id: 7 set: 4 }")
        server.on("List", "ended { id: 7 set: 4 member: 26 reason: 'no room' }")
        server.on("MemberList", .rejection("etcdserver: no"))
        #expect(
            try console.run("plugin activate") == .failed(1, "member 1a rejects the set: no room\nNothing has changed.")
        )
        #expect(
            try console.run("plugin activate --wait 0s")
                == .failed(1, "the members have not agreed yet; `moonctl plugin list` shows how the activation ends"))
    }

    // MARK: Sets

    private func chunk(_ path: String, _ data: [UInt8], of count: UInt32 = 1) throws -> ScriptedServer.Response {
        let file = Moonraftpb_PluginFile.with {
            $0.path = path
            $0.data = Data(data)
        }
        let files: Data = try Moonraftpb_PluginFiles.with { $0.files = [file] }.serializedBytes()
        return .init(encoded: [
            try Moonraftpb_PluginGetPieceResponse.with {
                $0.count = count
                $0.data = files
            }.serializedBytes()
        ])
    }

    @Test func aDifferenceLeadsFromTheActiveSetToTheNewest() throws {
        server.on(
            "List",
            """
            active: 1 head: 2 sets { number: 1 bindings: 'a\\n' }
            sets { number: 2 bindings: 'b\\n' packages { name: 'p' digest: 'd' } } sets { number: 3 bindings: 'a\\n' }
            """)
        server.on("GetPiece", try chunk("x", Array("1\n".utf8), of: 2), try chunk("y", [0xFF], of: 2))
        try console.expect(
            "plugin diff", sends: ["List", "GetPiece digest: 'd'", "GetPiece digest: 'd' index: 1"],
            .printed(
                "--- bindings (set 1)", "+++ bindings (set 2)", "@@ -1,1 +1,1 @@", "-a", "+b", "--- /dev/null",
                "+++ p/x (set 2)", "@@ -0,0 +1,1 @@", "+1", "--- /dev/null", "+++ p/y (set 2)", "The files differ"))
        try console.expect("plugin diff 3", sends: ["List"], .printed("Set 1 and set 3 are the same"))
        try console.expect(
            "plugin diff 3 0", sends: ["List"],
            .printed("--- bindings (set 3)", "+++ /dev/null", "@@ -1,1 +0,0 @@", "-a"))
        try console.expect("plugin diff 9", sends: ["List"], .failed(1, "there is no set 9"))
    }

    private func writePlugin() throws {
        try console.write("name = \"p\"\nversion = \"1.2.3\"\napi = \"1\"\nhooks = [\"init\"]\n", to: "p/plugin.toml")
        try console.write("local M = {}\nfunction M.init() end\nreturn M\n", to: "p/init.lua")
    }

    private func pushedSet() throws -> Moonraftpb_PluginPutSetRequest {
        try Moonraftpb_PluginPutSetRequest(serializedBytes: try #require(server.messages("PutSet").last))
    }

    @Test func aPackageIsSentOnceAndItsSetBuildsOnTheNewest() throws {
        try writePlugin()
        try console.write("", to: "README")
        server.on("List", "head: 3 active: 2")
        server.on("PutSet", "number: 4")
        let done = "Set 4 pushed: p 1.2.3\n  p: added\n`moonctl plugin activate` activates it\n"
        #expect(
            try console.run("plugin push p README") == Outcome(out: done, err: "Left out README: it is not a plugin\n"))
        let request = try pushedSet()
        let package = try #require(request.set.packages.first)
        #expect(request.base == 3 && request.set.bindings == "[[plugin]]\nname = \"p\"\n")
        #expect(package.name == "p" && package.version == "1.2.3")
        let chunk = try Moonraftpb_PluginPutPieceRequest(
            serializedBytes: try #require(server.messages("PutPiece").first))
        #expect(chunk.digest == package.digest && chunk.index == 0 && chunk.count == 1)
        #expect(
            try Moonraftpb_PluginFiles(serializedBytes: chunk.data).files.map(\.path) == ["init.lua", "plugin.toml"])

        // The set before has a plugin whose package is gone, so only a set that leaves it out can be pushed.
        server.on(
            "List", "head: 4 packages: '\(package.digest)' sets { number: 4 bindings: '[[plugin]]\\nname = \"q\"\\n' }")
        let inherited = try console.run("plugin push p")
        #expect(
            inherited.code == 1 && inherited.err.contains(#"the bindings name "q", but its directory was not given"#))
        let warning = "Warning: p has no [[plugin]] table, so it gets the simplest one and is enforced\n"
        #expect(try console.run("plugin push p --replace") == Outcome(out: done, err: warning))
        #expect(try pushedSet().base == 4 && server.messages("PutPiece").count == 1)
    }

    // MARK: Members

    private let plugins = """
        [{"id":"i","name":"n","version":"v","digest":"d","mode":"m","hooks":["a","b"],"calls":3,"denies":2,"errors":1}]
        """

    @Test func aMemberReportsItsPluginsAndTheirCounts() throws {
        server.serve("/plugins", plugins)
        let at = server.endpoint
        let calls = ["GET /plugins"]
        try console.expect("plugin bound", sends: calls, .printed("\(at), i, n, v, m, d"))
        try console.expect(
            "plugin status", sends: calls,
            .printed(
                "ID  VERSION  MODE  MEMBERS  CALLS  DENIES  ERRORS  HOOKS",
                "i   v        m     1        3      2       1       a,b"))
        try console.expect(
            "plugin status -w json", sends: calls, .printed(#"[{"endpoint":"\#(at)","# + plugins.dropFirst(2)))
        try console.expect(
            "plugin bound -w fields", sends: calls,
            .printed(
                #""Endpoint" : "\#(at)""#, #""ID" : "i""#, #""Name" : "n""#, #""Version" : "v""#, #""Digest" : "d""#,
                #""Mode" : "m""#, #""Hook" : "a""#, #""Hook" : "b""#, #""Calls" : 3"#, #""Denies" : 2"#,
                #""Errors" : 1"#, ""))
    }

    @Test func aMemberThatDoesNotReportFailsTheCommand() throws {
        let failure = "plugins of \(server.endpoint): HTTP status 404: no such page\n"
        try console.expect(
            "plugin bound", sends: ["GET /plugins"], Outcome(err: "Failed to get the " + failure, code: 1))
        try console.expect(
            "plugin reload", sends: ["POST /plugins/reload"], Outcome(err: "Failed to reload the " + failure, code: 1))
    }

    @Test func aReloadReportsTheOutcomeOfEachMember() throws {
        let other = try ScriptedServer()
        server.serve("/plugins/reload", #"{"ok":false,"error":"line 3"}"#, status: 400)
        other.serve("/plugins/reload", #"{"ok":true}"#)
        let reloaded = "Reloaded the plugins of \(other.endpoint)\n"
        #expect(try console.run("plugin reload --endpoints \(other.endpoint)") == Outcome(out: reloaded))
        #expect(
            try console.run("plugin reload --endpoints \(server.endpoint),\(other.endpoint)")
                == Outcome(out: reloaded, err: "Failed to reload the plugins of \(server.endpoint) (line 3)\n", code: 1)
        )
    }
}
