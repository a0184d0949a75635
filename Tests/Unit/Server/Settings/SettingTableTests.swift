// A section is all that a module declares, and the page of the settings in use can be read again.

import Foundation
import MoonraftTOML
import Testing

@testable import MoonraftSettings

@Suite struct SettingTableTests {
    private struct Greeting: ResolvingSection {
        let summary = "Greetings."
        let count = Setting.integer(
            "greeting.count", default: 1, in: 1...9, unit: "times", flag: "greetings", "How often.")
        let file = Setting.string("clients.greeting-file", "The text.")

        func resolve(_ loaded: inout LoadedConfiguration) throws(ConfigurationError) {
            if loaded.configuration[self].count == 7 { throw loaded.failure(count.key, "is unlucky") }
        }
    }

    @Test func aSectionIsAllThatAModuleDeclares() throws {
        let table = SettingTable(adding: [Greeting()])
        func load(_ flag: String, _ table: SettingTable) throws -> SectionValues<Greeting> {
            let flags = try CommandLineFlags(["--config=/etc/m.toml", flag], table: table)
            let loaded = try LoadedConfiguration(flags: flags, environment: [:]) { _ in
                "[clients]\ngreeting-file = 'hello'"
            }
            return loaded.configuration[Greeting()]
        }
        #expect(try load("--greetings=3", table).count == 3)
        #expect(try load("--greeting.count=3", table).file == "/etc/hello")
        #expect(throws: ConfigurationError.self) { try load("--greetings=7", table) }
        #expect(throws: ConfigurationError.self) { try load("--name=a", .core) }
        #expect(table.headings.map(\.name) == SettingTable(adding: []).headings.map(\.name) + ["greeting"])
        #expect(table.help.contains("greeting: Greetings.\n  --greetings  (1)"))
    }

    @Test func assigningASectionLeavesTheOthers() {
        var (one, other) = (NodeConfiguration(), NodeConfiguration())
        other.raft.snapshotCount = 7
        other.member.name = "other"
        one.raft = other.raft
        #expect(one.raft == other.raft && one.member.isDefault)
    }

    @Test func effectivePageReadsBackAndHidesSecrets() throws {
        let text = """
            [member]
            name = "a\\"b"
            [storage]
            quota = "off"
            [[plugin]]
            name = "auth"
            order = 3
            [plugin.config]
            tokens = [ { token = "s3cret", user = "u" } ]
            "odd key" = 1979-05-27
            [[plugin]]
            name = "x"
            """
        let loaded = try load(text, ["--max-txn-ops=9"])
        let page = ConfigurationPage.effective(loaded) { _, path in path.last == "token" }
        #expect(page.contains("max-txn-ops = 9  # --max-txn-ops"))
        #expect(page.contains("name = \"a\\\"b\"  # m.toml:2:8"))
        #expect(page.contains("[[plugin]]  # m.toml:5:3"))
        #expect(page.contains("\"odd key\" = 1979-05-27"))
        #expect(!page.contains("s3cret") && page.contains("(hidden)"))
        let again = try load(page)
        #expect(again.configuration.pluginBindings.count == 2)
        var expected = loaded.configuration
        var found = again.configuration
        expected.pluginBindings = []
        found.pluginBindings = []
        #expect(found == expected)
    }
}
