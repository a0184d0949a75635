// Reads a log back and repairs its end. The caller decides whether an unreadable end is cut off; other damage is
// rejected. docs/internals/storage-format.md, "Recovery", lists the outcomes.
//
// Recovery reads records for as long as each continues the previous one. Let p be the offset where that ends. In any
// segment but the last, p must be directly behind an end record. In the last one, the rest of the file is searched for
// a good record with `durable` > p. This separates an unfinished write from damage:
//
// - A crash never leaves such a record. Let d be the offset of the first byte that was not synced. All bytes before d
//   are on the disk as written, so p ≥ d. Every record at or after d was encoded when the durable end was d or less, so
//   its `durable` ≤ d ≤ p. The log is cut at p, and the cut part was never acknowledged.
// - Damage is certain if anything written later survives. If the record at p was durable, every record of a later flush
//   has `durable` > p. Records of the same batch prove nothing, because an unfinished write can leave later sectors and
//   lose earlier ones.
// - The database is a witness too. A log that ends before the database's applied index is damaged.
//
// The repair has three steps:
//
// 1. The bytes from the last good record's `durable` to p are written again and synced. They may exist only in the page
//    cache, even as clean pages after a failed fdatasync. Raft builds on what replay returns, so it must be durable. If
//    the last segment has no records, the same is done to the end of the previous one.
// 2. If the search found a record header of this segment behind p, zeros are written from p to the end of the area that
//    such headers claim. Otherwise these leftovers could later look like proof against new batches, or like parts of
//    them. A crash during this step leaves leftovers whose `durable` is still ≤ p, so the next recovery cuts at p
//    again. Other bytes behind p are erased too: in a new file all of them, in a recycled file those in the block of p.
// 3. The directory and its parent are synced, because an interrupted creation may have left names that are visible but
//    not durable.

import MoonraftBase
import MoonraftDisk

/// One pass over all segments, oldest first. It changes nothing on disk until all checks have passed.
struct WALRecovery {
    let disk: any Disk
    let directory: String
    /// One above the last entry that the state machine has durably applied.
    let replayFrom: UInt64
    /// Entries from this index on are replayed if the log still has them.
    let keepFrom: UInt64
    private(set) var segments: [WAL.Segment] = []
    /// The lowest index that the log still contains.
    private var firstIndex: UInt64 = 0
    private var state = WALState(
        hardState: WALHardState(), snapshot: WALSnapshot(), lastIndex: 0, lastTerm: 0)
    /// The last replayed index; 0 for none.
    private var handedOut: UInt64 = 0

    init(disk: any Disk, directory: String, replayFrom: UInt64, keepFrom: UInt64) {
        self.disk = disk
        self.directory = directory
        self.replayFrom = replayFrom
        self.keepFrom = keepFrom
    }

    /// How far a segment has been read.
    private struct Scan {
        let reader: WALSegmentReader
        let header: WALSegmentHeader
        let tag: UInt32
        /// The end of the last valid record.
        var position: UInt64
        /// The checksum of that record, or the tag when there is none.
        var previous: UInt32
        /// Everything below this offset was durable when that record was encoded. Later bytes may never have been
        /// synced.
        var durable: UInt64
        /// Whether the last record is an end record.
        var ended = false

        var isEmpty: Bool { position == UInt64(WALFormat.segmentHeaderBytes) }
    }

    mutating func run(
        names: [String], mayCut: (WALCut) throws(DiskError) -> Bool, step: (WALReplayStep) -> Void
    ) throws(WALError) -> (tail: WAL.Tail, state: WALState, replay: WALReplay) {
        segments = try order(names)
        var open: [Scan] = []
        do throws(WALError) {
            for number in segments.indices {
                try visit(number, &open, step: step)
            }
            guard let last = open.last else {
                throw .missing(directory: directory)
            }
            return try finish(last, &open, mayCut: mayCut)
        } catch {
            for scan in open {
                try? disk.close(scan.reader.file)
            }
            throw error
        }
    }

    /// Reads segment `number`. `open` holds the previous segment, if there is one, and afterwards also this one.
    /// The last two segments stay open together, because the repair may change both.
    private mutating func visit(
        _ number: Int, _ open: inout [Scan], step: (WALReplayStep) -> Void
    ) throws(WALError) {
        let isLast = number == segments.count - 1
        var scan = try load(segments[number])
        if let before = open.last, !before.ended {
            defer { open.append(scan) }
            // The next segment gets its name before this one is finished, but it gets no records until then.
            guard isLast, try remains(of: scan).end == nil else {
                throw corrupt(before, "the segment is incomplete from here on, but segment \(scan.reader.name) follows")
            }
            return
        }
        do throws(WALError) {
            try enter(scan, after: open.last)
            try read(&scan, step: step)
        } catch {
            open.append(scan)
            throw error
        }
        if !isLast, let before = open.popLast() {
            try onDisk { () throws(DiskError) in try disk.close(before.reader.file) }
        }
        open.append(scan)
    }

    // MARK: - Reading

    /// Checks that the names of the segments form a sequence without gaps.
    private func order(_ names: [String]) throws(WALError) -> [WAL.Segment] {
        var found: [WAL.Segment] = []
        for name in names where name.hasSuffix(".wal") {
            guard let parsed = WALFormat.parseSegmentName(name) else {
                throw .corrupt(segment: name, offset: 0, reason: "not the name of a segment")
            }
            found.append(
                WAL.Segment(sequence: parsed.sequence, firstIndex: parsed.firstIndex, name: name))
        }
        found.sort { ($0.sequence, $0.name) < ($1.sequence, $1.name) }
        for (earlier, later) in zip(found, found.dropFirst())
        where later.sequence != earlier.sequence &+ 1 {
            let reason =
                earlier.sequence == later.sequence
                ? "segment \(earlier.name) has the same sequence"
                : "the segment before it is missing; \(earlier.name) is the last one found"
            throw .corrupt(segment: later.name, offset: 0, reason: reason)
        }
        return found
    }

    private func load(_ segment: WAL.Segment) throws(WALError) -> Scan {
        let file = try onDisk { () throws(DiskError) in
            try disk.open(directory + "/" + segment.name, .readWrite)
        }
        do throws(WALError) {
            return try load(segment.name, file)
        } catch {
            try? disk.close(file)
            throw error
        }
    }

    /// Checks that the segment continues where the previous one ended. The first segment sets the initial state.
    private mutating func enter(_ scan: Scan, after before: Scan?) throws(WALError) {
        let header = scan.header
        guard let before else {
            state = WALState(
                hardState: header.hardState, snapshot: header.snapshot,
                lastIndex: header.firstIndex - 1, lastTerm: header.previousTerm)
            firstIndex = header.firstIndex
            guard state.hardState.commit <= state.lastIndex,
                state.snapshot.index <= state.hardState.commit,
                state.lastTerm <= state.hardState.term
            else {
                throw corruptHeader(scan, "the state in the header contradicts its first index")
            }
            return
        }
        guard header.metadata == before.header.metadata else {
            throw corruptHeader(scan, "the segment belongs to another member's log")
        }
        guard header.previous == before.previous, header.firstIndex - 1 == state.lastIndex,
            header.previousTerm == state.lastTerm, header.hardState == state.hardState,
            header.snapshot == state.snapshot
        else {
            throw corruptHeader(scan, "the segment does not continue \(before.reader.name)")
        }
    }

    /// Reads records as long as each one continues the previous one.
    private mutating func read(
        _ scan: inout Scan, step: (WALReplayStep) -> Void
    ) throws(WALError) {
        while !scan.ended {
            let found = try onDisk { () throws(DiskError) in
                try scan.reader.record(at: scan.position, tag: scan.tag)
            }
            guard let record = found, record.previous == scan.previous else {
                return
            }
            if let fault = apply(record, step: step) {
                throw corrupt(scan, fault)
            }
            scan.ended = record.type == .end
            scan.position = record.end
            scan.previous = record.checksum
            scan.durable = UInt64(record.durable)
        }
    }

    /// Applies a record with a valid checksum. Returns what is wrong with it; nil when it is correct.
    private mutating func apply(_ record: WALRecord, step: (WALReplayStep) -> Void) -> String? {
        let payload = record.payload
        func word(_ number: Int) -> UInt64 {
            UInt64(littleEndian: payload.loadUnaligned(fromByteOffset: number * 8, as: UInt64.self))
        }
        do throws(WALState.Violation) {
            switch record.type {
            case .hardState where payload.count == 24:
                try state.admitHardState(
                    WALHardState(term: word(0), vote: MemberID(word(1)), commit: word(2)))
            case .entry where payload.count >= WALFormat.entryFieldsBytes:
                let overwrites = try state.admitEntry(index: word(0), term: word(1))
                let data = UnsafeRawBufferPointer(
                    rebasing: payload[WALFormat.entryFieldsBytes...])
                let entry = WALEntry(
                    index: word(0), term: word(1), kind: record.kind, payload: data)
                handOut(entry, overwrites: overwrites, step: step)
            case .snapshot where payload.count == 16 && record.kind <= 1:
                let snapshot = WALSnapshot(index: word(0), term: word(1))
                try state.admitSnapshot(snapshot, restartsLog: record.kind == 1)
                if record.kind == 1 {
                    restart(after: snapshot.index, step: step)
                }
            case .end where payload.count == 8:
                return word(0) == state.lastIndex
                    ? nil : "the end record names index \(word(0)) after \(state.lastIndex)"
            default:
                return "a \(record.type) record of kind \(record.kind) has \(payload.count) bytes"
            }
        } catch {
            return error.rawValue
        }
        return nil
    }

    private mutating func handOut(
        _ entry: WALEntry, overwrites: Bool, step: (WALReplayStep) -> Void
    ) {
        if overwrites {
            firstIndex = min(firstIndex, entry.index)
            if handedOut >= entry.index {
                step(.discard(from: entry.index))
                handedOut = entry.index - 1
            }
        }
        if entry.index >= keepFrom {
            step(.entry(entry))
            handedOut = entry.index
        }
    }

    private mutating func restart(after index: UInt64, step: (WALReplayStep) -> Void) {
        firstIndex = index &+ 1
        if handedOut > 0 {
            step(.discard(from: 0))
            handedOut = 0
        }
    }

    // MARK: - The end of the log

    /// Examines what follows the last valid record and repairs the end if that is allowed.
    private mutating func finish(
        _ last: Scan, _ open: inout [Scan], mayCut: (WALCut) throws(DiskError) -> Bool
    ) throws(WALError) -> (tail: WAL.Tail, state: WALState, replay: WALReplay) {
        let before = open.count > 1 ? open[0] : nil
        var tail = last
        var untouched: Scan?
        if let before, !before.ended {
            tail = before
            untouched = last
        } else if last.ended {
            throw corrupt(last, "the segment after this one is missing")
        }
        let remains = try remains(of: tail)
        // Files are recycled only after the first segment has been released.
        let end = WALSegmentReader.Break(
            offset: tail.position, tag: tail.tag, previous: tail.previous, mayBeRecycled: segments[0].sequence > 1)
        let cut = try onDisk { () throws(DiskError) in try tail.reader.cause(of: end, remains) }.map { cause in
            WALCut(
                position: WALPosition(segment: tail.reader.name, offset: tail.position), cause: cause,
                metadata: tail.header.metadata, term: state.hardState.term)
        }
        try checkRange(tail)
        if let cut, try !onDisk({ () throws(DiskError) in try mayCut(cut) }) {
            let later = remains.witness.map {
                "the record at byte \($0) was written later, when this part was already durable"
            }
            throw corrupt(tail, later ?? "the record there does not match its checksum")
        }
        let writer = try onDisk { () throws(DiskError) in
            try repair(
                tail, erasingTo: try tail.reader.leftoverEnd(after: end, remains), untouched: untouched,
                before: untouched == nil ? before : nil)
            return try WALSegmentWriter(tail.reader.file, size: tail.reader.size, offset: tail.position, disk: disk)
        }
        open.removeAll()
        return (
            WAL.Tail(writer: writer, tag: tail.tag, capacity: tail.reader.size, previous: tail.previous),
            state,
            WALReplay(
                metadata: tail.header.metadata, hardState: state.hardState,
                snapshot: state.snapshot, firstIndex: firstIndex, lastIndex: state.lastIndex,
                lastTerm: state.lastTerm, cut: cut)
        )
    }

    /// Checks that the log has every entry after the last one in the state machine.
    private func checkRange(_ tail: Scan) throws(WALError) {
        let applied = replayFrom == 0 ? 0 : replayFrom - 1
        guard state.lastIndex >= applied else {
            throw corrupt(
                tail,
                "the log ends at index \(state.lastIndex), "
                    + "but the state machine contains entries up to \(applied)")
        }
        guard replayFrom == 0 || firstIndex <= replayFrom || firstIndex == state.snapshot.index &+ 1 else {
            throw .beginsTooLate(segment: segments[0].name, firstIndex: firstIndex, needed: replayFrom)
        }
    }

    /// Makes durable what was read, and overwrites the rest of the last segment.
    ///
    /// Bytes that may never have been synced are written again. After a failed fdatasync the kernel may treat their
    /// pages as clean although the disk does not have them, so another fdatasync alone would not write them.
    private mutating func repair(
        _ tail: Scan, erasingTo end: UInt64?, untouched: Scan?, before: Scan?
    ) throws(DiskError) {
        if let untouched {
            try disk.close(untouched.reader.file)
            try disk.remove(untouched.reader.file.path)
            segments.removeLast()
        }
        if let before {
            if tail.isEmpty {
                try rewrite(before, from: before.durable, to: before.position)
                try disk.synchronize(before.reader.file)
            }
            try disk.close(before.reader.file)
        }
        try rewrite(tail, from: tail.durable, to: tail.position)
        if let end { try erase(tail, to: end) }
        try disk.synchronize(tail.reader.file)
    }

    private func erase(_ scan: Scan, to end: UInt64) throws(DiskError) {
        let chunkBytes = 32 << 10
        for at in stride(from: scan.position, to: end, by: chunkBytes) {
            try disk.write(scan.reader.file, at: at, [UInt8](repeating: 0, count: min(Int(end - at), chunkBytes)))
        }
    }

    private func rewrite(_ scan: Scan, from start: UInt64, to end: UInt64) throws(DiskError) {
        var at = start
        while at < end {
            let count = Int(min(end - at, 1 << 20))
            guard let bytes = try scan.reader.bytes(at: at, count: count) else {
                throw DiskError(.read, path: scan.reader.file.path, .unexpectedEnd)
            }
            try disk.write(scan.reader.file, at: at, bytes)
            at += UInt64(count)
        }
    }

    // MARK: - Helpers

    private func load(_ name: String, _ file: DiskFile) throws(WALError) -> Scan {
        let reader = try onDisk { () throws(DiskError) in
            try WALSegmentReader(disk: disk, file: file, name: name)
        }
        let count = Int(min(reader.size, UInt64(WALFormat.segmentHeaderBytes)))
        let raw = try onDisk { () throws(DiskError) in try reader.bytes(at: 0, count: count) }
        let (header, tag) = try WALSegmentHeader.decode(
            raw ?? UnsafeRawBufferPointer(start: nil, count: 0), name: name)
        let start = UInt64(WALFormat.segmentHeaderBytes)
        return Scan(
            reader: reader, header: header, tag: tag, position: start, previous: tag, durable: start)
    }

    private func remains(of scan: Scan) throws(WALError) -> WALSegmentReader.TrailingBytes {
        try onDisk { () throws(DiskError) in
            try scan.reader.remains(after: scan.position, tag: scan.tag)
        }
    }

    private func corrupt(_ scan: Scan, _ reason: String) -> WALError {
        .corrupt(segment: scan.reader.name, offset: scan.position, reason: reason)
    }

    private func corruptHeader(_ scan: Scan, _ reason: String) -> WALError {
        .corrupt(segment: scan.reader.name, offset: 0, reason: reason)
    }
}
