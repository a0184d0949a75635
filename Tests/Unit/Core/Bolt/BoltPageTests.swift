// The bytes that bbolt reads and our own reader passes over, and one fault for each rule of the reader.

import Foundation
import MoonraftDisk
import Testing

@testable import MoonraftBolt

@Suite struct BoltPageTests {
    private final class Image: ByteSource {
        let bytes: [UInt8]
        var byteCount: UInt64 { UInt64(bytes.count) }

        init(_ bytes: [UInt8]) { self.bytes = bytes }

        func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(DiskError) {
            buffer.copyBytes(from: bytes.dropFirst(Int(offset)).prefix(buffer.count))
        }
    }

    /// Bucket `b` has the keys 1 to 4, two on each of the leaves 3 and 4, which they fill exactly. Page 5 is their
    /// branch, and page 6 the list of buckets.
    private let file: [UInt8]

    init() throws {
        let path = NSTemporaryDirectory() + "bolt-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = PosixDisk()
        let handle = try disk.open(path, .createNew)
        defer { try? disk.close(handle) }
        var writer = BoltWriter(handle, on: disk)
        let value = [UInt8](repeating: 9, count: (4096 - 16) / 2 - 16 - 1)
        for key in UInt8(1)...4 {
            try [key].withUnsafeBytes { key in try value.withUnsafeBytes { try writer.put(key: key, value: $0) } }
        }
        try writer.endBucket("b")
        _ = try writer.finish()
        file = [UInt8](try Data(contentsOf: URL(filePath: path)))
        try #require(file.count == 7 * 4096)
    }

    private func words(page: Int, from offset: Int = 0, _ count: Int) -> [UInt32] {
        file.withUnsafeBytes { bytes in (0..<count).map { bytes.number(page * 4096 + offset + 4 * $0) } }
    }

    @Test func theFirstPagesAreThoseOfBbolt() {
        for (page, transaction) in [(0, 2), (1, 1)] as [(UInt32, UInt32)] {
            #expect(
                words(page: Int(page), 18) == [
                    page, 0, 4, 0, 0xED0C_DAED, 2, 4096, 0, 6, 0, 0, 0, 2, 0, 7, 0, transaction, 0,
                ])
        }
        #expect(words(page: 2, 4) == [2, 0, 16, 0])
        #expect(BoltFile.isBolt(Array(file.prefix(20))) && !BoltFile.isBolt(Array(file.prefix(19))))
    }

    /// bbolt finds a key by them.
    @Test func aBranchHasTheFirstKeyOfEachLeaf() {
        #expect(words(page: 5, 13) == [5, 0, 0x0002_0001, 0, 32, 1, 3, 0, 17, 1, 4, 0, 0x0301])
    }

    @Test func theLastKeyIsOnTheLastLeaf() throws {
        let bolt = try BoltFile(Image(file))
        #expect(try bolt.lastKey(in: "b") == [4])
        #expect(try bolt.lastKey(in: "c") == nil)
    }

    @Test func anUnwantedBucketIsLeftOut() throws {
        var count = 0
        try BoltFile(Image(file)).walk({ $0 != [0x62] }, begin: { _ in count += 1 }, pair: { _, _ in count += 1 })
        #expect(count == 0)
    }

    @Test(
        arguments: [
            (3, 0, 4, "has the number of another page"), (3, 8, 4, "is neither branch nor leaf: its flags are 4"),
            (3, 10, 0, "is empty"), (3, 11, 1, "has 258 elements in 4096 bytes"), (3, 12, 4, "is longer than the file"),
            (3, 16, 1, "contains a bucket"), (3, 16, 2, "element 0 does not lie within its page"),
            (3, 24, 0, "element 0 does not lie within its page"), (3, 40, 2, "element 1 does not lie within its page"),
            (4, 48, 2, "the key of element 0 is not greater than the one before it"),
            (5, 10, 0, "has 0 branches in 4096 bytes"),
            (5, 24, 1, "does not exist; the file has 7 pages"), (6, 16, 0, "is not one of etcd"),
            (6, 28, 15, "is not one of etcd"),
            (6, 33, 0, "has neither a page nor a leaf in place of one"),
        ] as [(Int, Int, UInt8, String)])
    func eachDamageIsNamed(page: Int, offset: Int, byte: UInt8, fault: String) {
        var damaged = file
        damaged[page * 4096 + offset] = byte
        let error = #expect(throws: BackendFileError.self) {
            try BoltFile(Image(damaged)).walk(begin: { _ in }, pair: { _, _ in })
        }
        #expect(error?.description.hasSuffix(fault) == true)
    }
}
