// The wanted members of a managed cluster come from a pattern or from a list, and are the same on every member.

import Testing

@testable import MoonraftSettings
@testable import MoonraftSettingsFixture

@Suite struct ManagedSettingsTests {
    private let table = SettingTable.core
    private let pattern = "[cluster]\nsize = 3\npeer-pattern = \"http://{name}.store:2380\"\n"

    private func wanted(_ loaded: LoadedConfiguration) -> [String] {
        loaded.configuration.wantedMembers?.entries.map(\.name) ?? []
    }

    @Test(arguments: ["store-0", "store-2", "store-11"])
    func aPatternNamesTheSameMembersEverywhere(name: String) throws {
        let loaded = try table.load(pattern, ["--name", name])
        #expect(wanted(loaded) == ["store-0", "store-1", "store-2"])
        #expect(loaded.configuration.peers.advertise.map(\.description) == ["http://\(name).store:2380"])
        #expect(loaded.configuration.initialMembers.map(\.name) == [name])
    }

    @Test func namesKeepTheirLeadingZeros() throws {
        #expect(
            wanted(try table.load(pattern + "first-index = 1", ["--name=etcd02"])) == ["etcd01", "etcd02", "etcd03"])
    }

    @Test func tablesCountInTheOrderOfTheFile() throws {
        let tables = ["c", "a", "b"].enumerated().map { number, name in
            """
            [[cluster.member]]
            name = "\(name)"
            peer-urls = ["http://127.0.0.1:1\(number)"]
            client-urls = ["http://127.0.0.1:2\(number)"]

            """
        }
        #expect(wanted(try table.load("[cluster]\nsize = 2\n" + tables.joined(), ["--member=b"])) == ["c", "a"])
    }

    @Test func contradictionsAreErrors() {
        #expect(table.failure(pattern, ["--name=store"]).contains("needs a name that ends with the member's index"))
        #expect(
            table.failure(pattern + "first-index = 1", ["--name=store-0"]).contains("from cluster.first-index (1) on"))
        #expect(table.failure(pattern, ["--name=s0", "--cluster.size=0"]).contains("needs cluster.size"))
        #expect(table.failure(pattern, ["--name=s0", "--initial-cluster=s0=http://a:1"]).contains("choose one"))
        #expect(
            table.failure(pattern, ["--name=s0", "--initial-advertise-peer-urls=http://a:1"]).contains("differs from"))
        #expect(table.failure("[cluster]\nsize = 3", []).contains("3 members are wanted, but 1 are named"))
        #expect(table.failure("[member]\ndata-dir = \"/{index}\"", []).contains("needs a name that ends with a number"))
    }

    @Test func peersWithoutCertificatesGetAWarning() throws {
        #expect(try table.load(pattern, ["--name=s0"]).warnings.contains { $0.contains("without peer certificates") })
    }
}
