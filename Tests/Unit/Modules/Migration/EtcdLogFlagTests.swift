// etcd's --wal-dir, in each place where a start script can have it.

import MoonraftMigration
import MoonraftModuleKit
import Testing

@testable import MoonraftSettings
@testable import MoonraftSettingsFixture

@Suite struct EtcdLogFlagTests {
    private let table = SettingTable([MigrationModule.self])

    @Test func anEmptyValueIsSilent() throws {
        let flags = try CommandLineFlags(["--config-file", "e.yml"], table: table)
        let all = [
            try table.load(nil, ["--wal-dir="]), try table.load(environment: ["ETCD_WAL_DIR": ""]),
            try LoadedConfiguration(flags: flags, environment: [:]) { _ in "wal-dir:" },
        ]
        for loaded in all { #expect(loaded.warnings.isEmpty && loaded.notes.isEmpty) }
        #expect(!EtcdFlags.isKnown("wal-dir"))
    }

    @Test func aDirectoryCausesAWarning() throws {
        #expect(try !table.load(nil, ["--wal-dir=/wal"]).warnings.isEmpty)
        #expect(try !table.load(environment: ["ETCD_WAL_DIR": "/wal"]).warnings.isEmpty)
    }
}
