import Moonraft
import MoonraftTesting
import Testing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct WatchTests {
    @Test(arguments: servers) func aWatchContinuesAListAndGroupsByRevision(server: Server) async throws {
        try await withCluster(server) { _, client in
            try await client.put("k/a", "1")
            let list = try await client.list(.directory("k")).collect()
            _ = try await client.transaction {
                Delete("k/a")
                Put("k/b", "2")
            }
            try await client.put("k/c", "3")
            try await client.withWatch(.directory("k"), after: list.revision, includesPrevious: true) { watch in
                let batch = try #require(try await watch.batches.next())
                #expect(batch.events.map(\.isDelete) == [true, false] && batch.events[0].previous?.value == "1")
                #expect(try await watch.take(1) == ["k/c=3"])
            }
        }
    }

    @Test(arguments: servers) func aWatchResumesAfterARestart(server: Server) async throws {
        try await withCluster(server) { cluster, client in
            try await client.withWatch(.all) { watch in
                try await client.put("a", "1")
                #expect(try await watch.take(1) == ["a=1"])
                try await cluster.crashAndRestart()
                try await client.put("b", "2")
                #expect(try await watch.take(1) == ["b=2"])
            }
        }
    }

    /// While etcd catches up, it sends 1,000 revisions at a time, each time with its newest revision in the header.
    @Test(arguments: servers) func aWatchThatBreaksWhileItCatchesUpSkipsNothing(server: Server) async throws {
        try await withCluster(server) { cluster, _ in
            let count = 2500
            let link = try await Link(to: cluster.members[0])
            // So many calls of a debug build would starve the other suites, which share its threads.
            try await shell(
                """
                curl --silent --fail --noproxy '*' --parallel --data '{"key": "aw=="}' \
                    'http://\(cluster.endpoints[0].authority)/v3/kv/put?[1-\(count)]'
                """)
            try await makeClient([link.endpoint]).withWatch(.all, after: Revision(1)) { watch in
                for version in 1...count {
                    try #require(try await watch.next().current?.version == Int64(version))
                    if version % 600 == 1 { link.repair() }
                }
            }
        }
    }

    @Test(arguments: servers) func aWatchNoticesASilentConnection(server: Server) async throws {
        try await withCluster(server) { cluster, client in
            let link = try await Link(to: cluster.members[0])
            let watcher = try makeClient([link.endpoint] + cluster.endpoints)
            // After a call has ended, the keepalive of grpc-swift would stay off.
            _ = try await watcher.get("k")
            try await watcher.withWatch(.all) { watch in
                link.fail(.silent)
                try await client.put("k", "1")
                #expect(try await watch.take(1) == ["k=1"])
            }
        }
    }

    /// etcd 3.5.1 accepts a watch at the compacted revision, but omits a delete that was made there.
    @Test(arguments: servers) func aDeleteAtTheCompactedRevisionIsNotLostInSilence(server: Server) async throws {
        try await withCluster(server) { _, client in
            let known = try await client.put("k", "1")
            try await client.delete("k")
            try await client.maintenance.compact(to: Revision(3), waitsForRemoval: true)
            try await client.put("later", "")
            let error = await expectFailure(.compacted) {
                try await client.withWatch(.all, after: known) { try await $0.next() }
            }
            #expect(error?.compactRevision == Revision(3))
            #expect(try await client.withWatch(.all, after: Revision(3)) { try await $0.take(1) } == ["later="])
        }
    }

    /// A restored etcd continues at the revision of its backup, so a watch that resumes would miss writes.
    @Test(arguments: servers, [0, 5])
    func aRestoreEndsAWatchAndRefillsACache(server: Server, writesAfterwards: Int) async throws {
        try await withCluster(server) { cluster, client in
            try await client.put("kept", "1")
            let restore = try await cluster.members[0].backUp(server)
            let link = try await Link(to: cluster.members[0])
            let watcher = try makeClient([link.endpoint])
            try await watcher.withCache(of: .all) { cache in
                try await watcher.withWatch(.all) { watch in
                    try await client.put("lost", "2")
                    _ = try await (watch.next(), cache.wait { $0["lost"] != nil })
                    link.fail(.cut)
                    try await restore()
                    for _ in 0..<writesAfterwards { try await client.put("kept", "1") }
                    link.repair()
                    // Moonraft raises and compacts the revision of a backup.
                    await expectFailure(server == .etcd() ? .historyChanged : .compacted) { try await watch.next() }
                    #expect(try await cache.wait { $0["lost"] == nil }["kept"] == "1")
                }
            }
        }
    }

    @Test(arguments: servers) func aCacheListsAgainAfterACompaction(server: Server) async throws {
        try await withCluster(server) { cluster, client in
            let link = try await Link(to: cluster.members[0])
            try await client.put("k/old", "1")
            try await makeClient([link.endpoint]).withCache(of: .directory("k")) { cache in
                link.fail(.cut)
                try await eventually { !cache.isConnected }
                try await client.delete("k/old")
                try await client.maintenance.compact(to: client.put("k/new", "2"))
                #expect(cache["k/old"] == "1")
                link.repair()
                #expect(try await Array(cache.wait { $0["k/new"] != nil }.keyValues.keys) == ["k/new"])
                let revision = try await client.put("k/next", "3")
                #expect(try await cache.wait { $0.revision >= revision }["k/next"] == "3" && cache.isConnected)
            }
        }
    }

    /// In etcd 3.5.1, a denied watch silences the first watch on the same connection.
    @Test(arguments: servers) func aDeniedWatchLeavesTheOthersAlone(server: Server) async throws {
        try await withCluster(server, credentials: .app) { _, client in
            try await client.enableUsers()
            try await client.withWatch(.prefix("app/")) { watch in
                await expectFailure(.permissionDenied) { try await client.withWatch(.prefix("secret/")) { _ in } }
                try await client.put("app/k", "1")
                #expect(try await watch.take(1) == ["app/k=1"])
            }
        }
    }

    /// Current etcd names no limit on streams, and SwiftNIO then allows 100.
    @Test(arguments: servers) func moreWatchesThanStreamsDoNotBlockRequests(server: Server) async throws {
        try await TestCluster.run(
            options: .init(server: server, arguments: server == .etcd() ? [] : ["--max-concurrent-streams=20"])
        ) { cluster in
            let client = cluster.client
            let started = Log<Void>()
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<250 {
                    group.addTask {
                        try await client.withWatch(.all) { watch in
                            started.add(())
                            _ = try await watch.next()
                        }
                    }
                }
                try await eventually { started.entries.count == 250 }
                try await client.put("k", "")
            }
        }
    }

    @Test func aWatchNeverEndsWithoutAnError() async throws {
        try await withCluster(.moonraft()) { cluster, client in
            let escaped = try await client.withWatch(.all) { $0 }
            await expectFailure(.closed) { try await escaped.next() }
            let started = OneShot<Void>()
            let task = Task {
                try await client.withWatch(.all) { watch in
                    started.resolve(())
                    for try await _ in watch {}
                }
            }
            await started.wait()
            task.cancel()
            await #expect(throws: CancellationError.self) { try await task.value }
            await expectFailure(.closed) {
                try await client.withWatch(.all) { watch in
                    client.close()
                    return try await watch.next()
                }
            }
        }
    }
}
