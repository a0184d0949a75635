import MoonraftModuleKit
import Testing

@testable import MoonraftArchive
@testable import MoonraftSettings
@testable import MoonraftSettingsFixture

@Suite struct BackupInitTests {
    private func backup(_ arguments: [String]) throws -> SectionValues<BackupSection> {
        var plan = try ClusterPlan(members: ["a=10.0.0.1"])
        try BackupInit.parse(arguments).add(to: &plan)
        let loaded = try SettingTable([ArchiveModule.self]).load(plan.file(token: "t"), ["--member", "a"])
        #expect(loaded.warnings.isEmpty && plan.privateFiles.keys.contains("backup.key"))
        return loaded.configuration.backup
    }

    @Test func eachMemberKeepsAWholeArchiveUnlessTheyShareOne() throws {
        #expect(try backup([]).everyMember)
        let shared = try backup(["--backup", "s3://bucket/prefix"])
        #expect(shared.directory == "s3://bucket/prefix" && !shared.everyMember)
    }
}
