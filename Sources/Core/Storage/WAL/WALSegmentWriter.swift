import Glibc
import MoonraftDisk

/// Writes one segment file in whole blocks, so that it can bypass the page cache.
///
/// Nothing reads the log until the next start, so cached pages only cost memory and CPU time. Direct I/O needs aligned
/// offsets, lengths and addresses. An append therefore writes the used part of the last block again, unchanged, and
/// fills the rest of its own last block with zeros. The page cache treats a page in the same way.
final class WALSegmentWriter {
    var file: DiskFile
    /// The position of the next append.
    private(set) var offset: UInt64

    private let disk: any Disk
    /// A power of two that divides the size of the file. It is `DiskFile.blockBytes` unless the segment size is unusual.
    private let blockBytes: UInt64
    private let isDirect: Bool
    /// Begins with the bytes of the block that contains `offset`, up to `offset`.
    private var buffer: UnsafeMutableRawBufferPointer

    private static let initialBytes = 64 << 10
    /// A larger buffer is released after its append.
    private static let keptBytes = 1 << 20
    /// Linux caches a file in folios as large as the writes that filled it, and ext4 walks through a whole folio at
    /// each later write and sync.
    private static let cachedZeroBytes = 32 << 10

    /// Pages that are never written take no memory. Unsafe: nothing can change them.
    nonisolated(unsafe) private static let zeros: UnsafeRawBufferPointer = {
        let count = 1 << 20
        let start = mmap(nil, count, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
        precondition(start != MAP_FAILED, "out of memory: \(count) bytes of zeros")
        return UnsafeRawBufferPointer(start: start, count: count)
    }()

    /// - Parameters:
    ///   - size: the size of the file in bytes.
    ///   - offset: the end of the used part.
    init(_ file: DiskFile, size: UInt64, offset: UInt64 = 0, disk: any Disk) throws(DiskError) {
        let blockBytes = Self.blockBytes(ofFile: size)
        let buffer = Self.allocate(Self.initialBytes)
        let used = UnsafeMutableRawBufferPointer(rebasing: buffer[..<Int(offset % blockBytes)])
        do throws(DiskError) {
            if !used.isEmpty, try disk.read(file, at: offset - UInt64(used.count), into: used) < used.count {
                throw DiskError(.read, path: file.path, .unexpectedEnd)
            }
        } catch {
            buffer.deallocate()
            throw error
        }
        self.file = file
        self.offset = offset
        self.disk = disk
        self.blockBytes = blockBytes
        self.buffer = buffer
        isDirect = blockBytes == DiskFile.blockBytes && disk.bypassCache(file)
    }

    deinit { buffer.deallocate() }

    /// The unit in which a file of this size is written.
    static func blockBytes(ofFile size: UInt64) -> UInt64 {
        1 << min(size.trailingZeroBitCount, DiskFile.blockBytes.trailingZeroBitCount)
    }

    /// Writes `bytes` at `offset` with one write. Does not sync.
    func append(_ bytes: UnsafeRawBufferPointer) throws(DiskError) {
        if bytes.isEmpty { return }
        let used = Int(offset % blockBytes)
        let end = used + bytes.count
        let length = Int(roundedUp(UInt64(end)))
        if length > buffer.count { resize(to: max(length, 2 * buffer.count), keeping: used) }
        UnsafeMutableRawBufferPointer(rebasing: buffer[used..<end]).copyMemory(from: bytes)
        UnsafeMutableRawBufferPointer(rebasing: buffer[end..<length]).initializeMemory(as: UInt8.self, repeating: 0)
        try disk.write(file, at: offset - UInt64(used), UnsafeRawBufferPointer(rebasing: buffer[..<length]))
        offset += UInt64(bytes.count)
        let rest = Int(offset % blockBytes)
        buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[(end - rest)..<end]))
        if buffer.count > Self.keptBytes { resize(to: Self.initialBytes, keeping: rest) }
    }

    /// Writes zeros to the first blocks of `range` that lie after `offset`. Does not sync.
    ///
    /// - Parameters:
    ///   - range: both ends are at the start of a block, or before `offset`.
    ///   - limit: the maximum number of bytes to write; a multiple of `DiskFile.blockBytes`.
    /// - Returns: the part of `range` that is left.
    func writeZeros(in range: Range<UInt64>, limit: Int) throws(DiskError) -> Range<UInt64> {
        // Records may have overtaken the zeros.
        var rest = range.clamped(to: roundedUp(offset)..<UInt64.max)
        let end = min(rest.upperBound, rest.lowerBound + UInt64(limit))
        let zeros = Self.zeros.prefix(isDirect ? limit : Self.cachedZeroBytes)
        while rest.lowerBound < end {
            let chunk = zeros.prefix(Int(end - rest.lowerBound))
            try disk.write(file, at: rest.lowerBound, UnsafeRawBufferPointer(rebasing: chunk))
            rest = rest.dropFirst(chunk.count)
        }
        return rest
    }

    private func roundedUp(_ position: UInt64) -> UInt64 { (position + blockBytes - 1) / blockBytes * blockBytes }

    private func resize(to capacity: Int, keeping count: Int) {
        let other = Self.allocate(capacity)
        other.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[..<count]))
        buffer.deallocate()
        buffer = other
    }

    private static func allocate(_ count: Int) -> UnsafeMutableRawBufferPointer {
        .allocate(byteCount: count, alignment: DiskFile.blockBytes)
    }
}

// Creates segment files. A file gets its final name only when its header is durable.
//
// A new segment begins in these steps:
//
// 1. Take `next.tmp`, or create it. Write the header of the new segment and call fdatasync.
// 2. Rename the file to its name, and fsync the directory.
// 3. Write the rest of the batch and the end record to the old segment, call fdatasync, and close it.
// 4. Continue in the new segment.
//
// This order ensures three things. When a segment has a name, its header is durable. When it has records, the previous
// segment is complete and durable. And an end record proves that the next segment got its name.
//
// Releasing a segment renames it to `next.tmp` if that does not exist and the size is right. Otherwise the segment is
// deleted. The directory is fsynced after each one, oldest first, so no crash leaves a gap. The content of a recycled
// file stays until it is overwritten, because its records have another tag.

extension WAL {
    package static func isSpare(_ name: String) -> Bool { name == WALFormat.spareName }

    /// Creates the file of a future segment with its temporary name.
    static func makeSpare(disk: any Disk, directory: String, bytes: Int) throws(DiskError) -> WALSegmentWriter {
        let file = try disk.open(directory + "/" + WALFormat.spareName, .createNew)
        try disk.preallocate(file, size: UInt64(bytes))
        return try WALSegmentWriter(file, size: UInt64(bytes), disk: disk)
    }

    /// Turns the spare file into the segment with this header. The content is made durable before the name.
    static func name(
        _ spare: WALSegmentWriter, _ header: WALSegmentHeader, disk: any Disk, directory: String
    ) throws(DiskError) {
        try header.encoded().bytes.withUnsafeBufferPointer { bytes throws(DiskError) in
            try spare.append(UnsafeRawBufferPointer(bytes))
        }
        try disk.synchronize(spare.file)
        let path = directory + "/" + header.name
        try disk.rename(directory + "/" + WALFormat.spareName, to: path)
        try disk.synchronizeDirectory(directory)
        spare.file = DiskFile(descriptor: spare.file.descriptor, path: path)
    }
}
