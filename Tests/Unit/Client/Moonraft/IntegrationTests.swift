// What a service needs to fit the client in: namespaces, its own event loops, logs, traces, metrics, and fakes.

import CoreMetrics
import InMemoryTracing
import Logging
import MetricsTestKit
import Moonraft
import MoonraftTesting
import NIOPosix
import Testing
import Tracing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct IntegrationTests {
    @Test(arguments: servers) func aNamespaceHidesItsPrefixAndAllOtherKeys(server: Server) async throws {
        try await withCluster(server) { cluster, plain in
            for key in ["team", "team0", "zebra"] { try await plain.put(key, "outside") }
            let client = try makeClient(cluster.endpoints) { $0.namespace = "team/" }
            try await client.withWatch(.all) { watch in
                #expect(try await client.create("a", "1"))
                let result = try await client.transaction(if: .absent("b")) {
                    Put("b", "2")
                    Get("a")
                }
                #expect(result["a"]?.value == "1")
                #expect(try await watch.take(2) == ["a=1", "b=2"])
            }
            try await client.withLock("job") { lock in
                let stored = try await plain.get("team/" + lock.key)
                #expect(stored != nil)
            }
            #expect(try await client.list(.all, pageSize: 1).collect().keyValues.map(\.key) == ["a", "b"])
            #expect(try await client.delete(.all) == 2)
            #expect(try await plain.keys() == ["team", "team0", "zebra"])
        }
    }

    @Test(arguments: servers) func endpointsFollowTheMemberList(server: Server) async throws {
        try await withCluster(server, size: 3) { cluster, _ in
            let client = try makeClient([cluster.members[0].endpoint]) { $0.endpointSyncInterval = .milliseconds(50) }
            try await eventually { client.channel.endpointCount == 3 }
            await cluster.members[0].stop()
            #expect(try await client.get("k") == nil)
        }
    }

    @Test(arguments: servers) func aCacheSaysHowOldItMayBe(server: Server) async throws {
        try await withCluster(server) { cluster, other in
            let link = try await Link(to: cluster.members[0])
            let client = try makeClient([link.endpoint]) { $0.cacheCheckInterval = .milliseconds(50) }
            try await client.withCache(of: .directory("k")) { cache in
                link.fail(.silent)
                try await other.put("k/a", "1")
                let written = ContinuousClock.now
                // The watch must prove that it has passed this revision, although it has no event for it.
                try await other.put("unwatched", "")
                try await eventually { !cache.isConnected }
                let since = ContinuousClock.now - written
                #expect(cache.age > since)

                link.repair()
                try await eventually { cache.age < .now - written - .seconds(1) }
                // The tests' etcd is older than 3.5.13, so it may report progress ahead of the events.
                if server == .etcd() { try await cache.wait { $0["k/a"] != nil } }
                #expect(cache["k/a"] == "1")
            }
        }
    }

    /// The health check of the connection is switched off, because a member that only stops applying would pass it.
    @Test(arguments: servers) func aCacheLeavesAMemberThatHasStoppedApplying(server: Server) async throws {
        try await withCluster(server, size: 3) { cluster, _ in
            let client = try makeClient(cluster.endpoints) {
                $0.cacheCheckInterval = .milliseconds(100)
                $0.keepaliveTime = .seconds(3600)
                $0.keepaliveTimeout = .milliseconds(500)
            }
            try await client.withCache(of: .directory("k")) { cache in
                await cluster.members[0].freeze()
                try await eventually { (try? await cluster.members[1].client.put("k/a", "1")) != nil }
                try await cache.wait { $0["k/a"] == "1" }
                await cluster.members[0].thaw()
            }
        }
    }

    @Test func aRejectedCertificateIsLoggedOnceAsAWarning() async throws {
        let files = try await Certificates()
        try await TestCluster.run(options: .init(arguments: files.flags, tls: files.options("root"))) { cluster in
            let warnings = Log<String>()
            let client = try makeClient(
                cluster.endpoints, logger: Logger(label: "test") { _ in Warnings(lines: warnings) }
            ) {
                $0.tls = files.options("app")
                $0.tls?.trustRoots = .file("\(files.path)/root.crt")
            }
            for _ in 0..<3 { await expectFailure(.tls) { try await client.get("k") } }
            #expect(warnings.entries.count == 1 && warnings.last?.contains("not signed by a trusted authority") == true)
        }
    }

    @Test func callsRunOnTheGivenGroupAndAreTracedAndMeasured() async throws {
        let tracer = InMemoryTracer()
        let metrics = TestMetrics()
        InstrumentationSystem.bootstrap(tracer)
        MetricsSystem.bootstrap(metrics)
        let group = MultiThreadedEventLoopGroup.singleton.next()
        try await withCluster(.moonraft()) { cluster, _ in
            let client = try makeClient(cluster.endpoints) { $0.eventLoopGroup = group }
            let trace = await withSpan("request") { span in
                await expectFailure(.futureRevision) { try await client.get("k", at: Revision(99)) }
                return span.context.inMemorySpanContext?.traceID
            }
            let span = try #require(tracer.finishedSpans.first { $0.traceID == trace && $0.kind == .client })
            #expect(span.operationName == "etcdserverpb.KV/Range" && span.status?.code == .error)
            let timer = try metrics.expectTimer(
                "moonraft_client_request_duration", [("method", "Range"), ("code", "outOfRange")])
            #expect(!timer.values.isEmpty)
            #expect(client.channel.currentEventLoop === group)
        }
    }

    @Test func stringsAreKeysAndValuesForTheClientAndForAFake() async throws {
        func remember(_ name: String, _ color: String, in store: some KeyValueStore) async throws -> String? {
            try await store.put(name, color)
            return try await store.get(name)?.value.string
        }
        #expect(try await remember("a", "blue", in: Fake()) == "blue")
        try await withCluster(.moonraft()) { _, client in
            let (name, color) = ("b", "red")
            try await client.put(name, color)
            try await client.put(Key(name), color, ttl: .seconds(60))
            #expect(try await remember("a", "blue", in: client) == "blue")
            #expect(try await client.delete(name))
        }
    }
}

private struct Warnings: LogHandler {
    let lines: Log<String>
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.warning

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) { lines.add("\(event.message) \(event.metadata ?? [:])") }
}

private actor Fake: KeyValueStore {
    private var pairs: [Key: KeyValue] = [:]

    func get(_ key: Key) -> KeyValue? { pairs[key] }
    func keyValues(in range: KeyRange) -> [KeyValue] {
        pairs.values.filter { range.contains($0.key) }.sorted { $0.key < $1.key }
    }

    func put(_ key: Key, _ value: Value, lease: LeaseID?) -> Revision {
        pairs[key] = KeyValue(key: key, value: value, lease: lease)
        return Revision(1)
    }

    func create(_ key: Key, _ value: Value, lease: LeaseID?) -> Bool {
        pairs[key] == nil && put(key, value, lease: lease) == Revision(1)
    }
    func replace(_ old: KeyValue, with value: Value) -> Bool {
        pairs[old.key] == old && put(old.key, value, lease: old.lease) == Revision(1)
    }
    func delete(_ range: KeyRange) -> Int {
        keyValues(in: range).compactMap { pairs.removeValue(forKey: $0.key) }.count
    }
}
