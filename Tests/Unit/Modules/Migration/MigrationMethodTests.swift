// Who may call the methods of the module, and when a member serves them.

import MoonraftStateMachine
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftMigration

@Suite struct MigrationMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            servedWithoutLeader: [.migrationReport], servedDuringImport: [.importData, .link, .migrationReport],
            notDecodedFirst: [.importData], commands: [.importData: .importData])
        #expect(try MethodRules(of: MigrationModule.self) == expected)
    }

    @Test func anImportThatAPluginDeniesHasOneRecord() throws {
        let plugin = auditingPlugin(
            "r.rpc, r.code, r.allowed", hooks: ["authz"], "authz = function() return false end,")
        try withNode(plugin: plugin, modules: [MigrationModule.self]) { served throws in
            _ = try served.open(.importData).end()
            #expect(served.lines("audit", count: 1) == ["import 7 false"])
        }
    }
}
