import Glibc
import MoonraftDisk
import Testing

@testable import MoonraftStorage

/// A segment is written in whole blocks. Its content must be the same as after plain appends.
@Suite struct WALSegmentWriterTests {
    private static let size = 4 << 20
    /// Ends inside a block, exactly at its end, and after a write that is larger than the buffer that is kept.
    private static let lengths = [128, 8, 3960, 4096, 1, 70_000, 1_500_000, 24, 0, 5000]

    private func pattern(_ count: Int, from start: Int) -> [UInt8] {
        (0..<count).map { UInt8(truncatingIfNeeded: (start + $0) % 251 + 1) }
    }

    private func append(_ count: Int, to writer: WALSegmentWriter) throws {
        try pattern(count, from: Int(writer.offset)).withUnsafeBytes { try writer.append($0) }
    }

    private func newFile(_ disk: any Disk, _ path: String, size: Int = size) throws -> WALSegmentWriter {
        let file = try disk.open(path, .createNew)
        try disk.preallocate(file, size: UInt64(size))
        return try WALSegmentWriter(file, size: UInt64(size), disk: disk)
    }

    private func content(_ disk: any Disk, _ path: String) throws -> [UInt8] {
        let file = try disk.open(path, .read)
        defer { try? disk.close(file) }
        var bytes = [UInt8](repeating: 9, count: Int(try disk.size(file)))
        _ = try bytes.withUnsafeMutableBytes { try disk.read(file, at: 0, into: $0) }
        return bytes
    }

    private func expect(_ disk: any Disk, _ path: String, holds count: Int, of size: Int = size) throws {
        let isSame = try content(disk, path) == pattern(count, from: 0) + repeatElement(0, count: size - count)
        #expect(isSame)
    }

    @Test(arguments: [true, false]) func appendsOfAnyLengthFollowEachOther(hasDirectIO: Bool) throws {
        let disk = MemoryDisk()
        disk.hasDirectIO = hasDirectIO
        let writer = try newFile(disk, "/segment")
        for length in Self.lengths { try append(length, to: writer) }
        try expect(disk, "/segment", holds: Self.lengths.reduce(0, +))
    }

    @Test func theSameHoldsOnARealFileAndAfterItIsOpenedAgain() throws {
        let directory = TemporaryDirectory()
        let disk = PosixDisk()
        let path = directory.path + "/segment"
        let first = try newFile(disk, path)
        for length in Self.lengths { try append(length, to: first) }
        try disk.close(first.file)
        let file = try disk.open(path, .readWrite)
        let second = try WALSegmentWriter(file, size: UInt64(Self.size), offset: first.offset, disk: disk)
        try append(100, to: second)
        try disk.close(file)
        try withExtendedLifetime(directory) { try expect(disk, path, holds: Self.lengths.reduce(100, +)) }
    }

    @Test func bypassingTheCacheSetsTheFlagExactlyIfItSucceeds() throws {
        let directory = TemporaryDirectory()
        let disk = PosixDisk()
        let file = try disk.open(directory.path + "/file", .createNew)
        let before = fcntl(file.descriptor, F_GETFL)
        let isDirect = disk.bypassCache(file)
        #expect((fcntl(file.descriptor, F_GETFL) != before) == isDirect)
        try withExtendedLifetime(directory) { try disk.close(file) }
    }

    @Test func aFileOfAnUnusualSizeDoesNotGrow() throws {
        let disk = MemoryDisk()
        let writer = try newFile(disk, "/segment", size: 5000)
        try append(4999, to: writer)
        try expect(disk, "/segment", holds: 4999, of: 5000)
    }

    @Test(arguments: [true, false]) func zerosSpareTheRecordsAndStopAtTheLimit(hasDirectIO: Bool) throws {
        let disk = MemoryDisk()
        disk.hasDirectIO = hasDirectIO
        let size = 256 << 10
        disk.setContent("/segment", [UInt8](repeating: 7, count: size))
        let writer = try WALSegmentWriter(try disk.open("/segment", .readWrite), size: UInt64(size), disk: disk)
        try append(5000, to: writer)
        let rest = try writer.writeZeros(in: 128..<UInt64(size), limit: 128 << 10)
        #expect(rest == 8192 + (128 << 10)..<UInt64(size))
        #expect(disk.content("/segment").firstIndex(of: 0) == 5000)
        #expect(disk.content("/segment").lastIndex(of: 0) == Int(rest.lowerBound) - 1)
        #expect(try writer.writeZeros(in: rest, limit: 128 << 10).isEmpty)
        try expect(disk, "/segment", holds: 5000, of: size)
    }
}
