import CMoonraftSupport
import MoonraftDisk

/// A valid record: tag, offset and bytes match its checksum.
struct WALRecord {
    let type: WALRecordType
    let kind: UInt8
    let offset: UInt64
    let checksum: UInt32
    let durable: UInt32
    let previous: UInt32
    /// Valid until the next call to the reader.
    let payload: UnsafeRawBufferPointer

    var end: UInt64 { offset + UInt64(WALFormat.recordBytes(payload: payload.count)) }
}

/// Reads one segment through a sliding window.
///
/// Nothing in the file is trusted until its checksum matches. All offsets are therefore limited by the file's size,
/// and so is the memory used.
final class WALSegmentReader {
    private static let windowBytes = 1 << 20

    let name: String
    let file: DiskFile
    let size: UInt64
    private let disk: any Disk
    private var window: UnsafeMutableRawBufferPointer
    private var windowStart: UInt64 = 0
    private var windowCount = 0

    init(disk: any Disk, file: DiskFile, name: String) throws(DiskError) {
        self.disk = disk
        self.file = file
        self.name = name
        size = min(try disk.size(file), UInt64(UInt32.max))
        window = .allocate(
            byteCount: Int(min(size, UInt64(Self.windowBytes))), alignment: 16)
    }

    deinit {
        window.deallocate()
    }

    /// `count` bytes at `offset`, valid until the next call; nil when the file ends before.
    func bytes(at offset: UInt64, count: Int) throws(DiskError) -> UnsafeRawBufferPointer? {
        guard offset <= size, UInt64(count) <= size - offset else {
            return nil
        }
        let inWindow = offset >= windowStart && offset - windowStart <= UInt64(windowCount)
        if !inWindow || windowCount - Int(offset - windowStart) < count {
            try fill(from: offset, count: count)
        }
        let start = Int(offset - windowStart)
        guard windowCount - start >= count else {
            return nil
        }
        return UnsafeRawBufferPointer(rebasing: window[start..<start + count])
    }

    private func fill(from offset: UInt64, count: Int) throws(DiskError) {
        if window.count < count {
            window.deallocate()
            window = .allocate(byteCount: count, alignment: 16)
        }
        let wanted = min(size - offset, UInt64(window.count))
        windowCount = 0
        windowStart = offset
        let part = UnsafeMutableRawBufferPointer(rebasing: window[..<Int(wanted)])
        windowCount = try disk.read(file, at: offset, into: part)
    }

    /// The valid record at `offset`; nil when there is none. The caller must compare `previous` to find out whether
    /// it is the *next* record.
    func record(at offset: UInt64, tag: UInt32) throws(DiskError) -> WALRecord? {
        guard let header = try bytes(at: offset, count: WALFormat.recordHeaderBytes) else {
            return nil
        }
        func half(_ at: Int) -> UInt32 {
            UInt32(littleEndian: header.loadUnaligned(fromByteOffset: at, as: UInt32.self))
        }
        let checksum = half(0)
        let length = half(4)
        let kind = header[9]
        let durable = half(16)
        let previous = half(20)
        guard half(12) == tag, header[10] == 0, header[11] == 0,
            let type = WALRecordType(rawValue: header[8]),
            UInt64(length) <= size, UInt64(durable) <= offset
        else {
            return nil
        }
        let total = WALFormat.recordBytes(payload: Int(length))
        guard let whole = try bytes(at: offset, count: total), let base = whole.baseAddress,
            WALFormat.checksum(tag: tag, offset: offset, base, count: total) == checksum
        else {
            return nil
        }
        let start = WALFormat.recordHeaderBytes
        return WALRecord(
            type: type, kind: kind, offset: offset, checksum: checksum, durable: durable,
            previous: previous,
            payload: UnsafeRawBufferPointer(rebasing: whole[start..<start + Int(length)]))
    }

    /// What follows the last record of the chain.
    struct TrailingBytes {
        /// The first valid record that was encoded when everything up to the end of the chain was already durable.
        /// It proves that the chain is damaged.
        var witness: UInt64?
        /// The end of the last record that belongs to this segment according to its header; nil when there is none.
        var end: UInt64?
        /// The offset of the first such record after the one that breaks the chain.
        var next: UInt64?
        /// The end of the last bytes that are not zero, whatever they belong to.
        var dataEnd: UInt64?
    }

    /// Searches for records of this segment from `offset` on.
    func remains(after offset: UInt64, tag: UInt32) throws(DiskError) -> TrailingBytes {
        var remains = TrailingBytes()
        var candidates: [UInt64] = []
        let step = Self.windowBytes / 2
        let tagWord = UInt64(tag)
        var start = offset
        while start < size, size - start >= UInt64(WALFormat.recordHeaderBytes) {
            let count = Int(min(size - start, UInt64(step + WALFormat.recordHeaderBytes)))
            candidates.removeAll(keepingCapacity: true)
            guard let part = try bytes(at: start, count: count) else {
                break
            }
            var at = 0
            while at < step, at + WALFormat.recordHeaderBytes <= count {
                let word = UInt64(littleEndian: part.loadUnaligned(fromByteOffset: at + 8, as: UInt64.self))
                if word != 0 { remains.dataEnd = start + UInt64(at + 16) }
                if word >> 32 == tagWord {
                    candidates.append(start + UInt64(at))
                }
                at += 8
            }
            for candidate in candidates {
                try examine(candidate, tag: tag, place: offset, &remains)
            }
            start += UInt64(step)
        }
        return remains
    }

    private func examine(
        _ candidate: UInt64, tag: UInt32, place: UInt64, _ remains: inout TrailingBytes
    ) throws(DiskError) {
        let header = try bytes(at: candidate, count: WALFormat.recordHeaderBytes)
        let length = header.map { header in
            UInt32(littleEndian: header.loadUnaligned(fromByteOffset: 4, as: UInt32.self))
        }
        let claimed = UInt64(WALFormat.recordBytes(payload: Int(length ?? 0)))
        remains.end = max(remains.end ?? 0, candidate + min(claimed, size - candidate))
        if remains.next == nil, candidate > place { remains.next = candidate }
        guard remains.witness == nil, let record = try record(at: candidate, tag: tag) else {
            return
        }
        if UInt64(record.durable) > place {
            remains.witness = candidate
        }
    }
}

// Decides why the records of the last segment end where they do.
//
// An unfinished write leaves whole sectors as they were before: zeros, or records from an earlier use of the file.
// Damage changes bytes of a sector that was written.
//
// These cases remain ambiguous:
//
// - A disk that loses a synced sector and returns zeros or its earlier content. This looks exactly like a torn write.
//   So does damage of several bits in a record whose value fills a sector with zeros. The member notices the loss if
//   the database has the entry, or if the leader still knows that the member had it. Otherwise it votes as if it had
//   never acknowledged the entry. If no trace of the batch is left and only the leader knows of it, the member stops.
// - A sector from the middle of a long value in a recycled file. It may be old or damaged, so the cause is unknown. A
//   torn write of this kind costs as much as damage.
// - A torn record can match by chance with one flipped bit, and then counts as damage. The probability is 1 in 500,000
//   for each KiB of the record.

extension WALSegmentReader {
    /// The unit that a disk writes completely or not at all.
    private static let sectorBytes: UInt64 = 512
    /// Limits the checksums that the search for an earlier use computes, because values can look like record headers.
    private static let maxEarlierRecordsTried = 64

    /// The end of the chain of records.
    struct Break {
        var offset: UInt64
        var tag: UInt32
        /// The checksum that the next record must name.
        var previous: UInt32
        /// Whether sectors that were never written can hold anything but zeros.
        var mayBeRecycled: Bool
    }

    /// Why no record continues the chain; nil when nothing was written there.
    func cause(of end: Break, _ remains: TrailingBytes) throws(DiskError) -> WALCut.Cause? {
        if remains.witness != nil { return .damage }
        let start = end.offset
        // A segment always has room for its end record, so this file has lost its end.
        guard let header = try bytes(at: start, count: WALFormat.recordHeaderBytes) else { return .unknown }
        // One of the two fields is enough, because the other may be the damaged one.
        let isRecord = Self.half(header, 12) == end.tag || Self.half(header, 20) == end.previous
        let recordEnd = start + UInt64(WALFormat.recordBytes(payload: isRecord ? Int(Self.half(header, 4)) : 0))
        if isRecord {
            if try record(at: start, tag: end.tag) != nil { return .unknown }
            // These come first: a value may consist of zeros, and a wrong length may reach into unused sectors.
            if try hasWrongLength(end, remains) { return .damage }
            if let byte = try flippedByte(end, to: recordEnd), try !isBlankSector(max(start, byte - byte % sector)) {
                return .damage
            }
        }
        let covered = start..<min(recordEnd, size)
        let unwritten: WALCut.Cause? = remains.end == nil ? nil : .tornWrite
        if try hasBlankSector(covered) { return unwritten }
        if end.mayBeRecycled, try holdsEarlierRecord(covered, tag: end.tag) { return unwritten }
        guard isRecord else {
            // The last write fills only its own block with zeros.
            return end.mayBeRecycled && start % block == 0 && remains.end == nil ? nil : .unknown
        }
        // Zeros at the end of the record may come from a write that stopped within a sector.
        guard recordEnd <= size, try dataEnd(in: recordEnd - 8..<recordEnd) != nil else { return .unknown }
        return !end.mayBeRecycled || start / sector == (recordEnd - 1) / sector ? .damage : .unknown
    }

    /// The end of the bytes after the chain that must be erased; nil when there are none. Afterwards, a sector that
    /// the next write does not reach is blank again.
    func leftoverEnd(after end: Break, _ remains: TrailingBytes) throws(DiskError) -> UInt64? {
        let inBlock = try dataEnd(in: end.offset..<blockEnd(end.offset))
        return [inBlock, remains.end, end.mayBeRecycled ? nil : remains.dataEnd].compactMap { $0 }.max()
    }

    // MARK: Signs of damage

    /// Whether the record matches its checksum with another length: one that differs in a single bit, or one that
    /// reaches to the next record or to the end of the written data.
    private func hasWrongLength(_ end: Break, _ remains: TrailingBytes) throws(DiskError) -> Bool {
        guard let header = try bytes(at: end.offset, count: WALFormat.recordHeaderBytes) else { return false }
        let checksum = Self.half(header, 0)
        let claimed = Self.half(header, 4)
        let payloadStart = end.offset + UInt64(WALFormat.recordHeaderBytes)
        var lengths = (0..<32).map { claimed ^ (1 << UInt32($0)) }
        let next = if let next = remains.next { next } else { try writtenEnd(after: end.offset) }
        if next >= payloadStart + 8 { lengths += (0..<8).map { UInt32(next - payloadStart) - $0 } }
        for length in lengths {
            let total = WALFormat.recordBytes(payload: Int(length))
            guard let base = try bytes(at: end.offset, count: total)?.baseAddress else { continue }
            let seed = withUnsafeBytes(of: length.littleEndian) {
                moonraft_crc32c(moonraft_crc32c_u64(end.tag, end.offset), $0.baseAddress, $0.count)
            }
            if moonraft_crc32c(seed, base + 8, total - 8) == checksum { return true }
        }
        return false
    }

    /// The offset of the byte in which one flipped bit explains the record's wrong checksum; nil when there is none.
    ///
    /// A CRC is linear: a flipped bit changes it by a value that depends only on the bit's distance from the end.
    private func flippedByte(_ end: Break, to recordEnd: UInt64) throws(DiskError) -> UInt64? {
        guard let whole = try bytes(at: end.offset, count: Int(recordEnd - end.offset)), let base = whole.baseAddress
        else { return nil }
        let found = Self.half(whole, 0) ^ WALFormat.checksum(tag: end.tag, offset: end.offset, base, count: whole.count)
        if found.nonzeroBitCount == 1 { return end.offset }
        let polynomial: UInt32 = 0x82F6_3B78
        var change: UInt32 = 1
        var distance = 0
        while distance < 8 * (whole.count - 4) {
            change = (change >> 1) ^ (change & 1 == 1 ? polynomial : 0)
            if change == found { return recordEnd - 1 - UInt64(distance / 8) }
            distance += 1
        }
        return nil
    }

    // MARK: Signs of an unfinished write

    /// Whether one of the sectors that `range` touches holds only zeros. Bytes before `range` do not count.
    private func hasBlankSector(_ range: Range<UInt64>) throws(DiskError) -> Bool {
        var start = range.lowerBound
        while start < range.upperBound {
            if try isBlankSector(start) { return true }
            start += sector - start % sector
        }
        return false
    }

    private func isBlankSector(_ start: UInt64) throws(DiskError) -> Bool {
        try dataEnd(in: start..<start + sector - start % sector) == nil
    }

    /// Whether a good record of another segment starts in the blocks that a write of `range` would have replaced.
    private func holdsEarlierRecord(_ range: Range<UInt64>, tag: UInt32) throws(DiskError) -> Bool {
        var tried = 0
        for offset in stride(from: range.lowerBound, to: blockEnd(range.upperBound), by: 8) {
            guard tried < Self.maxEarlierRecordsTried,
                let header = try bytes(at: offset, count: WALFormat.recordHeaderBytes)
            else { break }
            let other = Self.half(header, 12)
            guard other != tag, WALRecordType(rawValue: header[8]) != nil, header[10] == 0, header[11] == 0,
                Self.half(header, 16) <= offset, Self.half(header, 4) <= size
            else { continue }
            if try record(at: offset, tag: other) != nil { return true }
            tried += 1
        }
        return false
    }

    // MARK: Bytes

    private var block: UInt64 { WALSegmentWriter.blockBytes(ofFile: size) }
    private var sector: UInt64 { min(block, Self.sectorBytes) }

    private func blockEnd(_ offset: UInt64) -> UInt64 { (offset + block - 1) / block * block }

    /// Where the zeros begin with which a write after `start` filled its last block.
    private func writtenEnd(after start: UInt64) throws(DiskError) -> UInt64 {
        var offset = start
        while offset < size {
            let next = blockEnd(offset + 1)
            let end = try dataEnd(in: offset..<next) ?? offset
            if end < next { return end }
            offset = next
        }
        return size
    }

    /// The end of the last word of 8 bytes in `range` that is not zero; nil when all are zero.
    private func dataEnd(in range: Range<UInt64>) throws(DiskError) -> UInt64? {
        guard let last = try bytes(at: range.lowerBound, count: range.count)?.lastIndex(where: { $0 != 0 }) else {
            return nil
        }
        return min(range.upperBound, range.lowerBound + UInt64(last | 7) + 1)
    }

    private static func half(_ bytes: UnsafeRawBufferPointer, _ offset: Int) -> UInt32 {
        UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }
}
