import CMoonraftLMDB
import Foundation
import MoonraftDisk
import MoonraftKVCodec
import Testing

@testable import MoonraftStorage

/// No reader gets a record that is damaged, and records that are missing or outdated are noticed.
@Suite struct ChecksumTests {
    private let temporary = TemporaryDirectory()
    private var directory: String { temporary.path + "/db" }

    /// The keys "key-2" to "key-`last`" at the revisions of these numbers, and one user.
    private func backend(last: Int64 = 300) throws -> Backend {
        let configuration = BackendConfiguration(mapBytes: 64 << 20)
        let backend = try Backend(path: directory, configuration: configuration)
        try backend.update { transaction throws(BackendError) in
            for main in 2...last { try transaction.put(.key, Self.key(main), Self.record(main), append: true) }
            try transaction.put(.authUsers, Array("alice".utf8), Array("first password".utf8))
        }
        return backend
    }

    private static func key(_ main: Int64) -> [UInt8] { RevisionKey(main: main, sub: 0).withBytes { [UInt8]($0) } }

    private static func record(_ main: Int64) -> [UInt8] {
        var writer = ByteWriter()
        writer.string(1, "key-\(main)")
        for field: UInt32 in [2, 3] { writer.int64(field, main) }
        writer.int64(4, 1)
        writer.string(5, "value-\(main);" + String(repeating: "x", count: main % 100 == 7 ? 9_000 : 40))
        writer.int64(6, 77)
        return writer.bytes
    }

    private func flipBit(in text: String) throws {
        let file = try FileHandle(forUpdating: URL(fileURLWithPath: BackendFiles.data(directory)))
        defer { try? file.close() }
        let place = try #require(try file.readToEnd()?.range(of: Data(text.utf8)))
        try file.seek(toOffset: UInt64(place.lowerBound))
        try file.write(contentsOf: [try #require(text.utf8.first) ^ 1])
    }

    /// Changes the file behind the summary's back, as a lost write does.
    private func tamper(_ backend: Backend, _ body: (BackendTransaction) throws(BackendError) -> Void) throws {
        let summary = backend.environment.summary.withLock { $0 }
        try backend.update(body)
        let transaction = try backend.environment.begin(writing: true)
        try backend.environment.write(summary, transaction)
        #expect(mdb_txn_commit(transaction) == 0)
        backend.environment.summary.withLock { $0 = summary }
    }

    private func revisions(_ backend: Backend, from main: Int64) throws -> [Int64] {
        let reader = try backend.makeReader()
        try reader.renew()
        var found: [Int64] = []
        try RevisionKey(main: main, sub: 0).withBytes { start in
            try reader.scan(.key, from: start) { key, _ in
                found.append(RevisionKey(key)?.main ?? -1)
                return true
            }
        }
        return found
    }

    private func scrub(_ backend: Backend, between steps: () throws -> Void = {}) throws -> [Int64] {
        var scrub = BackendScrub()
        var damaged: [Int64] = []
        while !scrub.isFinished {
            damaged += try scrub.step(try BackendCheck(backend), maxBytes: 2_000).map(\.main)
            try steps()
        }
        return damaged
    }

    private func walk() throws {
        let disk = PosixDisk()
        let file = try disk.open(BackendFiles.data(directory), .read)
        defer { try? disk.close(file) }
        try BackendFile(disk: disk, file: file, byteCount: try disk.size(file), isLive: true).walk { _, _, _ in }
    }

    @Test(arguments: [50, 107] as [Int64]) func everyReaderRejectsAChangedValue(main: Int64) throws {
        let backend = try backend()
        try flipBit(in: "value-\(main);")
        let error = BackendError.damagedRecord(path: directory, RevisionKey(main: main, sub: 0))
        let reader = try backend.makeReader()
        try reader.renew()
        #expect(throws: error) { try Self.key(main).withUnsafeBytes { _ = try reader.get(.key, key: $0) } }
        #expect(try Self.key(8).withUnsafeBytes { try reader.get(.key, key: $0).map(Array.init) } == Self.record(8))
        #expect(throws: error) { try revisions(backend, from: 2) }
        #expect(throws: BackendFileError.self) { try walk() }
        #expect(throws: error) { try BackendRebuild(of: backend).copyRecords(maxBytes: .max) }
        #expect(try scrub(backend) == [main])
    }

    @Test func aDamagedUserIsNoticed() throws {
        let backend = try backend()
        try flipBit(in: "first password")
        let reader = try backend.makeReader()
        try reader.renew()
        #expect(#expect(throws: BackendError.self) { try reader.verifyState() }?.description.contains("alice") == true)
        #expect(throws: BackendError.self) { try scrub(backend) }
    }

    @Test(arguments: [20, 150, 300] as [Int64]) func aMissingRecordIsNoticed(main: Int64) throws {
        let backend = try backend()
        try tamper(backend) { transaction throws(BackendError) in try transaction.delete(Self.key(main)) }
        let error = BackendError.damagedRecord(path: directory, RevisionKey(main: main, sub: 0))
        #expect(throws: error) { try revisions(backend, from: 20) }
        #expect(throws: BackendFileError("bucket key", "should hold 299 records, holds 298")) { try walk() }
        #expect(throws: BackendError.self) { try scrub(backend) }
    }

    @Test func anotherVersionOfARecordIsNoticedAlthoughItsChecksumIsRight() throws {
        let backend = try backend()
        try tamper(backend) { transaction throws(BackendError) in
            try transaction.put(.authUsers, Array("alice".utf8), Array("older password".utf8))
        }
        #expect(throws: BackendFileError("bucket authUsers", "holds other records than were written")) { try walk() }
    }

    @Test func writesAndCompactionsDuringAScrubAreNoDamage() throws {
        let backend = try backend()
        var next: Int64 = 301
        let damaged = try scrub(backend) {
            defer { next += 1 }
            try backend.update { transaction throws(BackendError) in
                try transaction.put(.key, Self.key(next), Self.record(next), append: true)
                try transaction.delete(Self.key(501 - next))
            }
        }
        #expect(damaged.isEmpty && next > 305)
        #expect(try scrub(backend).isEmpty && revisions(backend, from: 2).last == next - 1)
        try walk()
    }

    @Test(arguments: [[], [2, 3, 0, 7, 7]]) func theKeyOfARecordSurvivesAnySingleFlippedBit(envelope: [UInt8]) throws {
        let record = Self.record(50)
        var stored = envelope + record + [UInt8](repeating: 0, count: 8)
        stored.withUnsafeMutableBytes { RecordChecksum.seal($0, .key, seed: 5) }
        for bit in 0..<stored.count * 8 {
            var damaged = stored
            damaged[bit / 8] ^= 1 << (bit % 8)
            let salvaged = try damaged.withUnsafeBytes { bytes in
                #expect(RecordChecksum.verified(bytes, .key, seed: 5) == nil)
                return try #require(RecordChecksum.salvage(bytes, seed: 5))
            }
            try salvaged.withUnsafeBytes { bytes in
                let view = try KeyValueView(bytes)
                #expect(view.key.elementsEqual("key-50".utf8) && view.modRevision == 50 && view.lease == 77)
            }
        }
        #expect(stored.withUnsafeBytes { RecordChecksum.verified($0, .key, seed: 6) } == nil, "in another place")
    }

    @Test func aRebuildKeepsTheChecksums() throws {
        let backend = try backend()
        let rebuild = try BackendRebuild(of: backend)
        while try rebuild.copyRecords(maxBytes: 4_000) > 0 {}
        try rebuild.copyState()
        try rebuild.takePlace()
        #expect(try revisions(backend, from: 2) == Array(2...300))
        #expect(try scrub(backend).isEmpty)
        try walk()
    }
}

extension BackendTransaction {
    func put(
        _ bucket: BackendBucket, _ key: [UInt8], _ value: [UInt8], append: Bool = false
    ) throws(BackendError) {
        try key.withUnsafeBufferPointer { key throws(BackendError) in
            try value.withUnsafeBufferPointer { value throws(BackendError) in
                try put(bucket, key: UnsafeRawBufferPointer(key), value: UnsafeRawBufferPointer(value), append: append)
            }
        }
    }

    fileprivate func delete(_ key: [UInt8]) throws(BackendError) {
        try key.withUnsafeBufferPointer { key throws(BackendError) in
            _ = try delete(.key, key: UnsafeRawBufferPointer(key))
        }
    }
}
