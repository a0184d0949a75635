import Foundation
import Moonraft
import MoonraftTesting
import Testing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct FailureTests {
    @Test(arguments: servers) func aConnectionIsReplacedBeforeItsStreamIDsRunOut(server: Server) async throws {
        try await withCluster(server) { cluster, _ in
            let link = try await Link(to: cluster.members[0])
            let client = try makeClient([link.endpoint]) { $0.maxCallsPerConnection = 10 }
            try await client.withWatch(.all) { watch in
                let channelsAtFirst = link.channelCount
                try await withThrowingDiscardingTaskGroup { group in
                    for writer in 0..<3 {
                        group.addTask { for number in 0..<20 { try await client.put("\(writer)/\(number)", "") } }
                    }
                }
                #expect(link.channelCount > channelsAtFirst)
                #expect(Set(try await watch.take(60)).count == 60)
            }
        }
    }

    @Test(arguments: servers) func aLockAndAWatchSurviveTheLossOfEachMember(server: Server) async throws {
        try await withCluster(server, size: 3) { cluster, _ in
            let client = try makeClient(cluster.endpoints)
            try await client.withLock("job", ttl: .seconds(20)) { lock in
                try await client.withWatch(.key("k")) { watch in
                    for member in cluster.members {
                        if member === cluster.members[1] { await member.freeze() } else { await member.kill() }
                        // A read finds a member that has a leader, so the outcome of the write is known.
                        _ = try await client.get("k")
                        #expect(try await client.transaction(if: lock.isHeld) { Put("k", "\(member.name)") }.succeeded)
                        #expect(try await watch.take(1) == ["k=\(member.name)"])
                        await member.thaw()
                        try await member.start()
                    }
                }
            }
        }
    }

    @Test(arguments: servers) func aWriteLeavesAMemberWithoutALeader(server: Server) async throws {
        try await withCluster(server, size: 3) { broken, _ in
            for member in broken.members.dropFirst() { await member.kill() }
            try await eventually { try await broken.members[0].client.maintenance.status().leader == nil }
            let alone = try makeClient([broken.endpoints[0]]) { $0.requestTimeout = .seconds(2) }
            let error = await expectFailure(.unavailable) { try await alone.get("k") }
            #expect(error?.message.contains("no leader") == true)
            #expect(try await broken.members[0].client.get("k", consistency: .serializable) == nil)
            try await withCluster(server) { healthy, client in
                try await makeClient([broken.endpoints[0]] + healthy.endpoints).put("k", "2")
                #expect(try await client.get("k")?.value == "2")
            }
        }
    }

    @Test(arguments: servers) func aWriteWhoseResponseIsLostIsNotRepeated(server: Server) async throws {
        try await withCluster(server) { cluster, _ in
            let link = try await Link(to: cluster.members[0])
            let client = try makeClient([link.endpoint] + cluster.endpoints)
            _ = try await client.get("k")
            link.fail(.losesResponses)
            async let read = client.count(.all)
            await expectFailure(.outcomeUnknown) { try await client.put("k", "once") }
            _ = try await read
            #expect(try await client.get("k")?.version == 1)
        }
    }

    @Test func aRefusedConnectionIsReportedWithItsCause() async throws {
        let nobody = [try Endpoint("127.0.0.1:1")]
        let impatient = try makeClient(nobody) {
            $0.waitsForConnection = false
            $0.requestTimeout = .seconds(3600)
        }
        let error = await expectFailure(.unavailable) { try await impatient.put("k", "") }
        #expect(error?.message == "no connection to 127.0.0.1:1: Connection refused")
        let patient = try makeClient(nobody) { $0.requestTimeout = .seconds(2) }
        let late = await expectFailure(.unavailable) { try await patient.withWatch(.all) { _ in } }
        #expect(late?.message.contains("Connection refused") == true)
    }

    /// Some clients cannot connect while authentication is off, or do not log in again when a token has ended.
    @Test(arguments: servers) func aPasswordWorksBeforeAndAfterEveryChangeOfTokens(server: Server) async throws {
        try await withCluster(server, credentials: .root) { cluster, root in
            let client = try makeClient(cluster.endpoints) { $0.credentials = .app }
            try await client.put("app/k", "before")
            try await root.enableUsers()
            try await client.withWatch(.prefix("app/")) { watch in
                // This ends the user's tokens, and so does a restart.
                try await root.auth.changePassword(ofUser: "app", to: "app")
                try await client.put("app/k", "changed")
                try await cluster.crashAndRestart()
                try await client.withLock("app/job") { _ in _ = try await client.put("app/k", "restarted") }
                #expect(
                    try await watch.take(3).filter { $0.hasPrefix("app/k") } == ["app/k=changed", "app/k=restarted"])
            }
            await expectFailure(.permissionDenied) { try await client.get("secret") }
            let stranger = try makeClient(cluster.endpoints) { $0.credentials = .password(user: "app", password: "no") }
            await expectFailure(.unauthenticated) { try await stranger.get("app/k") }
        }
    }

    /// In etcd, any change of users or roles invalidates all JWTs.
    @Test(arguments: servers) func aNewUserDoesNotStopClientsWithJWTs(server: Server) async throws {
        let files = try await Certificates()
        let token = "--auth-token=jwt,priv-key=\(files.path)/app.key,sign-method=ES256"
        try await withCluster(server, token, credentials: .root) { cluster, root in
            try await root.enableUsers()
            let client = try makeClient(cluster.endpoints) { $0.credentials = .app }
            for name in ["b", "c"] {
                try await client.put("app/k", "")
                try await root.auth.addUser(name, password: nil)
            }
            #expect(try await client.get("app/k")?.version == 2)
        }
    }

    @Test(arguments: servers) func mutualTLSNamesTheUserAndEachMistakeHasItsCause(server: Server) async throws {
        let files = try await Certificates()

        try await TestCluster.run(options: .init(server: server, arguments: files.flags, tls: files.options("root"))) {
            cluster in
            func client(_ change: (inout TLSOptions) -> Void) throws -> MoonraftClient {
                var tls = files.options("app")
                change(&tls)
                return try makeClient(cluster.endpoints) {
                    $0.tls = tls
                    $0.requestTimeout = .seconds(3600)
                }
            }
            func cause(_ change: (inout TLSOptions) -> Void) async -> String {
                await expectFailure(.tls) { try await client(change).get("app/k") }?.message ?? ""
            }
            try await cluster.client.enableUsers()
            try await client { _ in }.put("app/k", "")
            await expectFailure(.permissionDenied) { try await client { _ in }.put("k", "") }
            #expect(await cause { $0.trustRoots = nil }.contains("not signed by a trusted authority"))
            #expect(await cause { $0.serverName = "other.example" }.contains("not valid for other.example"))
            #expect(await cause { $0.identity = nil }.contains("certificate"))
            #expect(
                await cause { $0.identity?.privateKey = .file("\(files.path)/root.key") }.contains("is not the key"))
        }
    }
}
