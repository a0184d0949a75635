// An object of changes is a series of zstd frames. Each holds one message `ArchivedChanges` (proto/formats/state.proto). So a member
// merges objects by joining their frames.
//
// It merges them after 300 objects or 8 MiB, and keeps their frames in memory, because it could not decrypt them. It
// deletes the small objects after it has listed their replacement and compared its checksum.

import CMoonraftZstd
import FoundationEssentials
import MoonraftRaftCore
import MoonraftWire

/// Consecutive entries of the log.
struct ChangeFrame: Equatable {
    /// A frame ends with the entry that reaches this size.
    private static let usualBytes = 4 << 20
    /// A longer frame is damaged. No entry is that long.
    private static let maxBytes = 512 << 20
    private static let level: Int32 = 1

    var cluster: UInt64
    var entries: [Entry]
    /// Of the state after the last entry; nil if the writer did not know it.
    var runningHash: UInt32?

    /// The frames of some entries, joined.
    static func encode(_ entries: ArraySlice<Entry>, cluster: UInt64, runningHash: UInt32) -> [UInt8] {
        guard let context = ZSTD_createCCtx() else { preconditionFailure("out of memory for zstd") }
        defer { ZSTD_freeCCtx(context) }
        ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, level)
        ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1)
        var rest = entries
        var frames: [UInt8] = []
        while let first = rest.first {
            var message = Format_ArchivedChanges()
            message.clusterID = cluster
            message.firstIndex = first.index
            var data: [UInt8] = []
            while data.count < usualBytes, let entry = rest.popFirst() {
                message.terms.append(entry.term)
                message.kinds.append(UInt32(entry.kind.rawValue))
                message.lengths.append(UInt32(entry.data.count))
                data += entry.data
            }
            message.data = Data(data)
            if rest.isEmpty { message.runningHash = runningHash }
            let plain = message.encoded
            frames += [UInt8](unsafeUninitializedCapacity: ZSTD_compressBound(plain.count)) { frame, count in
                let result = ZSTD_compress2(context, frame.baseAddress, frame.count, plain, plain.count)
                precondition(ZSTD_isError(result) == 0, "zstd did not compress \(plain.count) bytes")
                count = result
            }
        }
        return frames
    }

    /// Takes the first frame of an object.
    init(takingFrom bytes: inout ArraySlice<UInt8>) throws(ArchiveError) {
        guard let (plain, length) = bytes.withUnsafeBytes(Self.decompress) else {
            throw ArchiveError("a frame is damaged or cut short")
        }
        bytes.removeFirst(length)
        let malformed = ArchiveError("a frame is malformed")
        guard let message = try? plain.withUnsafeBytes(Format_ArchivedChanges.init(decoding:)),
            message.firstIndex <= ChangesName.maxIndex,
            message.kinds.count == message.terms.count, message.lengths.count == message.terms.count
        else { throw malformed }
        cluster = message.clusterID
        runningHash = message.hasRunningHash ? message.runningHash : nil
        entries = []
        var data = [UInt8](message.data)[...]
        for (position, term) in message.terms.enumerated() {
            let length = Int(message.lengths[position])
            guard let kind = UInt8(exactly: message.kinds[position]).flatMap(EntryKind.init), length <= data.count
            else {
                throw malformed
            }
            let index = message.firstIndex + LogIndex(position)
            entries.append(Entry(index: index, term: term, kind: kind, data: Array(data.prefix(length))))
            data.removeFirst(length)
        }
    }

    private static func decompress(_ bytes: UnsafeRawBufferPointer) -> (plain: [UInt8], length: Int)? {
        let length = ZSTD_findFrameCompressedSize(bytes.baseAddress, bytes.count)
        let size = ZSTD_getFrameContentSize(bytes.baseAddress, bytes.count)
        guard ZSTD_isError(length) == 0, size <= maxBytes else { return nil }
        var plain = [UInt8](repeating: 0, count: Int(size))
        return ZSTD_decompress(&plain, Int(size), bytes.baseAddress, length) == size ? (plain, length) : nil
    }
}
