import Foundation
import Moonraft
import MoonraftTesting
import Testing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct AdministrationTests {
    private let counter = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "testdata/counter").path

    @Test(arguments: servers) func membersAndMaintenance(server: Server) async throws {
        try await withCluster(server, size: 3, "--strict-reconfig-check=false") { cluster, client in
            let leader = try await cluster.leader()
            let revision = try await client.put("k", "")
            let next = try #require(try await client.members.list().first { $0.name != leader.name })
            try await client.maintenance.moveLeader(to: next.id)
            try await eventually { try await cluster.leader().name == next.name }
            var hashes = Set<UInt32>()
            for member in cluster.members {
                _ = try await member.client.get("k")
                try await client.maintenance.defragment(member.endpoint)
                hashes.insert(try await client.maintenance.hash(of: member.endpoint, at: revision).hash)
            }
            #expect(hashes.count == 1)
            let added = try await client.members.add(peerURLs: ["http://127.0.0.1:1"])
            #expect(try await client.members.list().filter(\.isLearner) == [added])
            await expectFailure(.rejected) { try await client.members.promote(added.id) }
            try await client.members.update(added.id, peerURLs: ["http://127.0.0.1:2"])
            #expect(try await client.members.list().first { $0.id == added.id }?.peerURLs == ["http://127.0.0.1:2"])
            try await client.members.remove(added.id)
            await expectFailure(.notFound) { try await client.members.remove(added.id) }
        }
    }

    /// A second grant on the same keys replaces the first, and the name of the method says so.
    @Test(arguments: servers) func usersRolesAndPermissions(server: Server) async throws {
        try await withCluster(server, credentials: .root) { _, client in
            try await client.enableUsers()
            let auth = client.auth
            #expect(
                try await [auth.users(), auth.roles(), auth.roles(ofUser: "app")] == [
                    ["app", "root"], ["app", "root"], ["app"],
                ])
            let wanted = [
                Permission(.read, .all), Permission(.write, .prefix("app/")), Permission(.readWrite, .key("k")),
            ]
            for permission in wanted { try await auth.setPermission(permission, ofRole: "app") }
            #expect(try await auth.permissions(ofRole: "app") == wanted)
            try await auth.removePermission(for: .all, ofRole: "app")
            #expect(try await auth.permissions(ofRole: "app").count == 2)
            await expectFailure(.alreadyExists) { try await auth.addRole("app") }
            try await auth.revoke(role: "app", fromUser: "app")
            try await auth.deleteRole("app")
            try await auth.deleteUser("app")
            await expectFailure(.notFound) { try await auth.roles(ofUser: "app") }
            try await auth.disable()
            #expect(try await !auth.isEnabled())
        }
    }

    @Test func aRejectionNamesItsPluginAndItsRequest() async throws {
        let audit = TestCluster.Plugin(directory: counter + "/../../../../../../plugins/audit-log")
        try await TestCluster.run(options: .init(plugins: [.init(directory: counter), audit])) { cluster in
            let rejection = await #expect(throws: PolicyRejection.self) { try await cluster.client.put("k", "bad") }
            #expect(rejection?.plugin == "counter" && rejection?.message == "no leader: this value is bad")
            let id = try #require(rejection?.requestID)
            try await eventually { try await shell("grep -rl \(id) \(cluster.directory) || true").contains("audit") }
            #expect(try await cluster.client.callProcedure("counter/add", arguments: ["by": 2]).decode() == 2)
            await #expect(throws: PolicyRejection.self) { try await cluster.client.callProcedure("counter/add") }
            await expectFailure(.notFound) { try await cluster.client.callProcedure("counter/other") }
            #expect(try await cluster.client.plugins.status(of: cluster.endpoints[0]).description.contains("counter"))
        }
    }

    @Test func aPluginIsPushedActivatedAndRolledBack() async throws {
        try await withCluster(.moonraft(), size: 3) { _, client in
            let package = try PluginPackage(archive: Data(await shell("\"$MOONRAFT_BIN\" plugin pack \(counter)").utf8))
            try await client.plugins.activate(client.plugins.push([package], message: "why"))
            await #expect(throws: PolicyRejection.self) { try await client.put("k", "bad") }
            let set = try #require(try await client.plugins.sets().first)
            #expect(set.isActive && set.message == "why")
            #expect(try await client.plugins.download(set.packages[0]).files == package.files)
            let broken = try await client.plugins.push(
                [package], bindings: "[[plugin]]\nname = \"counter\"\nconfig = { no = 1 }")
            await expectFailure(.rejected) { try await client.plugins.activate(broken) }
            try await client.plugins.deactivate()
            try await client.put("k", "bad")
            try await client.plugins.rollBack()
            await #expect(throws: PolicyRejection.self) { try await client.put("k", "bad") }
        }
    }

    @Test func etcdHasNoPlugins() async throws {
        try await withCluster(.etcd()) { _, client in
            await expectFailure(.unsupported) { try await client.callProcedure("counter/add") }
        }
    }

    @Test func aMemberThatDoesNotStartShowsItsLog() async throws {
        let error = await #expect(throws: TestClusterError.self) {
            try await withCluster(.moonraft(), "--no-such-flag") { _, _ in }
        }
        #expect(error?.description.contains("no-such-flag") == true)
    }
}
