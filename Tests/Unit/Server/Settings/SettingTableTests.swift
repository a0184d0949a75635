// The table of settings must be consistent: no two settings share a name, and every default is within its limits and
// survives being printed and read.

import Foundation
import MoonraftModuleFixture
import MoonraftTOML
import Testing

@testable import MoonraftSettings

@Suite struct SettingTableTests {
    @Test func namesAreUniqueAndWellFormed() {
        var flags: Set<String> = []
        var variables: Set<String> = []
        for setting in SettingTable.tested.all {
            #expect(setting.section + "." + setting.name == setting.key)
            #expect(setting.key.allSatisfy { "abcdefghijklmnopqrstuvwxyz0123456789-.".contains($0) }, "\(setting.key)")
            #expect(flags.insert(setting.key).inserted)
            if let flag = setting.flag {
                #expect(flags.insert(flag.name).inserted, "\(flag.name)")
                #expect(!EtcdFlags.isKnown(flag.name), "\(flag.name)")
            }
            for name in setting.environmentNames { #expect(variables.insert(name).inserted, "\(name)") }
            #expect(setting.reason.hasSuffix(".") && setting.reason.count > 20, "\(setting.key)")
            if case .integer = setting.kind { #expect(!setting.unit.isEmpty, "\(setting.key)") }
        }
        #expect(Set(SettingTable.tested.headings.map(\.name)).count == SettingTable.tested.headings.count)
    }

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

    @Test func defaultsSurvivePrintingAndReading() throws {
        for setting in SettingTable.tested.all {
            let text = "v = " + Setting.text(setting.defaultValue)
            let value = try #require(try TOMLDocument.parse(text: text, file: "d")["v"])
            #expect(try setting.value(value) == setting.defaultValue, "\(setting.key)")
            var configuration = NodeConfiguration()
            setting.write(&configuration, setting.defaultValue)
            #expect(configuration == NodeConfiguration(), "\(setting.key)")
        }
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

    @Test func theReferencePageHasTheDefaults() throws {
        #expect(try load(ConfigurationPage.reference(.tested)).configuration == load("").configuration)
    }
}
