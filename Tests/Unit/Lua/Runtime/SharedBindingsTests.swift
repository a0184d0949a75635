// Property: the plugins that the cluster shares run together with a member's own, and cannot do more than these. Method:
// packages in memory, and the texts of bindings.

import MoonraftTOML
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct SharedBindingsTests {
    private static let manifest = """
        name = "limit"
        version = "1.0.0"
        api = "1"
        hooks = ["admit_validate"]
        [config.rules]
        type = "file"
        """

    private static func package(_ manifest: String = manifest) throws -> PluginPackage {
        try PluginPackage(
            name: "limit",
            files: [
                ("plugin.toml", Array(manifest.utf8)),
                ("init.lua", Array("return { admit_validate = function(req) end }".utf8)),
            ])
    }

    private static func set(_ text: String, own: String = "") throws -> PluginSet {
        let shared = try SharedBindings(activation: 4, set: 2, text: text, packages: [package()])
        let environment = PluginEnvironment(configurationDirectory: "/nowhere", sinkDirectory: "/nowhere")
        let table = try TOMLDocument.parse(text: own, file: "node.toml")
        let bindings = try PluginBinding.parse((table["plugin"]?.array ?? []).compactMap(\.table))
        return try PluginSet(bindings: bindings, directory: "/nowhere", environment: environment, shared: shared)
    }

    private static func problem(_ body: () throws -> some Any) -> String {
        do {
            _ = try body()
            return ""
        } catch {
            return "\(error)"
        }
    }

    @Test func aSetIsLoadedFromMemory() throws {
        let set = try Self.set("[[plugin]]\nname = \"limit\"\n[[plugin]]\nname = \"limit\"\nid = \"b\"\norder = 5\n")
        #expect(set.plugins.map(\.id) == ["limit", "b"])
        #expect(set.shared?.activation == 4)
        #expect(set.own.isEmpty)
    }

    @Test(arguments: ["/etc/passwd", "../secret", "a/../../b"])
    func onlyFilesBesideTheConfigurationCanBeNamed(_ path: String) {
        let text = "[[plugin]]\nname = \"limit\"\nconfig = { rules = \"\(path)\" }\n"
        #expect(Self.problem { try Self.set(text) }.contains("below the directory of the configuration file"))
    }

    @Test(arguments: [
        ("config = { a = \"1\", b = \"2\" }", true), ("config = { a = \"2\", b = \"1\" }", false),
        (
            "config = { a = \"1\", b = \"2\" }\ntimers = { t = { cron = \"0 3 * * *\", zone = \"Europe/Berlin\" } }",
            false
        ),
    ])
    func aSetDisplacesOnlyABindingWithTheSameSecretsAndTimers(settings: String, isTaken: Bool) throws {
        let fixture = try PluginFixture()
        let manifest = """
            config.a = { type = "string", secret = true }
            config.b = { type = "string", secret = true }
            timers.t.cron = "0 3 * * *"

            """
        try fixture.package("p", manifest: manifest, lua: "return { timers = { t = function() end } }")
        let shared = try SharedBindings(
            activation: 1, set: 1, text: "[[plugin]]\nname = \"p\"\n" + settings,
            packages: [PluginPackage(directory: fixture.root + "/plugins/p")])
        let own = try fixture.bindings("[[plugin]]\nname = \"p\"\nconfig = { a = \"1\", b = \"2\" }")
        let problem = Self.problem {
            try PluginSet(
                bindings: own, directory: fixture.root + "/plugins", environment: fixture.environment, shared: shared)
        }
        #expect(isTaken ? problem.isEmpty : problem.contains("with other files or settings"), "\(problem)")
    }

    @Test func aSetHasItsPackagesWithIt() {
        #expect(Self.problem { try Self.set("[[plugin]]\nname = \"other\"\n") }.contains("has no package \"other\""))
        #expect(
            Self.problem { try Self.set("[[plugin]]\nname = \"limit\"\npath = \"/tmp\"\n") }.contains("plugin.path"))
        #expect(Self.problem { try Self.set("[peers]\nlisten = []\n") }.contains("peers: only [[plugin]] tables"))
    }

    @Test(arguments: ["../x", "a//b", "/a", "", ".hidden", "a/b/c/d/e/f/g/h", "lua/a b.lua"])
    func filesFromTheClusterHaveOrdinaryNames(_ path: String) {
        #expect(Self.problem { try PluginPackage(name: "limit", files: [(path, [1])]) }.contains("not allowed"))
    }

    @Test func filesFromTheClusterMayBeAsDeepAsThoseInADirectory() throws {
        let files = try PluginPackage(directory: "plugins/auth").files.map { ($0.path, $0.bytes) }
        let deep = try PluginPackage(name: "auth", files: files + [("a/b/c/d/e/f/g", [1])])
        #expect(deep.files.count == files.count + 1)
    }

    @Test func memoryAndDirectoryGiveTheSameDigest() throws {
        let directory = try PluginPackage(directory: "plugins/auth")
        let copy = try PluginPackage(name: "auth", files: directory.files.reversed().map { ($0.path, $0.bytes) })
        #expect(copy.digest == directory.digest)
    }

    // MARK: Texts

    private static func merged(_ base: String, _ changes: String, _ packages: [String] = []) throws -> String {
        try BindingText.merge(
            BindingText.tables(base, file: "base"), changes: BindingText.tables(changes, file: "new"),
            packages: packages)
    }

    @Test func aPushKeepsTheBindingsOfOthersAsTheyWere() throws {
        let base = """
            # the first
            [[plugin]]
            name = "a"   # a comment
            [plugin.match]
            prefixes = ["x"]

            [[plugin]]
            name = "b"
            """
        #expect(
            try Self.merged(base, "", ["a", "b"]).hasPrefix("[[plugin]]\nname = \"a\"   # a comment\n[plugin.match]"))
        #expect(
            try Self.merged(base, "[[plugin]]\nname = \"b\"\norder = 7\n[[plugin]]\nname = \"c\"", ["d"]) == """
                [[plugin]]
                name = "a"   # a comment
                [plugin.match]
                prefixes = ["x"]

                [[plugin]]
                name = "b"
                order = 7

                [[plugin]]
                name = "c"

                [[plugin]]
                name = "d"

                """)
    }

    @Test func otherFormsOfTheTableAreRejected() {
        #expect(
            Self.problem { try BindingText.tables("plugin = [{ name = \"a\" }]", file: "f") }.contains("[[plugin]]"))
    }
}
