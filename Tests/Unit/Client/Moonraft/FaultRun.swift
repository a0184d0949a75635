import Foundation
import Moonraft
import Testing

/// The workload of Tests/Long/torture/library.py, which meanwhile kills, freezes and cuts off members, changes the
/// password, and takes its file away. In the end it restores a backup.
@Suite(.enabled(if: variables["FAULT_RUN_ENDPOINTS"] != nil, "Tests/Long/torture/library.py runs it")) struct FaultRun {
    private static let participants = 3

    private let endpoints = (variables["FAULT_RUN_ENDPOINTS"] ?? "").split(separator: ",").map(String.init)
    private let acknowledged = Log<Revision>()
    private let acknowledgedAt = Log<(revision: Revision, instant: ContinuousClock.Instant)>()
    private let unknownOutcomes = Log<Key>()
    /// The token of a lock when its body begins, and when it ends.
    private let bodies = Log<Revision>()
    private let lostLocks = Log<Revision>()

    private var isOver: Bool { FileManager.default.fileExists(atPath: variables["FAULT_RUN_END"] ?? "") }

    @Test func noEventIsMissedOrRepeatedAndNoBodiesOverlap() async throws {
        // Each begins with another member.
        let clients = try (0..<Self.participants).map { first in
            try makeClient((endpoints[first...] + endpoints[..<first]).map { try Endpoint($0) }) {
                $0.requestTimeout = .seconds(5)
                secure(&$0)
            }
        }
        let judge = try makeClient(endpoints.map { try Endpoint($0) }, secure)
        let start = try await judge.put("start", "")
        let watches = clients.map { client in Task { try await events(after: start, client) } }
        try await judge.withCache(of: .directory("k")) { cache in
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await checkAge(of: cache) }
                for (number, client) in clients.enumerated() {
                    group.addTask { try await write(as: number, client) }
                    group.addTask { try await lock(client) }
                }
            }
            let end = try await judge.put("k/end", "")
            let list = try await judge.list(.directory("k")).collect().keyValues
            #expect(try await Set(cache.wait { $0.revision >= end }.keyValues.values) == Set(list))
            // Each key is put once, so the store itself lists the events that there were.
            #expect(list.allSatisfy { $0.version == 1 }, "a write was applied twice")
            let expected = list.map(\.modRevision).sorted()
            #expect(Set(acknowledged.entries).isSubset(of: expected))
            #expect(
                expected.count - 1 - acknowledged.entries.count <= unknownOutcomes.entries.count,
                "a failed write had an effect")
            for watch in watches {
                let isExact = try await watch.value == expected
                #expect(isExact)
            }
            try await followRestore(cache, clients)
        }
        let isInTurn = bodies.entries == bodies.entries.sorted()
        #expect(isInTurn && !bodies.entries.isEmpty && !acknowledged.entries.isEmpty)
        print(
            "\(acknowledged.entries.count) writes, \(unknownOutcomes.entries.count) unknown outcomes, "
                + "\(bodies.entries.count / 2) lock bodies, \(lostLocks.entries.count) of them cancelled")
    }

    /// The backup has no keys. The cache must notice that by itself, and each client must replace its token.
    private func followRestore(_ cache: Cache, _ clients: [MoonraftClient]) async throws {
        try FileManager.default.removeItem(atPath: variables["FAULT_RUN_END"] ?? "")
        try await cache.wait { $0.keyValues.isEmpty }
        for (number, client) in clients.enumerated() {
            // The first attempt may still carry the old token, which etcd lets time out.
            let key: Key = "k/restored/\(number)"
            if (try? await client.put(key, "")) == nil { try await client.put(key, "") }
        }
        try await cache.wait { $0.keyValues.count == clients.count }
    }

    private func secure(_ configuration: inout ClientConfiguration) {
        configuration.tls = TLSOptions(trustRoots: .file(variables["FAULT_RUN_AUTHORITY"] ?? ""))
        configuration.cacheCheckInterval = .milliseconds(200)
        configuration.credentials = .passwordProvider(user: "app") {
            try String(contentsOfFile: variables["FAULT_RUN_PASSWORD"] ?? "", encoding: .utf8)
        }
    }

    /// The cache must have every write that had ended when it last claimed to be current.
    private func checkAge(of cache: Cache) async throws {
        var oldest = Duration.zero
        while !isOver {
            let now = ContinuousClock.now
            let age = cache.age
            let revision = cache.snapshot.revision
            let missing = acknowledgedAt.entries.reversed().prefix(1000).first {
                $0.instant < now - age && $0.revision > revision
            }
            #expect(missing == nil, "the cache is older than its age of \(age)")
            oldest = max(oldest, age)
            try await Task.sleep(for: .milliseconds(20))
        }
        print("the highest age of the cache was \(oldest)")
    }

    private func events(after start: Revision, _ client: MoonraftClient) async throws -> [Revision] {
        while true {
            do {
                return try await client.withWatch(.directory("k"), after: start) { watch in
                    var revisions: [Revision] = []
                    for try await event in watch {
                        revisions.append(event.revision)
                        if event.key == "k/end" { break }
                    }
                    return revisions
                }
            } catch MoonraftError.Code.unavailable {
                // The watch has not begun.
            }
        }
    }

    private func write(as writer: Int, _ client: MoonraftClient) async throws {
        for number in 0... {
            if isOver { return }
            let key: Key = "k/\(writer)/\(number)"
            do {
                let revision = try await client.put(key, "")
                acknowledged.add(revision)
                acknowledgedAt.add((revision, .now))
            } catch MoonraftError.Code.outcomeUnknown {
                unknownOutcomes.add(key)
            } catch MoonraftError.Code.unavailable, MoonraftError.Code.unauthenticated {}
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private func lock(_ client: MoonraftClient) async throws {
        while !isOver {
            do {
                try await client.withLock("job", ttl: .seconds(3)) { lock in
                    bodies.add(lock.fencingToken)
                    defer { bodies.add(lock.fencingToken) }
                    // Some bodies are longer than the TTL.
                    try? await Task.sleep(for: .milliseconds(Int.random(in: 0..<4) == 0 ? 5000 : 100))
                    if Task.isCancelled { lostLocks.add(lock.fencingToken) }
                }
            } catch MoonraftError.Code.leaseLost, MoonraftError.Code.unavailable, MoonraftError.Code.unauthenticated {
                try await Task.sleep(for: .milliseconds(20))
            }
        }
    }
}
