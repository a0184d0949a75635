import Foundation
import MoonraftDisk
import Testing

@testable import MoonraftBolt

/// A file in memory.
private final class Image: ByteSource {
    let bytes: [UInt8]
    var byteCount: UInt64 { UInt64(bytes.count) }

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(DiskError) {
        buffer.copyBytes(from: bytes[Int(offset)...].prefix(buffer.count))
    }
}

private struct Pair: Equatable {
    var bucket: String
    var key, value: [UInt8]
}

private func read(_ bytes: [UInt8]) throws -> (buckets: [String], pairs: [Pair]) {
    var buckets: [String] = []
    var pairs: [Pair] = []
    try BoltFile(Image(bytes)).walk {
        buckets.append(String(decoding: $0, as: UTF8.self))
    } pair: { key, value in
        pairs.append(Pair(bucket: buckets.last ?? "", key: [UInt8](key), value: [UInt8](value)))
    }
    return (buckets, pairs)
}

private func number(_ value: Int) -> [UInt8] { withUnsafeBytes(of: UInt32(value).bigEndian) { [UInt8]($0) } }

/// The file that the writer makes of these buckets.
private func write(_ buckets: [(String, [Pair])]) throws -> [UInt8] {
    let path = FileManager.default.temporaryDirectory.appendingPathComponent("bolt-\(UUID().uuidString)").path
    defer { try? FileManager.default.removeItem(atPath: path) }
    let disk = PosixDisk()
    let file = try disk.open(path, .createNew)
    defer { try? disk.close(file) }
    var writer = BoltWriter(file, on: disk)
    for (name, pairs) in buckets {
        for pair in pairs {
            let failure = pair.key.withUnsafeBytes { key in
                pair.value.withUnsafeBytes { value -> DiskError? in
                    do throws(DiskError) { try writer.put(key: key, value: value) } catch { return error }
                    return nil
                }
            }
            if let failure { throw failure }
        }
        try writer.endBucket(name)
    }
    let size = try writer.finish()
    #expect(try disk.size(file) == size)
    return [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
}

/// Two levels of branch pages, values longer than a page, an empty bucket, and a bucket with one pair.
private func sample() -> [(String, [Pair])] {
    let many = (0..<30_000).map { index in
        Pair(bucket: "key", key: number(index), value: [UInt8](repeating: UInt8(index % 251), count: index % 90))
    }
    let long = [5_000, 0, 4_064, 70_000, 1].enumerated().map { index, size in
        Pair(bucket: "long", key: number(index), value: [UInt8](repeating: 7, count: size))
    }
    return [("empty", []), ("key", many), ("long", long), ("one", [Pair(bucket: "one", key: [1], value: [2])])]
}

@Suite struct BoltFileTests {
    @Test func readsWhatWasWritten() throws {
        let buckets = sample()
        let found = try read(write(buckets))
        #expect(found.buckets == buckets.map(\.0))
        #expect(found.pairs == buckets.flatMap(\.1))
    }

    /// The checksum is the one of bbolt, so a real file's meta page passes: the first page of a new etcd 3.5.1.
    @Test func knowsTheMetaPageOfEtcd() {
        #expect(BoltFormat.checksum(UnsafeRawBufferPointer(start: nil, count: 0)) == 0xCBF2_9CE4_8422_2325)
        Array("foobar".utf8).withUnsafeBytes { #expect(BoltFormat.checksum($0) == 0x8594_4171_F739_67E8) }
    }

    /// If a crash damaged the newer meta page, the other one counts, as in bbolt.
    @Test func oneMetaPageIsEnough() throws {
        let sound = try write(sample())
        for page in [0, 4096] {
            var damaged = sound
            damaged[page + 40] ^= 1
            #expect(try read(damaged).pairs.count == 30_006)
        }
        var damaged = sound
        damaged[40] ^= 1
        damaged[4096 + 40] ^= 1
        #expect(throws: BackendFileError.self) { try read(damaged) }
    }

    @Test func cutFilesAreFaults() throws {
        let sound = try write(sample())
        for cut in stride(from: 0, to: sound.count, by: 4096 * 7) {
            #expect(throws: BackendFileError.self) { try read(Array(sound.prefix(cut))) }
            #expect(throws: BackendFileError.self) { try read(Array(sound.prefix(cut + 100))) }
        }
        #expect(throws: BackendFileError.self) { try read(Array(sound.dropLast())) }
    }

    /// Damages every byte of all page headers and of many elements, one at a time, with a valid meta page. The walk ends
    /// with a fault or a result, and soon.
    @Test func noDamageTraps() throws {
        let sound = try write([
            ("key", (0..<300).map { Pair(bucket: "key", key: number($0), value: [UInt8](repeating: 1, count: 60)) }),
            ("long", [Pair(bucket: "long", key: [1], value: [UInt8](repeating: 7, count: 20_000))]),
        ])
        var faults = 0
        var tries = 0
        for page in stride(from: 8192, to: sound.count, by: 4096) {
            for offset in Array(0..<48) + [4000, 4095] {
                var damaged = sound
                damaged[page + offset] ^= [0x01, 0x80, 0xFF][tries % 3]
                tries += 1
                do { _ = try read(damaged) } catch is BackendFileError { faults += 1 }
            }
        }
        #expect(faults > tries / 4)
    }

    // MARK: Files made to harm

    /// Pages behind a valid meta page that has page 3 as its root.
    private func file(pages: [[UInt8]]) -> [UInt8] {
        let meta = metaPage(root: 3, pageCount: 3 + pages.count, transaction: 9)
        return meta + meta + page(2, BoltFormat.freeList, count: 0, []) + pages.flatMap { $0 }
    }

    private func metaPage(root: UInt64, pageCount: Int, transaction: UInt64) -> [UInt8] {
        var meta: [UInt8] = []
        meta.append(number: BoltFormat.magic)
        meta.append(number: BoltFormat.version)
        meta.append(number: UInt32(4096))
        meta.append(number: UInt32(0))
        for value in [root, 0, 2, UInt64(pageCount), transaction] { meta.append(number: value) }
        meta.append(number: meta.withUnsafeBytes { BoltFormat.checksum($0) })
        return page(0, BoltFormat.meta, count: 0, meta)
    }

    private func page(_ number: UInt64, _ flags: UInt16, count: Int, overflow: UInt32 = 0, _ rest: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.append(number: number)
        bytes.append(number: flags)
        bytes.append(number: UInt16(count))
        bytes.append(number: overflow)
        return bytes + rest + [UInt8](repeating: 0, count: 4096 - 16 - rest.count)
    }

    /// bbolt writes its two meta pages in turn. What the older one points to may have been overwritten.
    @Test func theNewerMetaPageCounts() {
        let newer = metaPage(root: 3, pageCount: 4, transaction: 9)
        let older = metaPage(root: 2, pageCount: 4, transaction: 8)
        let rest = page(2, BoltFormat.freeList, count: 0, []) + page(3, BoltFormat.leaf, count: 0, [])
        #expect(fault(newer + older + rest) == "no fault")
        #expect(fault(older + newer + rest) == "no fault")
    }

    private func branch(_ number: UInt64, to children: [UInt64]) -> [UInt8] {
        var rest: [UInt8] = []
        for child in children {
            rest.append(number: UInt32(16))
            rest.append(number: UInt32(1))
            rest.append(number: child)
        }
        return page(number, BoltFormat.branch, count: children.count, rest)
    }

    private func fault(_ bytes: [UInt8]) -> String {
        do throws(BackendFileError) {
            try BoltFile(Image(bytes)).walk { _ in
            } pair: { _, _ in
            }
            return "no fault"
        } catch {
            return error.description
        }
    }

    @Test func aCircleOfPagesEnds() {
        #expect(fault(file(pages: [branch(3, to: [3])])).hasSuffix("the trees have more pages than the file"))
        let many = [UInt64](repeating: 3, count: 200)
        #expect(fault(file(pages: [branch(3, to: many)])).hasSuffix("the trees have more pages than the file"))
        let deep = (0..<60).map { branch(3 + UInt64($0), to: [4 + UInt64($0)]) }
        #expect(fault(file(pages: deep)).hasSuffix("lies too deep in its tree"))
    }

    @Test func pagesOutsideTheFileAreFaults() {
        #expect(fault(file(pages: [branch(3, to: [4])])).hasSuffix("does not exist; the file has 4 pages"))
        #expect(fault(file(pages: [branch(3, to: [.max])])).hasSuffix("does not exist; the file has 4 pages"))
        let long = page(3, BoltFormat.leaf, count: 1, overflow: .max, [])
        #expect(fault(file(pages: [long])).hasSuffix("is longer than the file"))
    }

    /// Elements that share their bytes would make a small file as large as one likes.
    @Test func overlappingElementsAreFaults() {
        var rest: [UInt8] = []
        for position: UInt32 in [32, 16] {
            for number in [1, position, 1, 3000] { rest.append(number: number) }
        }
        #expect(
            fault(file(pages: [page(3, BoltFormat.leaf, count: 2, rest)])).hasSuffix("does not lie within its page"))
    }

    @Test func garbageIsNoDatabase() {
        var random = SystemRandomNumberGenerator()
        for size in [0, 1, 79, 80, 4096, 8192, 65_536, 200_000] {
            let bytes = (0..<size).map { _ in UInt8.random(in: 0...255, using: &random) }
            #expect(throws: BackendFileError.self) { try read(bytes) }
        }
    }
}
