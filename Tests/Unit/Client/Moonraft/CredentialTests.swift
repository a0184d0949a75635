// A client that runs for months: its provider fails, its password changes, authentication is enabled, the cluster is restored.

import Moonraft
import MoonraftTesting
import Testing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct CredentialTests {
    private struct Unreadable: Error {}

    /// The provider returns the last entry, and throws if that is nil.
    private func client(
        _ cluster: TestCluster, passwords: Log<String?>, asked: Log<Void> = Log(), grace: Duration = .seconds(60)
    )
        throws -> MoonraftClient
    {
        try makeClient(cluster.endpoints) {
            $0.credentialsGracePeriod = grace
            $0.credentials = .passwordProvider(user: "app") {
                asked.add(())
                guard let password = passwords.last ?? nil else { throw Unreadable() }
                return password
            }
        }
    }

    @Test(arguments: servers, [nil, "outdated"]) func scopesRideOutFailingCredentials(
        server: Server, meanwhile: String?
    ) async throws {
        try await withCluster(server, credentials: .root) { cluster, root in
            try await root.enableUsers()
            let passwords = Log<String?>()
            let asked = Log<Void>()
            passwords.add("app")
            let client = try client(cluster, passwords: passwords, asked: asked)
            try await client.withRegistration(of: ServiceInstance(address: "a:1"), in: "app/service", ttl: .seconds(3))
            {
                try await client.withCache(of: .prefix("app/k")) { cache in
                    try await client.withWatch(.prefix("app/k")) { watch in
                        passwords.add(meanwhile)
                        try await root.auth.changePassword(ofUser: "app", to: "new")
                        try await cluster.crashAndRestart()
                        try await eventually { asked.entries.count > 8 }
                        await expectFailure(.unauthenticated) { try await client.get("app/k") }

                        passwords.add("new")
                        try await root.put("app/k", "1")
                        try await cache.wait { $0["app/k"] == "1" }
                        #expect(try await watch.take(1) == ["app/k=1"])
                        try await eventually { try await root.instances(of: "app/service").count == 1 }
                    }
                }
            }
        }
    }

    @Test(arguments: servers) func aCacheThatCannotGoOnEndsItsBody(server: Server) async throws {
        try await withCluster(server, credentials: .root) { cluster, root in
            try await root.enableUsers()
            let passwords = Log<String?>()
            passwords.add("app")
            await expectFailure(.unauthenticated) {
                try await client(cluster, passwords: passwords, grace: .milliseconds(300)).withCache(
                    of: .prefix("app/")
                ) { _ in
                    passwords.add(nil)
                    try await root.auth.changePassword(ofUser: "app", to: "new")
                    try await cluster.crashAndRestart()
                    try await untilCancelled()
                }
            }
        }
    }

    @Test func aProviderThatNeverReturnsIsAskedAgain() async throws {
        try await withCluster(.moonraft(), credentials: .root) { cluster, root in
            try await root.enableUsers()
            let asked = Log<Void>()
            let stuck = OneShot<Void>()
            defer { stuck.resolve(()) }
            let client = try makeClient(cluster.endpoints) {
                $0.requestTimeout = .seconds(1)
                $0.credentials = .passwordProvider(user: "app") {
                    asked.add(())
                    // This wait ignores the cancellation of the provider.
                    if asked.entries.count == 1 { await Task { await stuck.wait() }.value }
                    return "app"
                }
            }
            try await eventually { (try? await client.put("app/k", "")) != nil }
            #expect(asked.entries.count >= 2)
        }
    }

    @Test(arguments: servers) func aPasswordBesideACertificateIsUsedOnceAuthenticationIsEnabled(server: Server)
        async throws
    {
        let files = try await Certificates()
        try await TestCluster.run(options: .init(server: server, arguments: files.flags, tls: files.options("root"))) {
            cluster in
            let client = try makeClient(cluster.endpoints) {
                $0.tls = files.options("server")
                $0.credentials = .app
            }
            try await client.put("app/k", "before")
            try await cluster.client.enableUsers()
            try await client.put("app/k", "after")
            await expectFailure(.permissionDenied) { try await client.put("other", "") }
        }
    }

    @Test func aTimeoutDoesNotCostAGoodToken() async throws {
        try await withCluster(.moonraft(), credentials: .root) { cluster, root in
            try await root.enableUsers()
            let asked = Log<Void>()
            let client = try makeClient(cluster.endpoints) {
                $0.requestTimeout = .seconds(1)
                $0.credentials = .passwordProvider(user: "app") {
                    asked.add(())
                    guard asked.entries.count == 1 else { throw Unreadable() }
                    return "app"
                }
            }
            try await eventually { (try? await client.put("app/k", "1")) != nil }
            await cluster.members[0].freeze()
            await #expect(throws: MoonraftError.self) { try await client.get("app/k") }
            await cluster.members[0].thaw()
            try await eventually { asked.entries.count > 1 }
            try await eventually { (try? await client.get("app/k"))?.value == "1" }
        }
    }

    @Test(arguments: servers) func aTokenFromBeforeARestoreIsReplaced(server: Server) async throws {
        try await withCluster(server, credentials: .root) { cluster, root in
            try await root.enableUsers()
            let restore = try await cluster.members[0].backUp(server)
            // etcd's token has the index of the log, which the restored member will not reach.
            for _ in 0..<50 { try await root.put("k", "") }
            let client = try makeClient(cluster.endpoints) {
                $0.credentials = .app
                $0.requestTimeout = .seconds(1)
            }
            try await client.put("app/k", "")
            try await restore()
            try await eventually { (try? await client.count(.prefix("app/"))) == 0 }
        }
    }
}
