import Foundation
import Moonraft
import Testing

/// The workload of Tests/torture/library.py, which meanwhile kills, freezes and cuts off members.
@Suite(.enabled(if: variables["FAULT_RUN_ENDPOINTS"] != nil, "Tests/torture/library.py runs it")) struct FaultRun {
    private static let participants = 3

    private let endpoints = (variables["FAULT_RUN_ENDPOINTS"] ?? "").split(separator: ",").map(String.init)
    private let acknowledged = Log<Revision>()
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
            }
        }
        let judge = try MoonraftClient(endpoints: endpoints)
        let start = try await judge.put("start", "")
        let watches = clients.map { client in Task { try await events(after: start, client) } }
        try await judge.withCache(of: .directory("k")) { cache in
            try await withThrowingDiscardingTaskGroup { group in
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
        }
        let isInTurn = bodies.entries == bodies.entries.sorted()
        #expect(isInTurn && !bodies.entries.isEmpty && !acknowledged.entries.isEmpty)
        print(
            "\(acknowledged.entries.count) writes, \(unknownOutcomes.entries.count) unknown outcomes, "
                + "\(bodies.entries.count / 2) lock bodies, \(lostLocks.entries.count) of them cancelled")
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
                acknowledged.add(try await client.put(key, ""))
            } catch MoonraftError.Code.outcomeUnknown {
                unknownOutcomes.add(key)
            } catch MoonraftError.Code.unavailable {}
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
            } catch MoonraftError.Code.leaseLost, MoonraftError.Code.unavailable {}
        }
    }
}
