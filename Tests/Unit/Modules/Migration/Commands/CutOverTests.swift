// A whole migration between two scripted servers: at no moment do both accept writes, and nothing unproven is opened.

import Foundation
import MoonraftBolt
import MoonraftCryptography
import MoonraftDisk
import MoonraftKVCodec
import MoonraftWire
import Testing

@testable import MoonraftCommandFixture

@Suite struct CutOverTests {
    private let console: Console
    private let etcd: ScriptedServer
    private var target: ScriptedServer { console.server }
    private let alarm = "memberID: \(0x6D6F_6F6E_7261_6674) alarm: CORRUPT"

    /// Keys `a`, `b` and `c` were put at revisions 2 to 4, `b` was deleted at 5, and `a` was put again at 6.
    private static let history: [(revision: UInt8, key: UInt8, isDeleted: Bool)] = [
        (2, 0x61, false), (3, 0x62, false), (4, 0x63, false), (5, 0x62, true), (6, 0x61, false),
    ]

    private static func pair(at revision: UInt8) -> (key: [UInt8], value: [UInt8]) {
        let key: [UInt8] = [0, 0, 0, 0, 0, 0, 0, revision, 0x5F, 0, 0, 0, 0, 0, 0, 0, 0]
        guard let change = history.first(where: { $0.revision == revision }) else { return (key, []) }
        return change.isDeleted
            ? (key + [0x74], [10, 1, change.key]) : (key, [10, 1, change.key, 16, 2, 24, revision, 32, 1])
    }

    /// etcd's HashKV of these records: CRC-32C of the bucket's name and all pairs.
    private static func hash(_ revisions: [UInt8]) -> UInt32 {
        let bytes = Array("key".utf8) + revisions.map(pair).flatMap { $0.key + $0.value }
        var sum = UInt32.max
        for byte in bytes {
            sum ^= UInt32(byte)
            for _ in 0..<8 { sum = sum & 1 == 1 ? (sum >> 1) ^ 0x82F6_3B78 : sum >> 1 }
        }
        return ~sum
    }

    init() throws {
        console = try Console(adding: .migration)
        etcd = try ScriptedServer(adding: .migration)
        etcd.on("Range", "header { cluster_id: 5 revision: 6 } count: 2")
        etcd.on("Watch", .init(then: nil))
        etcd.on("Import", .rejection("unknown service", .unimplemented))
        target.on("Import", "1 0 5", "1 0 5", "6 0 5 2 0 1")
        target.on("HashKV", "hash: \(Self.hash([2, 3, 4, 5, 6])) compact_revision: -1")
        try offerSnapshot()
    }

    private func offerSnapshot(compactionAt compaction: UInt8? = nil, isDamaged: Bool = false) throws {
        let disk = PosixDisk()
        let path = "\(console.directory)/\(UUID().uuidString)"
        let file = try disk.open(path, .createNew)
        defer { try? disk.close(file) }
        var writer = BoltWriter(file, on: disk)
        func put(_ key: [UInt8], _ value: [UInt8]) throws {
            try key.withUnsafeBytes { key in try value.withUnsafeBytes { try writer.put(key: key, value: $0) } }
        }
        for pair in Self.history.map({ Self.pair(at: $0.revision) }) { try put(pair.key, pair.value) }
        try writer.endBucket("key")
        if let compaction {
            try put(Array("scheduledCompactRev".utf8), Self.pair(at: compaction).key.prefix(17).map { $0 })
        }
        try writer.endBucket("meta")
        _ = try writer.finish()
        let bytes = [UInt8](try Data(contentsOf: URL(filePath: path)))
        let blob = Data(bytes + HashFunction.sha256.hash(isDamaged ? [] : bytes).bytes)
        etcd.on(
            "Snapshot", .init(encoded: [try Etcdserverpb_SnapshotResponse.with { $0.blob = blob }.serializedBytes()]))
    }

    /// The outcome, the changes of etcd's alarm, and the steps that reached the new cluster.
    private func migrate() throws -> (outcome: Outcome, alarms: [String], steps: [String]) {
        let outcome = try console.run("migrate --cut-over --from \(etcd.endpoint)")
        let steps = target.calls().filter { $0.hasPrefix("Import ") }.map { String($0.dropFirst("Import ".count)) }
        let alarms = etcd.calls().filter { $0.hasSuffix("alarm: CORRUPT") }.compactMap {
            $0.split(separator: " ").dropFirst(2).first
        }
        return (outcome, alarms.map(String.init), steps)
    }

    @Test func etcdStaysClosedOnceTheNewClusterIsOpen() throws {
        // The compaction is only scheduled, so the snapshot still has records that count no more.
        try offerSnapshot(compactionAt: 5)
        target.on("HashKV", "hash: \(Self.hash([4, 6])) compact_revision: 5")
        let (outcome, alarms, steps) = try migrate()
        // On a busy machine the cut-over may need more than one try.
        #expect(outcome.code == 0 && alarms.last == "ACTIVATE", "\(outcome)")
        #expect(outcome.out.contains("HashKV \(Self.hash([4, 6])) is equal at revision 6\n"))
        #expect(outcome.out.contains("done: the new cluster accepts writes, from revision 7 on."))
        #expect(steps.prefix(6) == ["begin", "accounts", "records", "records", "compact", "records"])
        #expect(steps.suffix(2) == ["leases", "finish"])
    }

    @Test func etcdIsOpenedAgainIfKeysAreMissing() throws {
        target.on("Import", "1 0 5", "1 0 5", "6 0 5 1 0 1")
        let (outcome, alarms, steps) = try migrate()
        #expect(
            outcome.code == 1 && outcome.err.hasSuffix("Error: etcd has 2 keys at revision 6, but 1 have arrived\n"))
        #expect(alarms.contains("ACTIVATE") && alarms.last == "DEACTIVATE" && !steps.contains("finish"))
    }

    @Test func anotherHashStopsItBeforeEtcdIsClosed() throws {
        target.on("HashKV", "hash: 1")
        let (outcome, alarms, steps) = try migrate()
        #expect(outcome.code == 1 && outcome.err.hasPrefix("Error: the data differs at revision 6: "))
        #expect(alarms.isEmpty && steps == ["begin", "accounts", "records", "records"])
    }

    @Test func nothingOfADamagedSnapshotIsSent() throws {
        try offerSnapshot(isDamaged: true)
        let (outcome, _, steps) = try migrate()
        #expect(outcome.code == 1 && outcome.err.contains("the snapshot is damaged") && steps == ["begin"])
    }

    @Test func anInterruptedRunOpensEtcdAndMergesASnapshotAcrossACompaction() throws {
        try offerSnapshot(compactionAt: 5)
        etcd.on("Alarm", "alarms { \(alarm) }")
        target.on("Import", "4 0 5 3", "4 0 5 3", "4 0 5 3", "5 0 5 2", "5 0 5 2", "6 0 5 2 0 1")
        target.on("HashKV", "hash: \(Self.hash([4, 6])) compact_revision: 5")
        let (outcome, alarms, steps) = try migrate()
        #expect(outcome.code == 0 && outcome.out.contains("starting again from a new snapshot"), "\(outcome)")
        #expect(alarms.prefix(2) == ["DEACTIVATE", "ACTIVATE"])
        #expect(
            steps.prefix(8) == ["begin", "leases", "accounts", "records", "retain", "records", "records", "compact"])
    }

    @Test func aCompleteCopyNeedsNoSnapshotButEqualHashes() throws {
        target.on("Import", "6 0 5 2 0 1")
        target.on("HashKV", "hash: 7")
        etcd.on("HashKV", "hash: 8", "hash: 7")
        let different = try migrate()
        etcd.on("Snapshot", .rejection("no snapshot"))
        #expect(different.outcome.err.hasPrefix("Error: the data differs at revision 6: ") && different.alarms.isEmpty)
        #expect(try migrate().outcome.code == 0)
    }

    @Test func anEtcdThatFollowsMoonraftIsNoSource() throws {
        etcd.on("RoleList", "roles: 'moonraft-follower'")
        let (outcome, alarms, steps) = try migrate()
        #expect(outcome.err.contains("this etcd follows a Moonraft cluster") && alarms.isEmpty && steps == ["ask"])
    }
}
