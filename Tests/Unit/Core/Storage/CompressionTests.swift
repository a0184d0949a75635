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

    private func isCompressed(_ backend: Backend) -> Bool {
        backend.environment.summary.withLock { $0.hasCompressedRecords }
    }

    private func rebuild(_ backend: Backend) throws {
        let rebuild = try BackendRebuild(of: backend)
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

    @Test(arguments: [true, false]) func authorsStayWithTheirRecordsAndOutOfThem(compression: Bool) throws {
        let backend = try open(compression: compression)
        let authors = records.indices.map { [UInt8](repeating: UInt8($0), count: $0 % 3 * 100) }
        #expect(try BackendCheck(backend).file.formatVersion() == 5)
        try backend.update { transaction throws(BackendError) in
            for (position, record) in records.enumerated() {
                let key = StoredRecords.key(Int64(position + 2))
                let bytes = key + record + authors[position]
                try bytes.withUnsafeBufferPointer { all throws(BackendError) in
                    func part(_ slice: Slice<UnsafeBufferPointer<UInt8>>) -> UnsafeRawBufferPointer {
                        UnsafeRawBufferPointer(UnsafeBufferPointer(rebasing: slice))
                    }
                    try transaction.put(
                        .key, key: part(all.prefix(key.count)), value: part(all[key.count..<key.count + record.count]),
                        author: part(all.suffix(authors[position].count)), append: true)
                }
            }
        }
        try rebuild(backend)
        #expect(try scanned(backend) == records && BackendCheck(backend).file.formatVersion() == 6)
        let reader = try backend.makeReader()
        try reader.renew()
        defer { reader.reset() }
        var found: [[UInt8]] = []
        try reader.scan(.key) { _, _ in
            found.append(Array(reader.author))
            return true
        }
        #expect(found == authors)
    }

    @Test func aTransactionThatHasNoTimeLeftEndsOnlyItsOwnCompression() throws {
        let backend = try open()
        let records = (2...5).map { StoredRecords.record($0, value: StoredRecords.text(3_000)) }
        for first in [0, 2] {
            try backend.update { transaction throws(BackendError) in
                try transaction.put(.key, StoredRecords.key(Int64(first + 2)), records[first], append: true)
                transaction.endCompression()
                try transaction.put(.key, StoredRecords.key(Int64(first + 3)), records[first + 1], append: true)
            }
        }
        #expect(zip(try scanned(backend, decompresses: false), records).map { $0 != $1 } == [true, false, true, false])
        #expect(try scanned(backend) == records)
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
        #expect(!isCompressed(plain) && isCompressed(backend))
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

    @Test(arguments: [true, false]) func aRebuildFollowsTheSetting(compression: Bool) throws {
        try open().append(values: values)
        let backend = try open(compression: compression)
        try rebuild(backend)
        #expect(isCompressed(backend) == compression)
        #expect(try scanned(backend) == records)
    }

    @Test(arguments: [false, true])
    func aScanWithoutValuesGivesTheChecksumOfThePlainRecords(compresses: Bool) throws {
        try open().append(values: values, compresses: compresses)
        let reader = try open().makeReader()
        try reader.renew()
        var checksum: UInt32 = 7
        var lengths: [Int] = []
        try reader.scan(.key, valuesOf: { _ in false }) { _, record in
            let extended = reader.extend(checksum, with: record)
            checksum = extended.checksum
            lengths.append(extended.bytes)
            return true
        }
        #expect(checksum == records.reduce(7) { moonraft_crc32c($0, $1, $1.count) })
        #expect(lengths == records.map(\.count))
    }

    @Test func lz4RefersToTheDictionary() throws {
        let codec = RecordCodec()
        let record = StoredRecords.record(2, value: Array(CompressionDictionary.bytes.prefix(600)))
        let stored = try #require(record.withUnsafeBytes { codec.compress($0).map(Array.init) })
        #expect(stored.count < 60)
        #expect(stored.withUnsafeBytes { codec.plain($0).map(Array.init) } == record)
    }

    @Test(arguments: [(1_000, 600), (3_000, 2_000), (5_000, 4_072), (10_000, 5_000), (1_000_000, 500_000)])
    func lz4MustSaveTwoFifthsOfAShortRecordAndHalfOfALongOne(plain: Int, longest: Int) {
        #expect(RecordCodec.isWorthwhile(plainBytes: plain, storedBytes: longest))
        #expect(!RecordCodec.isWorthwhile(plainBytes: plain, storedBytes: longest + 1))
    }

    @Test(arguments: [(16, 1_000, 0), (17, 1_000, 7), (17, 8_000, 0)])
    func valuesAreSkippedAfterManyFailuresUntilOneSucceeds(failures: Int, valueBytes: Int, skipped: Int) {
        let codec = RecordCodec()
        func compresses(_ value: [UInt8]) -> Bool {
            StoredRecords.record(2, value: value).withUnsafeBytes { codec.compress($0) != nil }
        }
        for _ in 0..<failures { #expect(!compresses(StoredRecords.noise(1_000))) }
        for number in 0..<10 { #expect(compresses(StoredRecords.text(valueBytes)) == (number >= skipped)) }
    }

    @Test func aRecordWithFieldsInAnotherOrderStaysAsItIs() {
        let canonical = StoredRecords.record(2, value: StoredRecords.text(3_000))
        let leaseFirst = Array(canonical.suffix(2) + canonical.dropLast(2))
        #expect(leaseFirst.withUnsafeBytes { RecordCodec().compress($0) == nil })
    }

    @Test func aRecordWithAnUnknownFieldStaysAsItIs() {
        let record = StoredRecords.record(2, value: StoredRecords.text(3_000)) + [0x38, 1]
        #expect(record.withUnsafeBytes { RecordCodec().compress($0) == nil })
    }

    @Test func aDamagedCompressedValueStillNamesItsKey() throws {
        try open().append(values: [StoredRecords.text(3_000)])
        let path = URL(fileURLWithPath: BackendFiles.data(temporary.path + "/db"))
        var file = try Data(contentsOf: path)
        let literals = try #require(file.range(of: Data("defgh".utf8)))
        file[literals.lowerBound] ^= 1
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

    @Test func aValueThatDiffersFromTheChecksumForHashesIsDamaged() throws {
        let codec = RecordCodec()
        var stored = try #require(records[6].withUnsafeBytes { codec.compress($0).map(Array.init) })
        let literals = try #require(Data(stored).range(of: Data("defgh".utf8)))
        stored[literals.lowerBound] ^= 1
        let backend = try open()
        try backend.update { transaction throws(BackendError) in
            try transaction.put(.key, StoredRecords.key(8), stored, append: true)
        }
        #expect(throws: BackendError.self) { try scanned(backend) }
        var scrub = BackendScrub()
        #expect(try scrub.step(BackendCheck(backend), maxBytes: .max) == [RevisionKey(main: 8, sub: 0)])
    }

    @Test func theDictionaryHasNotChanged() {
        #expect(moonraft_crc32c(0, CompressionDictionary.bytes, CompressionDictionary.bytes.count) == 0xCCB2_DC34)
    }
}
