// The initial members: from a list or from SRV records, and only for a member without data.

import Foundation
import MoonraftDNS
import MoonraftTOML
import MoonraftText
import Testing

@testable import MoonraftSettings

@Suite final class BootstrapTests {
    private let directory = FileManager.default.temporaryDirectory.appending(path: "moonraft-\(UUID())").path
    private let names = NameService { host in
        ["a": ["10.0.0.1"], "a.test": ["10.0.0.1"], "10.0.0.1": ["10.0.0.1"], "b.test": ["10.0.0.2"]][host] ?? []
    } services: { name in
        ["_etcd-server._tcp.test": ["b.test", "a.test"], "_etcd-server-ssl-two._tcp.test": ["a.test"]][
            name, default: []
        ]
        .map { ServiceRecord(host: $0, port: 2380) }
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    /// The initial members of the member `a`, or the error.
    private func members(_ arguments: String..., advertising url: String = "http://a:2380") -> String {
        do throws(ConfigurationError) {
            let own = ["--name=a", "--data-dir=\(directory)", "--initial-advertise-peer-urls=\(url)"]
            let loaded = try LoadedConfiguration(
                flags: CommandLineFlags(own + arguments, table: .core), environment: [:], names: names)
            return InitialMember.text(loaded.configuration.initialMembers)
        } catch {
            return "\(error)"
        }
    }

    @Test func twoSpellingsOfOneHostAreTheSameMember() {
        let list = "--initial-cluster=a=http://a.test:2380"
        #expect(members(list) == "a=http://a.test:2380")
        #expect(members(list, advertising: "http://10.0.0.1:2380") == "a=http://a.test:2380")
        for other in ["http://b.test:2380", "http://unknown:2380", "http://a:2381", "https://a:2380"] {
            #expect(members(list, advertising: other).contains("but missing from"), "\(other)")
        }
    }

    @Test func serviceRecordsNameTheMembers() {
        #expect(members("--discovery-srv=test") == "a=http://a.test:2380,b.test:2380=http://b.test:2380")
        #expect(
            members("--discovery-srv=test", "--discovery-srv-name=two", advertising: "https://a:2380")
                == "a=https://a.test:2380")
    }

    @Test func aMemberThatDiscoversNothingFoundsNoClusterOfItsOwn() {
        #expect(members("--discovery-srv=other").contains("found no SRV records _etcd-server-ssl._tcp.other"))
        #expect(members("--discovery-srv=test", advertising: "http://c:2380").contains("but not --initial-advertise"))
        #expect(members("--discovery-srv=test", "--initial-cluster=a=http://a:2380").contains("multiple discovery"))
    }

    @Test(arguments: [
        "--initial-cluster=b=http://b.test:2380", "--initial-cluster=a", "--initial-cluster=a=http://a:1,b=http://a:1",
        "--discovery-srv=other", "--discovery=https://discovery.test/1",
    ])
    func onlyAMemberWithALogIgnoresWrongBootstrapFlags(flag: String) throws {
        try FileManager.default.createDirectory(atPath: directory + "/member/wal", withIntermediateDirectories: true)
        #expect(members(flag).hasPrefix(flag.prefix { $0 != "=" } + ": "))
        try Data().write(to: URL(fileURLWithPath: directory + "/member/wal/0.wal"))
        #expect(members(flag) == "a=http://a:2380")
    }
}
