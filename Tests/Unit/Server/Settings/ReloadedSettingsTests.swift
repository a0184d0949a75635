import MoonraftTOML
import Testing

@testable import MoonraftSettings

@Suite struct ReloadedSettingsTests {
    @Test func eachValueOfTheFileIsInUseOrHasAReason() throws {
        var own = try load("", ["--max-txn-ops=9"])
        let latest = try load(
            "cluster.initial-token = 'x'\nraft.pre-vote = false\nstorage.quota = '8GiB'\nlimits.max-txn-ops = 5",
            ["--max-txn-ops=9"])
        func unused() -> [String] {
            SettingsInUse(own: own, applied: SettingOverrides()).unusedValues(of: latest, own: own)
                .map { "\($0.key) \($0.obstacle?.rawValue ?? "")" }
        }
        #expect(unused().contains("storage.quota waits for SIGHUP"))
        own.reload(from: latest)
        #expect(own.configuration.storage.quotaBytes == 8 << 30)
        #expect(unused() == ["raft.pre-vote waits for a restart", "limits.max-txn-ops is overridden"])
    }

    @Test func checkWarnsOfAFlagThatGivesOneMemberItsOwnValueOfTheCluster() throws {
        let file =
            "cluster.member = [{ name = 'a', peer-urls = ['http://127.0.0.1:1'], client-urls = ['http://127.0.0.1:2'] }]"
        func warnings(_ flag: String) throws -> [String] {
            try ConfigurationReview(of: load(file, ["--member=a", flag])).run()
        }
        #expect(try warnings("--max-txn-ops=9").map { $0.contains("belongs to the cluster") } == [true])
        #expect(try warnings("--log-level=debug").isEmpty)
    }
}
