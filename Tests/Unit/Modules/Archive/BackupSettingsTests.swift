// The folder of the archive starts at the file, and a review names what cannot work.

import MoonraftModuleKit
import MoonraftTOML
import Testing

@testable import MoonraftArchive
@testable import MoonraftSettings
@testable import MoonraftSettingsFixture

@Suite struct BackupSettingsTests {
    private let table = SettingTable([ArchiveModule.self])

    private func review(_ text: String, _ arguments: [String] = []) throws -> [String] {
        try ConfigurationReview(of: table.load(text, arguments)).run()
    }

    @Test(arguments: [("archive", "/etc/archive"), ("s3://b/p", "s3://b/p")])
    func aFolderStartsAtTheFileUnlessItIsABucket(folder: String, expected: String) throws {
        let flags = try CommandLineFlags(["--config=/etc/m.toml"], table: table)
        let loaded = try LoadedConfiguration(flags: flags, environment: [:]) { _ in "backup.folder = '\(folder)'" }
        #expect(loaded.configuration.backup.directory == expected)
    }

    @Test func backupsWithoutAFolderCauseAWarningUnlessTheyAreSwitchedOff() throws {
        #expect(try review("[backup]\nkeep = 3").joined().contains("[backup] has no folder"))
        #expect(try review("[backup]\nfolder = \"\"").isEmpty)
        #expect(try review("[backup]\nkeep = 3", ["--backup.folder=/b"]).isEmpty)
    }

    @Test func aReviewRejectsOnlyFoldersThatCannotWork() throws {
        for (folder, reason) in [("/dev/null", "is not a directory"), ("s3:/bucket", "neither a directory nor s3://")] {
            let error = #expect(throws: ConfigurationError.self) { try review("backup.folder = '\(folder)'") }
            #expect(error?.location?.line == 1 && error?.message.contains(reason) == true)
        }
        #expect(try review("backup.folder = '/tmp/not-yet'").isEmpty)
    }
}
