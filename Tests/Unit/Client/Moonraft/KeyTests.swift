import Foundation
import Moonraft
import Testing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct KeyTests {
    private struct Settings: Codable, Equatable {
        var color = "blue"
        var count = 0
    }

    @Test(arguments: servers) func valuesComeBackAsTheyWerePut(server: Server) async throws {
        try await withCluster(server) { _, client in
            let key = Key(bytes: Data([0xFD, 0, 0xFF]))
            let value = Value(bytes: Data([0xFF, 0x0A]))
            let first = try await client.put(key, value)
            try await client.put(key, "")
            #expect(try await client.get(key, at: first)?.value == value)
            #expect(try await client.get(key).map { [$0.version, $0.createRevision.rawValue] } == [2, first.rawValue])
            try await client.put("settings", json: Settings())
            #expect(try await client.get("settings", as: Settings.self) == Settings())
            let error = await expectFailure(.undecodable) { try await client.get("settings", as: Int.self) }
            #expect(error?.localizedDescription.contains("the value of settings is no Int") == true)
            try await client.put("brief", "", ttl: .seconds(600))
            #expect(try await client.get("brief")?.lease != nil)
            #expect(try await [client.delete(key), client.delete(key)] == [true, false])
            #expect(try await client.get(key) == nil)
            await expectFailure(.futureRevision) { try await client.get(key, at: Revision(99)) }
            await expectFailure(.invalidArgument) { try await client.put("large", Value(bytes: Data(count: 3 << 20))) }
        }
    }

    /// A naive end of the range would also cover the keys after such a prefix.
    @Test(arguments: servers) func aPrefixThatEndsWith255LeavesItsNeighboursAlone(server: Server) async throws {
        try await withCluster(server) { _, client in
            let keys = [[0x61, 0xFF], [0x61, 0xFF, 0xFF, 1], [0x62], [0xFF, 0xFF]].map { Key(bytes: Data($0)) }
            for key in keys { try await client.put(key, "") }
            #expect(try await client.delete(.prefix(keys[0])) == 2)
            #expect(try await client.keys(.prefix(Key(bytes: Data([0xFF])))) == [keys[3]])
            #expect(try await client.delete(.from("b", upTo: "")) == 0)
            await expectFailure(.invalidArgument) { try await client.delete(.prefix("")) }
            #expect(try await client.delete(.all) == 2)
        }
    }

    @Test(arguments: servers) func aListKeepsItsRevisionFromPageToPage(server: Server) async throws {
        try await withCluster(server) { _, client in
            for name in ["a", "a\0", "b", "c", "d"] { try await client.put("k/\(name)", "old") }
            var seen: [String] = []
            for try await pair in client.list(.directory("k"), pageSize: 1) {
                seen.append("\(pair.key)=\(pair.value)")
                try await client.put("k/d", "new")
                try await client.delete("k/c")
            }
            #expect(seen == ["k/a=old", "k/a\0=old", "k/b=old", "k/c=old", "k/d=old"])
            await expectFailure(.compacted) {
                for try await _ in client.list(.all, pageSize: 1) {
                    try await client.maintenance.compact(to: client.put("z", ""))
                }
            }
        }
    }

    /// grpc-swift accepts 4 MiB by default.
    @Test(arguments: servers) func largeResponsesArrive(server: Server) async throws {
        try await withCluster(server) { _, client in
            for number in 1...6 { try await client.put("k\(number)", Value(bytes: Data(count: 1_000_000))) }
            #expect(try await client.keys().count == 6)
            let events = try await client.withWatch(.all, after: Revision(1)) { try await $0.take(6) }
            #expect(events.map { $0.prefix(2) } == ["k1", "k2", "k3", "k4", "k5", "k6"])
        }
    }

    /// etcd sends a ping for each request, and SwiftNIO accepts 200 in 30 seconds.
    @Test(arguments: servers) func thePingsOfABusyServerDoNotCloseTheConnection(server: Server) async throws {
        try await withCluster(server) { cluster, _ in
            let link = try await Link(to: cluster.members[0])
            let client = try MoonraftClient(configuration: .init(endpoints: [link.endpoint]))
            try await client.put("k", "first")
            let connections = link.channelCount
            for number in 1...300 { try await client.put("k", "\(number)") }
            #expect(link.channelCount == connections)
        }
    }

    @Test(arguments: servers) func aTransactionRunsOneBranch(server: Server) async throws {
        try await withCluster(server) { _, client in
            let created = try await client.transaction(if: .empty(.prefix("k"))) {
                for number in 1...3 { Put("k\(number)", "\(number)") }
            }
            #expect(created.succeeded && created.revision == Revision(2))
            let second = try await client.transaction(if: .exists("k1"), .existingValue(of: "k2", .greater, "2")) {
                Delete(.prefix("k"))
            } else: {
                Delete("k3")
                Transaction(if: [.absent("k9")]) { Get(.prefix("k")) }
            }
            #expect(!second.succeeded && second.keyValues.map(\.key) == ["k1", "k2"] && second["k2"]?.value == "2")
            // Every compare of a missing value fails, and the name of the condition says so.
            #expect(try await !client.transaction(if: .existingValue(of: "k9", .notEqual, "x")) {}.succeeded)
            #expect(try await [client.create("k1", ""), client.create("k9", "")] == [false, true])
        }
    }

    /// A plain put removes the key's lease.
    @Test(arguments: servers) func changingAValueKeepsItsLease(server: Server) async throws {
        try await withCluster(server) { _, client in
            let lease = try await client.leases.grant(ttl: .seconds(600))
            try await client.put("k", "1", lease: lease)
            let old = try #require(try await client.get("k"))
            #expect(try await [client.replace(old, with: "2"), client.replace(old, with: "3")] == [true, false])
            #expect(try await client.update("k", default: 0) { $0 += 5 } == 7)
            #expect(try await client.leases.status(of: lease, includesKeys: true)?.keys == ["k"])
        }
    }

    @Test(arguments: servers) func concurrentTransfersLoseNothing(server: Server) async throws {
        try await withCluster(server) { _, client in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<20 {
                    group.addTask {
                        try await client.atomically { transaction in
                            let from = try await transaction.get("from", as: Int.self) ?? 0
                            let to = try await transaction.get("to", as: Int.self) ?? 0
                            #expect(from + to == 0)
                            try transaction.put("from", json: from - 1)
                            try transaction.put("to", json: to + 1)
                        }
                    }
                }
            }
            #expect(try await client.get("to", as: Int.self) == 20)
            await expectFailure(.conflict) {
                try await client.atomically(maxAttempts: 2) { transaction in
                    _ = try await transaction.get("to")
                    try await client.put("to", "0")
                    transaction.delete("from")
                }
            }
            #expect(try await client.get("from", as: Int.self) == -20)
        }
    }

    /// etcd responds to such a renewal with a TTL of 0, and not with an error.
    @Test(arguments: servers) func renewingAnEndedLeaseThrows(server: Server) async throws {
        try await withCluster(server) { cluster, client in
            let lease = try await client.leases.grant(ttl: .milliseconds(59_500))
            #expect(try await client.leases.renew(lease) == .seconds(60))
            #expect(try await client.leases.list() == [lease])
            try await shell("\"$ETCDCTL_BIN\" --endpoints \(cluster.endpoints[0]) lease revoke \(lease)")
            await expectFailure(.notFound) { try await client.leases.renew(lease) }
            await expectFailure(.notFound) { try await client.leases.revoke(lease) }
            #expect(try await client.leases.status(of: lease) == nil)
        }
    }
}
