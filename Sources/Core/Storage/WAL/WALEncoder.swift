/// Encodes records into one reusable buffer, across segment boundaries.
///
/// The encoder runs ahead of the disk. It knows the position of each record, so it can chain checksums and start
/// segments before anything is written.
final class WALEncoder {
    /// The position in the buffer at which a new segment begins.
    struct Cut {
        let bufferOffset: Int
        let header: WALSegmentHeader
        let fileBytes: Int
    }

    /// Encoded bytes that are not written yet.
    private(set) var count = 0
    /// The segments that begin within these bytes, in order.
    private(set) var cuts: [Cut] = []
    /// Everything below this offset of the current segment is durable. Updated after each sync.
    var durable: UInt32

    private let metadata: WALMetadata
    private let configuration: WALConfiguration
    private var buffer: UnsafeMutableRawBufferPointer
    private var tag: UInt32
    private var sequence: UInt64
    /// The offset of the next record in its segment.
    private var position: UInt64
    private var capacity: UInt64
    /// The checksum of the last record, or the segment's tag before its first record.
    private var previous: UInt32

    private static let initialBytes = 64 << 10

    init(
        _ tail: WAL.Tail, sequence: UInt64, metadata: WALMetadata, configuration: WALConfiguration
    ) {
        self.metadata = metadata
        self.configuration = configuration
        self.sequence = sequence
        durable = UInt32(clamping: tail.writer.offset)
        tag = tail.tag
        position = tail.writer.offset
        capacity = tail.capacity
        previous = tail.previous
        buffer = .allocate(byteCount: Self.initialBytes, alignment: 16)
    }

    deinit {
        buffer.deallocate()
    }

    /// The encoded bytes in `range`, valid until the next call.
    func bytes(_ range: Range<Int>) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: buffer[range])
    }

    /// Removes the written bytes. Releases memory after an unusually large batch.
    func clear() {
        cuts.removeAll(keepingCapacity: true)
        count = 0
        if buffer.count > 2 * max(configuration.bufferBytes, Self.initialBytes) {
            buffer.deallocate()
            buffer = .allocate(byteCount: Self.initialBytes, alignment: 16)
        }
    }

    /// Makes room for a record of `bytes` bytes. Starts a new segment if the record would leave no room for the end
    /// record. `state` is the state before the record.
    func makeRoom(_ bytes: Int, _ state: WALState) {
        if position + UInt64(bytes + WALFormat.endRecordBytes) > capacity {
            cut(state, for: bytes)
        }
        let needed = count + bytes + WALFormat.endRecordBytes
        if needed > buffer.count {
            grow(needed)
        }
    }

    private func grow(_ needed: Int) {
        let larger = UnsafeMutableRawBufferPointer.allocate(
            byteCount: max(needed, buffer.count * 2), alignment: 16)
        larger.copyMemory(from: bytes(0..<count))
        buffer.deallocate()
        buffer = larger
    }

    /// Ends the current segment and starts the next one.
    private func cut(_ state: WALState, for recordBytes: Int) {
        // Every `makeRoom` leaves room for the end record, and an empty buffer has room as well.
        append(.end, state.lastIndex)
        sequence += 1
        let header = WALSegmentHeader(
            sequence: sequence, firstIndex: state.lastIndex + 1, metadata: metadata,
            hardState: state.hardState, snapshot: state.snapshot, previousTerm: state.lastTerm,
            previous: previous)
        let neededBytes = WALFormat.segmentHeaderBytes + recordBytes + WALFormat.endRecordBytes
        let fileBytes = (neededBytes + configuration.fileBytes - 1) / configuration.fileBytes * configuration.fileBytes
        cuts.append(Cut(bufferOffset: count, header: header, fileBytes: fileBytes))
        tag = header.encoded().tag
        previous = tag
        position = UInt64(WALFormat.segmentHeaderBytes)
        capacity = UInt64(fileBytes)
        durable = UInt32(WALFormat.segmentHeaderBytes)
    }

    /// Encodes an entry. Call `makeRoom` first.
    func append(_ entry: WALEntry) {
        let length = WALFormat.entryFieldsBytes + entry.payload.count
        let record = reserve(.entry, kind: entry.kind, length: length)
        let fields = record + WALFormat.recordHeaderBytes
        fields.storeBytes(of: entry.index.littleEndian, as: UInt64.self)
        fields.storeBytes(of: entry.term.littleEndian, toByteOffset: 8, as: UInt64.self)
        if let source = entry.payload.baseAddress {
            (fields + WALFormat.entryFieldsBytes).copyMemory(
                from: source, byteCount: entry.payload.count)
        }
        seal(record, length: length)
    }

    /// Encodes a record of integers. Call `makeRoom` first.
    func append(_ type: WALRecordType, kind: UInt8 = 0, _ words: UInt64...) {
        let length = words.count * 8
        let record = reserve(type, kind: kind, length: length)
        for (number, word) in words.enumerated() {
            record.storeBytes(
                of: word.littleEndian, toByteOffset: WALFormat.recordHeaderBytes + number * 8,
                as: UInt64.self)
        }
        seal(record, length: length)
    }

    /// Writes the record's header without the checksum.
    private func reserve(_ type: WALRecordType, kind: UInt8, length: Int) -> UnsafeMutableRawPointer {
        guard let base = buffer.baseAddress else {
            preconditionFailure("the log's buffer is empty")
        }
        precondition(
            count + WALFormat.recordBytes(payload: length) <= buffer.count,
            "no room for \(length) bytes at \(count) of \(buffer.count)")
        let record = base + count
        record.storeBytes(of: UInt32(length).littleEndian, toByteOffset: 4, as: UInt32.self)
        record.storeBytes(of: type.rawValue, toByteOffset: 8, as: UInt8.self)
        record.storeBytes(of: kind, toByteOffset: 9, as: UInt8.self)
        record.storeBytes(of: 0, toByteOffset: 10, as: UInt16.self)
        record.storeBytes(of: tag.littleEndian, toByteOffset: 12, as: UInt32.self)
        record.storeBytes(of: durable.littleEndian, toByteOffset: 16, as: UInt32.self)
        record.storeBytes(of: previous.littleEndian, toByteOffset: 20, as: UInt32.self)
        return record
    }

    /// Pads the record, writes its checksum and advances the position.
    private func seal(_ record: UnsafeMutableRawPointer, length: Int) {
        let total = WALFormat.recordBytes(payload: length)
        let used = WALFormat.recordHeaderBytes + length
        if total > used {
            (record + used).initializeMemory(as: UInt8.self, repeating: 0, count: total - used)
        }
        let checksum = WALFormat.checksum(
            tag: tag, offset: position, UnsafeRawPointer(record), count: total)
        record.storeBytes(of: checksum.littleEndian, as: UInt32.self)
        previous = checksum
        position += UInt64(total)
        count += total
    }
}
