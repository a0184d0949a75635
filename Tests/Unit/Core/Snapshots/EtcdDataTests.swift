// Databases and logs of etcd, made by hand for what real servers write only in rare moments. The usual ones come from real
// servers in Tests/EndToEnd/storage/test_etcd_snapshots.py.

import CMoonraftSupport
import Foundation
import MoonraftBase
import MoonraftBolt
import MoonraftDisk
import MoonraftKVCodec
import MoonraftStateMachine
import Testing

@testable import MoonraftSnapshots

/// A directory in the form of etcd's data directory.
private final class Directory {
    let path = FileManager.default.temporaryDirectory.appendingPathComponent("etcd-\(UUID().uuidString)").path
    var log: String { path + "/member/wal" }
    var database: String { path + "/member/snap/db" }

    init() throws {
        try FileManager.default.createDirectory(atPath: log, withIntermediateDirectories: true)
        try FileManager.default.createDirectory(atPath: path + "/member/snap", withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func write(_ buckets: [(String, [([UInt8], [UInt8])])]) throws {
        let disk = PosixDisk()
        let file = try disk.open(database, .createNew)
        defer { try? disk.close(file) }
        var writer = BoltWriter(file, on: disk)
        for (name, pairs) in buckets {
            for (key, value) in pairs {
                try key.withRawBytes { key throws(DiskError) in
                    try value.withRawBytes { value throws(DiskError) in try writer.put(key: key, value: value) }
                }
            }
            try writer.endBucket(name)
        }
        _ = try writer.finish()
    }
}

private func bigEndian(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { [UInt8]($0) } }

private func revision(_ main: UInt64) -> [UInt8] { bigEndian(main) + [0x5F] + bigEndian(0) }

private func record(_ key: String, _ main: Int64) -> [UInt8] {
    var writer = ByteWriter()
    writer.string(1, key)
    for field in [2, 3] as [UInt32] { writer.int64(field, main) }
    writer.int64(4, 1)
    writer.string(5, "v")
    return writer.bytes
}

/// Writes frames as etcd does.
private struct LogWriter {
    private(set) var bytes: [UInt8] = []
    private var checksum: UInt32 = 0

    mutating func add(type: Int64, _ data: [UInt8]) {
        if type != 4 { checksum = moonraft_crc32c(checksum, data, data.count) }
        var record = ByteWriter()
        record.int64(1, type)
        record.uint64(2, UInt64(checksum))
        if type != 4 { record.message(3, data) }
        let padding = (8 - record.count % 8) % 8
        let length = UInt64(record.count) | (padding == 0 ? 0 : UInt64(0x80 | padding) << 56)
        withUnsafeBytes(of: length.littleEndian) { bytes.append(contentsOf: $0) }
        bytes += record.bytes + [UInt8](repeating: 0, count: padding)
    }

    mutating func put(_ key: String, at index: UInt64, term: UInt64 = 2, user: String = "") {
        var request = ByteWriter()
        request.nested(4) { put in
            put.string(1, key)
            put.string(2, "value")
        }
        if !user.isEmpty { request.nested(100) { $0.string(2, user) } }
        entry(request.bytes, at: index, term: term)
    }

    mutating func entry(_ data: [UInt8], at index: UInt64, term: UInt64 = 2, type: UInt64 = 0) {
        var entry = ByteWriter()
        entry.uint64(1, type)
        entry.uint64(2, term)
        entry.uint64(3, index)
        entry.message(4, data)
        add(type: 2, entry.bytes)
    }
}

private let firstSegment = "0000000000000000-0000000000000000.wal"

@Suite struct EtcdDataTests {
    private let directory: Directory

    init() throws { directory = try Directory() }

    private func save(_ log: LogWriter, name: String = firstSegment, zeros: Int = 4096) throws {
        try Data(log.bytes + [UInt8](repeating: 0, count: zeros)).write(
            to: URL(fileURLWithPath: directory.log + "/" + name))
    }

    private func keys(after index: UInt64) throws -> [String] {
        try EtcdCommands.translate(EtcdLog(in: directory.log, after: index).entries, alarms: []).map { command in
            try command.withUnsafeBytes { bytes in
                var reader = ProtoReader(try Command.parse(bytes).body)
                guard let tag = try reader.next() else { return "" }
                return String(decoding: try reader.slice(tag), as: UTF8.self)
            }
        }
    }

    // MARK: The log

    @Test func onlyEntriesAfterTheDatabaseCount() throws {
        var log = LogWriter()
        log.add(type: 4, [])
        for index in 1...5 { log.put("k\(index)", at: UInt64(index)) }
        try save(log)
        #expect(try keys(after: 2) == ["k3", "k4", "k5"])
        #expect(try keys(after: 5) == [])
    }

    /// A new leader replaced entries that were never committed.
    @Test func replacedEntriesAreGone() throws {
        var log = LogWriter()
        for index in 1...4 { log.put("old\(index)", at: UInt64(index)) }
        log.put("new3", at: 3, term: 3)
        try save(log)
        #expect(try keys(after: 1) == ["old2", "new3"])
    }

    @Test func membershipAndOldRequestsAreLeftOut() throws {
        var log = LogWriter()
        log.entry([8, 1], at: 1, type: 1)
        // A request of API version 2 {1 ID, 2 Method, 3 Path, 4 Val}, and the empty entry of a new leader.
        log.entry([0x08, 1, 0x12, 3] + Array("PUT".utf8) + [0x1A, 1, 0x2F, 0x22, 1, 0x7B], at: 2)
        log.entry([], at: 3)
        log.put("k", at: 4)
        try save(log)
        #expect(try keys(after: 0) == ["k"])
    }

    @Test func aTornEndIsNoDamage() throws {
        var log = LogWriter()
        log.put("whole", at: 1)
        let whole = log.bytes.count
        log.put(String(repeating: "x", count: 2000), at: 2)
        // The last sectors of the write did not arrive.
        let torn = log.bytes[..<(whole + 600)] + [UInt8](repeating: 0, count: 8000)
        let path = URL(fileURLWithPath: directory.log + "/" + firstSegment)
        try Data(torn).write(to: path)
        #expect(try keys(after: 0) == ["whole"])
        // A changed byte is damage, wherever it is.
        var damaged = log.bytes + [UInt8](repeating: 0, count: 4096)
        damaged[whole + 100] ^= 1
        try Data(damaged).write(to: path)
        #expect(throws: SnapshotError.self) { try keys(after: 0) }
    }

    @Test func missingEntriesAreNoticed() throws {
        var log = LogWriter()
        log.put("k7", at: 7)
        try save(log, name: "0000000000000003-0000000000000007.wal")
        #expect(throws: SnapshotError.self) { try keys(after: 3) }
        #expect(try keys(after: 6) == ["k7"])
    }

    /// No damage of the log stops the process, whatever byte it hits.
    @Test func noDamageTraps() throws {
        var log = LogWriter()
        log.add(type: 4, [])
        for index in 1...3 { log.put("k\(index)", at: UInt64(index), user: "ann") }
        let path = URL(fileURLWithPath: directory.log + "/" + firstSegment)
        for position in log.bytes.indices {
            for damage: UInt8 in [1, 0x80, 0xFF] {
                var bytes = log.bytes
                bytes[position] ^= damage
                try Data(bytes).write(to: path)
                _ = try? keys(after: 0)
            }
        }
        try Data(log.bytes).write(to: path)
        #expect(try keys(after: 0) == ["k1", "k2", "k3"])
    }

    /// While etcd is full, it rejects writes, and so must those who repeat its log. A new cluster begins without alarms.
    @Test func alarmsCountOnlyDuringTheReplay() throws {
        var log = LogWriter()
        log.put("refused", at: 1)
        try save(log)
        let alarm = Alarm(member: 7, type: .noSpace)
        let commands = try EtcdCommands.translate(EtcdLog(in: directory.log, after: 0).entries, alarms: [alarm])
        #expect(commands.count == 3)
        #expect(commands.first == Command.alarm(.activate, member: 7, type: .noSpace, origin: .core))
        #expect(commands.last == Command.alarm(.deactivate, member: 7, type: .noSpace, origin: .core))
    }

    // MARK: The database

    /// A compaction can remove the newest records, if they are deletions. Their revisions must not be given out again.
    @Test func theRevisionIsNotBelowTheCompaction() throws {
        try directory.write([
            ("key", [(revision(2), record("k", 2))]),
            (
                "meta",
                [(Array("finishedCompactRev".utf8), revision(9)), (Array("scheduledCompactRev".utf8), revision(9))]
            ),
        ])
        #expect(try BackupFile(directory.database).inspect().revision == 9)
    }

    /// `etcdutl snapshot restore --bump-revision` of etcd 3.6 leaves a record without content.
    @Test func aRaisedRevisionOfEtcdIsUnderstood() throws {
        try directory.write([
            ("key", [(revision(2), record("k", 2)), (revision(1_000_002), [])]),
            ("meta", [(Array("scheduledCompactRev".utf8), revision(1_000_002))]),
        ])
        let report = try BackupFile(directory.database).inspect()
        #expect((report.revision, report.totalKeys, report.isFromEtcd) == (1_000_002, 1, true))
    }

    @Test func foreignDatabasesAreRejected() throws {
        try directory.write([("settings", [([1], [2])])])
        let error = #expect(throws: SnapshotError.self) { try BackupFile(directory.database).inspect() }
        #expect(error?.description.hasSuffix("it is not one of etcd") == true)
    }

    @Test func wrongRecordsAreNamed() throws {
        try directory.write([("key", [(revision(2), record("k", 3))])])
        let error = #expect(throws: SnapshotError.self) { try BackupFile(directory.database).inspect() }
        #expect(error?.description.contains("revision 2_0: the record has version 1") == true)
    }
}
