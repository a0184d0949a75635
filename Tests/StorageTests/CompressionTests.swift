import CMoonraftSupport
import Foundation
import MoonraftDisk
import MoonraftKVCodec
import Testing

@testable import MoonraftStorage

/// Compression changes the size of the file, and nothing that a reader sees.
@Suite struct CompressionTests {
    private let temporary = TemporaryDirectory()
    private static let values = [0, 511, 512, 3_000, 100_000, 1_500_000].flatMap {
        [StoredRecords.text($0), StoredRecords.noise($0)]
    }
    private let values = Self.values
    private var records: [[UInt8]] { zip(Int64(2)..., values).map(StoredRecords.record) }

    private func open(_ name: String = "db", compression: Bool = true) throws -> Backend {
        var configuration = BackendConfiguration(mapBytes: 64 << 20)
        configuration.compression = compression
        return try Backend(path: "\(temporary.path)/\(name)", configuration: configuration)
    }

    private func scanned(_ backend: Backend, decompresses: Bool = true) throws -> [[UInt8]] {
        let reader = try backend.makeReader()
        try reader.renew()
        var found: [[UInt8]] = []
        try reader.scan(.key, decompresses: decompresses) { _, value in
            found.append([UInt8](value))
            return true
        }
        return found
    }

    private func version(_ backend: Backend) -> UInt32? { backend.environment.summary.withLock { $0?.version } }

    private func rebuild(_ backend: Backend, mayBeginCompression: Bool = false) throws {
        let rebuild = try BackendRebuild(of: backend, mayBeginCompression: mayBeginCompression)
        while try rebuild.copyRecords(maxBytes: 1 << 20) > 0 {}
        try rebuild.copyState()
        try rebuild.takePlace()
    }

    @Test func onlyValuesThatGetShorterAreCompressed() throws {
        let backend = try open()
        try backend.append(values: values)
        let isCompressed = zip(try scanned(backend, decompresses: false), records).map { $0 != $1 }
        let compressed = zip(values, isCompressed).filter(\.1).map(\.0)
        let expected = [512, 3_000, 100_000, 1_500_000].map(StoredRecords.text)
        #expect(compressed == expected)
    }

    /// Watchers that caught up decompressed the values of all other keys too, and so kept an overloaded member overloaded.
    @Test func aScanDecompressesOnlyTheValuesThatItNeeds() throws {
        let backend = try open()
        try backend.append(values: Array(repeating: StoredRecords.text(3_000), count: 3))
        let reader = try backend.makeReader()
        try reader.renew()
        var plain: [String: Bool] = [:]
        try reader.scan(.key, valuesOf: { $0.elementsEqual("key-3".utf8) }) { _, record in
            guard let view = try? KeyValueView(record) else { return false }
            plain[String(decoding: view.key, as: UTF8.self)] = view.value.count == 3_000
            return true
        }
        #expect(plain == ["key-2": false, "key-3": true, "key-4": false])
    }

    @Test func readsScansWalksAndHashesSeeThePlainRecords() throws {
        try open().append(values: values)
        let backend = try open()
        let plain = try open("plain", compression: false)
        try plain.append(values: values)
        #expect([version(plain), version(backend)] == [2, 3])
        #expect(try scanned(backend) == records)
        #expect(try backend.hash() == plain.hash())

        let reader = try backend.makeReader()
        try reader.renew()
        #expect(
            try StoredRecords.key(8).withUnsafeBytes { try reader.get(.key, key: $0).map(Array.init) } == records[6])
        let stored = try scanned(backend, decompresses: false)
        #expect(stored.map { $0.withUnsafeBytes(reader.plainLength) } == records.map(\.count))

        var walked = BackendHash()
        try BackendCheck(backend).file.walk { walked.add(bucket: $0, key: $1, value: $2) }
        #expect(try walked.finish() == plain.hash())
    }

    @Test func aFileStaysReadableForEarlierReleasesUntilCompressionMayBegin() throws {
        let backend = try open()
        try backend.append(values: values, mayBeginCompression: false)
        try rebuild(backend)
        #expect(version(backend) == 2)
        try rebuild(backend, mayBeginCompression: true)
        #expect(version(backend) == 3)
        #expect(try scanned(backend) == records)
    }

    @Test(arguments: [true, false]) func aRebuildFollowsTheSetting(compression: Bool) throws {
        try open().append(values: values)
        let backend = try open(compression: compression)
        try rebuild(backend)
        #expect(version(backend) == (compression ? 3 : 2))
        #expect(try scanned(backend) == records)
    }

    @Test func aRecordWithAnUnknownFieldStaysAsItIs() {
        let record = StoredRecords.record(2, value: StoredRecords.text(3_000)) + [0x38, 1]
        #expect(record.withUnsafeBytes { RecordCodec().compress($0) == nil })
    }

    @Test func aDamagedCompressedValueStillNamesItsKey() throws {
        try open().append(values: [StoredRecords.text(3_000)])
        let path = URL(fileURLWithPath: BackendFiles.data(temporary.path + "/db"))
        var file = try Data(contentsOf: path)
        let frame = try #require(file.range(of: Data([0x28, 0xB5, 0x2F, 0xFD])))
        file[frame.upperBound + 8] ^= 1
        try file.write(to: path)

        let reader = try open().makeReader()
        try reader.renew()
        var found: [[UInt8]] = []
        try reader.scan(.key, salvaged: { _ in }) { _, value in
            found.append([UInt8](value))
            return true
        }
        #expect(found == [StoredRecords.record(2, value: [UInt8](repeating: 0, count: 3_000))])
        #expect(throws: BackendError.self) {
            try StoredRecords.key(2).withUnsafeBytes { _ = try reader.get(.key, key: $0) }
        }
    }

    @Test func aRecordThatStatesAWrongLengthIsRejected() throws {
        let codec = RecordCodec()
        let stored = try #require(records[6].withUnsafeBytes { codec.compress($0).map(Array.init) })
        for position in 1...4 {
            var changed = stored
            changed[position] ^= 0x10
            #expect(changed.withUnsafeBytes { codec.plain($0) == nil })
        }
    }

    @Test func theDictionaryOfFormat3HasNotChanged() {
        #expect(moonraft_crc32c(0, CompressionDictionary.bytes, CompressionDictionary.bytes.count) == 0xCCB2_DC34)
    }
}
