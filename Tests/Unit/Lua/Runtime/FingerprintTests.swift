// Property: members notice every difference between their plugins that affects how requests are evaluated, and no
// other difference; what they send to each other reveals no secret. Method: one binding changed in one place at a
// time.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct FingerprintTests {
    private let fixture: PluginFixture

    init() throws {
        fixture = try PluginFixture()
        try fixture.package(
            "p",
            manifest: """
                hooks = ["admit_validate"]
                [config.limits]
                type = "map"
                values = { type = "integer" }
                [config.password]
                type = "string"
                secret = true
                [config.keys]
                type = "file"
                """, lua: "return { admit_validate = function() end }")
        try fixture.write("keys.json", "{}")
        try fixture.write("same.json", "{}")
        try fixture.write("other.json", "{\"a\":1}")
    }

    private func plugins(_ binding: String) throws -> [String] {
        try fixture.load("[[plugin]]\nname = \"p\"\n" + binding).fingerprints
    }

    @Test func whatDiffersIsNamed() throws {
        let base = """
            order = 5
            [plugin.match]
            prefixes = ["/a/", "/b/"]
            [plugin.config]
            limits = { x = 1, y = 2 }
            password = "correct horse"
            keys = "keys.json"
            """
        let here = try plugins(base)
        func changed(_ old: String, _ new: String) throws -> [String] {
            PluginComparison.differences(here: here, there: try plugins(base.replacing(old, with: new)))
        }
        #expect(try changed("order = 5", "order = 6") == ["p: order (5 here, 6 there)"])
        #expect(try changed("order = 5", "order = 5\nmode = \"audit\"") == ["p: mode (enforce here, audit there)"])
        #expect(try changed("\"/b/\"", "\"/c/\"") == ["p: match"])
        #expect(try changed("y = 2", "y = 3") == ["p: configuration"])
        #expect(try changed("correct horse", "battery staple") == ["p: secrets"])
        #expect(try changed("keys.json", "other.json") == ["p: configuration"])
        // The order of keys and the names of files make no difference.
        #expect(try changed("x = 1, y = 2", "y = 2, x = 1").isEmpty)
        #expect(try changed("keys.json", "same.json").isEmpty)
        #expect(try changed("\"/a/\", \"/b/\"", "\"/b/\", \"/a/\"").isEmpty)
        #expect(!here.joined().contains("horse"))
        try fixture.write("plugins/p/README.md", "new")
        #expect(PluginComparison.differences(here: here, there: try plugins(base)) == ["p: files"])
    }

    @Test func onlyOneSideHasIt() {
        func compare(_ here: [String], _ there: [String]) -> [String] {
            PluginComparison.differences(here: here, there: there)
        }
        #expect(compare(["a mode=enforce"], ["b mode=warn"]) == ["a: only here", "b: only there"])
        #expect(compare(["a mode=off"], []).isEmpty && compare([], ["a mode=off"]).isEmpty)
        // Members of other versions may name other aspects.
        #expect(compare(["a mode=enforce files=1"], ["a files=1 colour=red"]).isEmpty)
        #expect(compare([], ["Not-a-name mode=enforce", "", "a\u{1b}[2J mode=enforce"]).isEmpty)
        #expect(compare(["a mode=enforce"], ["a mode=<b>"]) == ["a: mode"])
    }

    @Test func membersWithOtherSecretPrefixesDiffer() throws {
        func lines(_ prefixes: [String]) throws -> [String] {
            fixture.environment.secrets = SecretPrefixes(prefixes)
            return PluginSet(environment: fixture.environment).fingerprints
        }
        let here = try lines(["/a/", "/b/"])
        func compare(_ prefixes: [String]) throws -> [String] {
            PluginComparison.differences(here: here, there: try lines(prefixes))
        }
        #expect(try compare([]) == ["plugins.secret-prefixes: only here"])
        #expect(try compare(["/a/"]) == ["plugins.secret-prefixes: prefixes"])
        #expect(try compare(["/b/", "/a/", "/a/"]).isEmpty)
        // Older members send no such line, and pass over ids that no plugin can have.
        #expect(try lines([]).isEmpty)
        #expect(!PluginName.isValid("plugins.secret-prefixes"))
    }
}
