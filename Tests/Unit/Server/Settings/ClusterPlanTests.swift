// The file that `moonraft init` writes loads without a warning.

import MoonraftTOML
import Testing

@testable import MoonraftSettings
@testable import MoonraftSettingsFixture

@Suite struct ClusterPlanTests {
    private let table = SettingTable.core

    private func member(_ name: String, of plan: ClusterPlan) throws -> NodeConfiguration {
        let loaded = try table.load(plan.file(token: "t"), ["--member", name])
        #expect(loaded.warnings.isEmpty)
        return loaded.configuration
    }

    @Test func aMemberListensOnItsAddressOrForAHostNameEverywhere() throws {
        let plan = try ClusterPlan(members: ["a=10.0.0.1", "b=[fd00::2]:4000", "c=c.example"])
        let members = try ["a", "b", "c"].map { try member($0, of: plan) }
        #expect(
            members.flatMap(\.peers.listen).map(\.description)
                == ["https://10.0.0.1:2380", "https://[fd00::2]:4001", "https://0.0.0.0:2380"])
        #expect(members[2].clients.advertise.map(\.description) == ["https://c.example:2379"])
    }

    @Test func aNewMemberTakesTheTableOfTheOldOneAndNobodyBootstrapsAgain() throws {
        let first = try ClusterPlan(members: ["a=10.0.0.1", "b=10.0.0.2"]).file(token: "t")
        var text = first.replacing(
            "[[cluster.member]]\nname = \"b\"", with: "# Rack 2\n[[cluster.member]]\nname = \"b\"")
        for (new, old, staying) in [("c=10.0.0.1", "a", "b"), ("d=10.0.0.4", "c", "b"), ("e=10.0.0.5", nil, "b")] {
            text = try ClusterPlan.Member(new).added(
                to: text, [table.load(text, ["--member", staying])], replacing: old)
        }
        let loaded = try table.load(text, ["--member", "e"])
        #expect(loaded.memberNames == ["b", "d", "e"] && loaded.configuration.cluster.initialState == .existing)
        #expect(text.contains("# Rack 2\n") && !text.contains("10.0.0.1"))
    }

    @Test func nothingIsOpenAndHistoryIsCompacted() throws {
        let settings = try member("a", of: ClusterPlan(members: ["a=10.0.0.1"]))
        #expect(settings.exposedClientURLs.isEmpty && settings.exposedPeerURLs.isEmpty)
        #expect(settings.automaticCompaction == .periodic(.seconds(3600)))
        #expect(settings.member.dataDirectory == "/var/lib/moonraft/a")
    }
}
