// Where the options of a command come from: flags, then variables, then the context.

import Testing

@testable import MoonraftCommandFixture

@Suite struct ContextCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }
    private let file = ".config/moonctl/contexts.toml"

    init() throws { console = try Console() }

    @discardableResult
    private func run(_ line: String, _ variables: String = "") throws -> Outcome {
        try console.run(line, variables: variables, namesServer: false)
    }

    @Test func onlyTheFirstContextIsUsedAtOnce() throws {
        #expect(try run("context add b --endpoints b:1 --user root:secret") == .printed("Added b: b:1"))
        #expect(
            try run("context add a --endpoints a:1,a:2")
                == .printed("Added a: a:1,a:2. To use it: moonctl context use a"))
        #expect(
            try run("context list")
                == .printed(
                    "CURRENT  NAME  ENDPOINTS  USER", "         a     a:1,a:2", "*        b     b:1        root"))
        #expect(
            try run("context list -w json")
                == .printed(
                    #"[{"name":"a","current":false,"endpoints":["a:1","a:2"],"user":""},"#
                        + #"{"name":"b","current":true,"endpoints":["b:1"],"user":"root"}]"#))
        #expect(console.mode(of: file) == 0o600 && console.mode(of: ".config/moonctl") == 0o700)
    }

    @Test func theContextInUseCanBeChangedAndRemoved() throws {
        try console.write(
            "current = \"a\"\n[context.a]\nendpoints = [\"a:1\"]\n[context.b]\ndiscovery-srv = \"d\"\n", to: file)
        #expect(
            try run("context use b", "MOONCTL_CONTEXT=a")
                == Outcome(
                    out: "Using b: SRV records of d\n", err: "Warning: MOONCTL_CONTEXT=a is set and comes first\n"))
        #expect(try run("context current") == .printed("b"))
        #expect(try run("context current", "MOONCTL_CONTEXT=a") == .printed("a"))
        #expect(try run("context use c") == .failed(1, "there is no context \"c\"\nThere are: a, b"))
        #expect(try run("context remove a") == .printed("Removed a"))
        #expect(try run("context remove b") == .printed("Removed b. No context is in use now"))
        #expect(try run("context current") == .failed(1, "no context is in use"))
        #expect(try run("context remove b").code == 1)
    }

    @Test func aContextIsReplacedOnlyOnRequestAndOnlyByASoundOne() throws {
        try console.write("", to: "ca.pem")
        try run("context add a --endpoints a:1 --user u")
        #expect(try run("context add a --endpoints b:1").code == 1)
        #expect(try run("context add a --replace").code == 128)
        #expect(try run("context add a --replace --endpoints b").code == 128)
        #expect(
            try run("context add a --replace --endpoints b:1 --key absent")
                == .failed(1, "--key: absent: No such file or directory"))
        #expect(console.read(file).contains("a:1"))
        #expect(try run("context add a --replace --endpoints b:1 --cacert ca.pem").code == 0)
        let text = console.read(file)
        #expect(
            text.hasPrefix("current = \"a\"\n\n[context.a]\nendpoints = [\"b:1\"]\ncacert = \"/")
                && text.hasSuffix("/ca.pem\"\n"))
    }

    @Test func onlyAnAbsoluteDirectoryTakesThePlaceOfTheUsualOne() throws {
        try run("context add a --endpoints a:1", "XDG_CONFIG_HOME=relative")
        try run("context add b --endpoints b:1", "XDG_CONFIG_HOME=$PWD/other")
        #expect(console.read(file).contains("a:1") && console.read("other/moonctl/contexts.toml").contains("b:1"))
    }

    @Test func passwordsThatOthersCanReadGetAWarning() throws {
        try run("context add a --endpoints a:1 --user u")
        let open = "context current; chmod 640 \(file)"
        try run(open)
        #expect(try run("context current").err.isEmpty)
        try run("context add b --endpoints a:1 --user u:p")
        #expect(try run(open).err.isEmpty)
        #expect(try run("context current").err.contains("has passwords, and other users can read it"))
    }

    @Test func onlyADangerousCommandNamesItsContext() throws {
        try run("context add a --endpoints \(server.endpoint) --user u:p")
        #expect(try run("del k") == Outcome(out: "0\n", err: "Context a: \(server.endpoint), as u\n"))
        #expect(try run("put k v") == .printed("OK"))
    }

    @Test func aForeignServerGetsThePasswordOnlyIfTheContextIsNamed() throws {
        try run("context add a --endpoints a:1 --user u:p")
        server.on("Authenticate", "token: 't'")
        try console.expect("get k", sends: ["Range key: 'k'"], .printed())
        try console.expect(
            "get k --context a", sends: ["Authenticate name: 'u' password: 'p'", "Range key: 'k' [token=t]"], .printed()
        )
        try console.expect("get k --context b", sends: [], .failed(1, "there is no context \"b\"\nThere are: a"))
    }

    @Test func aFlagComesBeforeItsVariablesAndOursBeforeEtcdctls() throws {
        let variables = "ETCDCTL_WRITE_OUT=fields MOONCTL_WRITE_OUT=json"
        let calls = ["Put key: 'k'"]
        try console.expect("put k ''", variables: variables, sends: calls, .printed("{}"))
        try console.expect(
            "put k '' -w simple", variables: variables + " MOONCTL_OUTPUT=yaml", sends: calls, .printed("OK"))
        try console.expect(
            "put k ''", variables: "ETCDCTL_WRITE_OUT=json MOONCTL_WRITE_OUT=", sends: calls, .printed("{}"))
        try console.expect(
            "put k ''", variables: "ETCDCTL_HEX=2", sends: [],
            .failed(1, #"invalid value "2" for ETCDCTL_HEX: strconv.ParseBool: parsing "2": invalid syntax"#))
    }

    @Test func coloursCanBeAskedForInThreeWays() throws {
        let red = "\u{1B}[31mError:"
        #expect(try run("get --color always").err.hasPrefix(red))
        #expect(try run("get --color=always", "MOONCTL_COLOR=never").err.hasPrefix(red))
        #expect(try run("get", "MOONCTL_COLOR=always").err.hasPrefix(red))
        #expect(try run("compaction -- --color=always").err.hasPrefix("Error:"))
    }
}
