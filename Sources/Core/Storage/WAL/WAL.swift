// The write-ahead log. It makes entries durable before the node responds. WALFormat.swift defines the files;
// WALRecovery.swift reads and repairs them. docs/internals/storage-format.md explains why a crash loses nothing that
// `flush` has returned for, and how damage is told from an unfinished write.

import DequeModule
import MoonraftDisk

/// A write-ahead log of Raft entries and hard state.
///
/// `append` encodes records into one buffer. `flush` writes the buffer with one write per segment and makes it
/// durable. The records of a batch are ordered so that every prefix is a valid Raft state: term and vote, a
/// received snapshot, entries, commit index.
///
/// One thread at a time may use the log. After a failed disk operation every later call throws `.poisoned`. The
/// process must then stop, because the contents of the disk are unknown.
package final class WAL {
    package static let formatVersion = WALFormat.version

    package let directory: String
    package let configuration: WALConfiguration
    package let metadata: WALMetadata
    package private(set) var statistics = WALStatistics()
    /// If set, `flush` keeps it ahead of the term.
    package var termFile: WALTermFile?

    /// The state of the log, including records that have not been flushed.
    private(set) var state: WALState

    private let disk: any Disk
    private var poison: DiskError?

    // The files on disk.

    /// All segments, oldest first. New records go to the last one.
    private var segments: Deque<Segment>
    /// The last segment's file. Its offset is the position of the buffer's first byte.
    private var writer: WALSegmentWriter
    /// The part of the first segment of a new log that has not been filled with zeros. See `Spare.unwritten`.
    private var unwritten: Range<UInt64>
    private var spare: Spare?

    private let encoder: WALEncoder
    /// Whether the buffer or the file holds records that a crash must not lose.
    private var needsSynchronization = false

    struct Segment {
        let sequence: UInt64
        let firstIndex: UInt64
        let name: String
    }

    /// The file of the next segment. It still has its temporary name.
    private struct Spare {
        let writer: WALSegmentWriter
        /// The bytes that have never been written. Overwriting the other blocks does not change the file's
        /// metadata, which halves the time and CPU cost of a sync (measured with 34 KB: 113 µs instead of 200 µs).
        var unwritten: Range<UInt64>
    }

    /// The last segment, opened and checked. It is durable up to the writer's offset.
    struct Tail {
        var writer: WALSegmentWriter
        var tag: UInt32
        var capacity: UInt64
        var previous: UInt32
    }

    init(
        disk: any Disk, directory: String, configuration: WALConfiguration, metadata: WALMetadata,
        state: WALState, segments: [Segment], tail: Tail, unwritten: Range<UInt64> = 0..<0
    ) {
        precondition(!segments.isEmpty, "a log has at least one segment")
        self.disk = disk
        self.directory = directory
        self.configuration = configuration
        self.metadata = metadata
        self.state = state
        self.segments = Deque(segments)
        writer = tail.writer
        self.unwritten = unwritten
        encoder = WALEncoder(
            tail, sequence: segments[segments.count - 1].sequence, metadata: metadata,
            configuration: configuration)
    }

    // MARK: - Reading the state

    /// The hard state, including what has not been flushed.
    package var hardState: WALHardState { state.hardState }
    package var lastIndex: UInt64 { state.lastIndex }
    package var lastTerm: UInt64 { state.lastTerm }
    package var snapshot: WALSnapshot { state.snapshot }
    package var segmentCount: Int { segments.count }
    /// The lowest index that the segments on disk may contain.
    package var firstIndex: UInt64 { segments[0].firstIndex }
    /// Whether the first segment is not ready, or the current one is half full and the next one is not ready. See
    /// `prepareSegment`.
    package var needsPreparation: Bool {
        !unwritten.isEmpty || (!isPrepared && writer.offset >= UInt64(configuration.fileBytes / 2))
    }

    private var isPrepared: Bool { spare?.unwritten.isEmpty == true }

    // MARK: - Appending

    /// Appends what one Raft step wants persisted. The order is chosen so that every prefix is a valid Raft state:
    /// term and vote, a received snapshot, the entries, the commit index. `flush` makes the batch durable.
    ///
    /// - Parameters:
    ///   - hardState: its commit index may cover the new entries.
    ///   - snapshot: a snapshot received from a leader. It replaces the whole log.
    ///   - appendEntries: appends the entries, one after the other. The caller's memory holds their payloads, so
    ///     nothing is copied for the call.
    /// - Throws: `.entryTooLarge` after the entries before it have been appended; `.disk`; `.poisoned`.
    package func append(
        hardState: WALHardState?, snapshot: WALSnapshot? = nil,
        entries appendEntries: () throws(WALError) -> Void = {}
    ) throws(WALError) {
        if var first = hardState {
            first.commit = state.hardState.commit
            try append(first)
        }
        if let snapshot {
            try append(snapshot, restartsLog: true)
        }
        try appendEntries()
        if var last = hardState {
            last.commit = max(last.commit, state.hardState.commit)
            try append(last)
        }
    }

    /// Appends one entry. Its index must be above the commit index and at most one above the last index. If the
    /// index already exists, the entry replaces the log from there on. Its term must not be above the hard state's
    /// term.
    package func append(_ entry: WALEntry) throws(WALError) {
        guard entry.payload.count <= configuration.maxEntryBytes else {
            throw .entryTooLarge(bytes: entry.payload.count, limit: configuration.maxEntryBytes)
        }
        try checkPoison()
        let length = WALFormat.entryFieldsBytes + entry.payload.count
        encoder.makeRoom(WALFormat.recordBytes(payload: length), state)
        do throws(WALState.Violation) {
            _ = try state.admitEntry(index: entry.index, term: entry.term)
        } catch {
            preconditionFailure(
                "\(error.rawValue): entry \(entry.index) of term \(entry.term) on \(state)")
        }
        encoder.append(entry)
        needsSynchronization = true
        try boundBuffer()
    }

    /// Appends the hard state if it has changed. The term and the commit index never decrease, the vote is set once
    /// per term, and the commit index is never above the last entry. A change of only the commit index needs no
    /// sync, because Raft determines it again after a crash.
    package func append(_ hardState: WALHardState) throws(WALError) {
        try checkPoison()
        let before = state.hardState
        guard hardState != before else {
            return
        }
        encoder.makeRoom(WALFormat.recordBytes(payload: 24), state)
        do throws(WALState.Violation) {
            try state.admitHardState(hardState)
        } catch {
            preconditionFailure("\(error.rawValue): \(hardState) on \(state)")
        }
        encoder.append(.hardState, hardState.term, hardState.vote.rawValue, hardState.commit)
        if hardState.term != before.term || hardState.vote != before.vote {
            needsSynchronization = true
        }
        try boundBuffer()
    }

    /// Appends a snapshot marker. With `restartsLog` the snapshot came from a leader, and the log continues after
    /// its index. Otherwise the marker records that this member's own state machine is durable up to this index.
    package func append(_ snapshot: WALSnapshot, restartsLog: Bool) throws(WALError) {
        try checkPoison()
        encoder.makeRoom(WALFormat.recordBytes(payload: 16), state)
        do throws(WALState.Violation) {
            try state.admitSnapshot(snapshot, restartsLog: restartsLog)
        } catch {
            preconditionFailure("\(error.rawValue): \(snapshot) on \(state)")
        }
        encoder.append(.snapshot, kind: restartsLog ? 1 : 0, snapshot.index, snapshot.term)
        needsSynchronization = needsSynchronization || restartsLog
        try boundBuffer()
    }

    // MARK: - Making durable

    /// Writes the buffer to the files without waiting for the disk. `flush` also does this; call `write` first to
    /// measure the two steps separately.
    package func write() throws(WALError) {
        try checkPoison()
        try guarded { () throws(DiskError) in try writeOut() }
    }

    /// Writes the buffer and makes it durable.
    ///
    /// - Returns: whether it synced the file. It does not when nothing was appended, or only a commit index; that
    ///   is written but may be lost.
    @discardableResult
    package func flush() throws(WALError) -> Bool {
        try checkPoison()
        let synchronizes = needsSynchronization
        try guarded { () throws(DiskError) in
            try writeOut()
            if synchronizes {
                try termFile?.cover(term: state.hardState.term, of: metadata)
                try disk.synchronize(writer.file)
            }
        }
        if synchronizes {
            needsSynchronization = false
            encoder.durable = UInt32(clamping: writer.offset)
        }
        return synchronizes
    }

    /// Prepares the next segment in small steps, so that a later switch to it does not wait for the disk. The first
    /// call reserves the file. Each further call writes and syncs 1 MiB of zeros. Call it while the log is idle. A
    /// switch uses the file however far it has been prepared. A new log prepares the rest of its first segment first.
    ///
    /// - Returns: whether there is more to do.
    @discardableResult
    package func prepareSegment() throws(WALError) -> Bool {
        try checkPoison()
        try guarded { () throws(DiskError) in
            if !unwritten.isEmpty {
                unwritten = try prepare(unwritten, of: writer)
            } else if let spare {
                if !isPrepared { self.spare?.unwritten = try prepare(spare.unwritten, of: spare.writer) }
            } else {
                spare = Spare(writer: try makeSpare(), unwritten: 0..<UInt64(configuration.fileBytes))
            }
        }
        return !isPrepared
    }

    /// Fills the start of `range` with zeros. Returns the rest.
    private func prepare(_ range: Range<UInt64>, of writer: WALSegmentWriter) throws(DiskError) -> Range<UInt64> {
        let rest = try writer.writeZeros(in: range, limit: Self.preparationStepBytes)
        try disk.synchronize(writer.file)
        return rest
    }

    /// The number of zero bytes that one call of `prepareSegment` writes.
    static let preparationStepBytes = 1 << 20

    /// Deletes segments that only hold entries below `index`. The state machine must hold these entries durably.
    /// One deleted segment's file is reused for the next segment. The current segment always stays.
    package func truncate(before index: UInt64) throws(WALError) {
        try checkPoison()
        precondition(
            index <= state.hardState.commit &+ 1,
            "truncate before \(index), above commit index \(state.hardState.commit)")
        try guarded { () throws(DiskError) in
            while segments.count > 1, segments[1].firstIndex <= index {
                try giveUp(segments[0])
                segments.removeFirst()
            }
        }
    }

    /// Flushes the log and closes its files. The log must not be used afterwards.
    package func close() throws(WALError) {
        try flush()
        try guarded { () throws(DiskError) in
            if let spare {
                self.spare = nil
                try disk.close(spare.writer.file)
            }
            try disk.close(writer.file)
        }
        poison = DiskError(.write, path: directory, .closed)
    }

    // MARK: - Files

    private func boundBuffer() throws(WALError) {
        if encoder.count >= configuration.bufferBytes {
            try guarded { () throws(DiskError) in try writeOut() }
        }
    }

    /// Writes the buffer to its segments. Does not sync the last one.
    private func writeOut() throws(DiskError) {
        var written = 0
        for cut in encoder.cuts {
            // Create the next segment's file before this segment's end record is written. An end record without a
            // next segment therefore means that the next segment was lost.
            let next = try makeSegment(cut.header, bytes: cut.fileBytes)
            try write(from: written, to: cut.bufferOffset)
            try disk.synchronize(writer.file)
            try disk.close(writer.file)
            writer = next
            unwritten = 0..<0
            written = cut.bufferOffset
            statistics.segmentsCut &+= 1
        }
        try write(from: written, to: encoder.count)
        encoder.clear()
    }

    private func write(from start: Int, to end: Int) throws(DiskError) {
        try writer.append(encoder.bytes(start..<end))
        statistics.bytesWritten &+= UInt64(end - start)
    }

    private func makeSegment(_ header: WALSegmentHeader, bytes: Int) throws(DiskError) -> WALSegmentWriter {
        let next = if let spare = spare.take() { spare.writer } else { try makeSpare() }
        if bytes > configuration.fileBytes { try disk.preallocate(next.file, size: UInt64(bytes)) }
        try WAL.name(next, header, disk: disk, directory: directory)
        segments.append(
            Segment(sequence: header.sequence, firstIndex: header.firstIndex, name: header.name))
        return next
    }

    private func makeSpare() throws(DiskError) -> WALSegmentWriter {
        try WAL.makeSpare(disk: disk, directory: directory, bytes: configuration.fileBytes)
    }

    /// Reuses or deletes the file of a segment. Each step is made durable before the next one, so a crash leaves no
    /// gap in the sequence.
    private func giveUp(_ segment: Segment) throws(DiskError) {
        let path = directory + "/" + segment.name
        if spare == nil {
            let old = try disk.open(path, .readWrite)
            if try disk.size(old) == UInt64(configuration.fileBytes) {
                let temporary = directory + "/" + WALFormat.spareName
                try disk.rename(path, to: temporary)
                let file = DiskFile(descriptor: old.descriptor, path: temporary)
                spare = Spare(
                    writer: try WALSegmentWriter(file, size: UInt64(configuration.fileBytes), disk: disk),
                    unwritten: 0..<0)
                statistics.segmentsRecycled &+= 1
                try disk.synchronizeDirectory(directory)
                return
            }
            try disk.close(old)
        }
        try disk.remove(path)
        statistics.segmentsRemoved &+= 1
        try disk.synchronizeDirectory(directory)
    }

    // MARK: - Poison

    private func checkPoison() throws(WALError) {
        if let poison {
            throw .poisoned(poison)
        }
    }

    private func guarded(_ body: () throws(DiskError) -> Void) throws(WALError) {
        do throws(DiskError) {
            try body()
        } catch {
            poison = error
            throw .disk(error)
        }
    }
}

/// The state that results from the records so far. The writer and the replay check every record against the same
/// rules. A violation is a bug of the caller in the writer, and damage to the log in the replay.
struct WALState: Equatable {
    /// `commit` is between `snapshot.index` and `lastIndex`. No entry has a term above `term`.
    var hardState: WALHardState
    var snapshot: WALSnapshot
    var lastIndex: UInt64
    var lastTerm: UInt64

    /// The rule that a record violates.
    enum Violation: String, Error {
        case gap = "entry index leaves a gap"
        case overwritesCommitted = "entry overwrites a committed one"
        case termDecreases = "entry term is below that of the entry before it"
        case termAboveHardState = "term of an entry or snapshot is above the current term"
        case hardStateTermDecreases = "term decreases"
        case voteChanges = "vote changes within a term"
        case commitDecreases = "commit index decreases"
        case commitAboveLog = "commit index is above the last entry"
        case snapshotDecreases = "snapshot index decreases"
        case snapshotAboveLog = "snapshot index is above the last entry"
    }

    /// Adds an entry. Returns whether it replaces the end of the log.
    mutating func admitEntry(index: UInt64, term: UInt64) throws(Violation) -> Bool {
        guard term <= hardState.term else {
            throw .termAboveHardState
        }
        let overwrites = index <= lastIndex
        if overwrites {
            guard index > hardState.commit else {
                throw .overwritesCommitted
            }
        } else {
            guard index == lastIndex &+ 1 else {
                throw .gap
            }
            guard term >= lastTerm else {
                throw .termDecreases
            }
        }
        lastIndex = index
        lastTerm = term
        return overwrites
    }

    mutating func admitHardState(_ next: WALHardState) throws(Violation) {
        guard next.term >= hardState.term else {
            throw .hardStateTermDecreases
        }
        guard next.term > hardState.term || hardState.vote == 0 || next.vote == hardState.vote else {
            throw .voteChanges
        }
        guard next.commit >= hardState.commit else {
            throw .commitDecreases
        }
        guard next.commit <= lastIndex else {
            throw .commitAboveLog
        }
        hardState = next
    }

    /// Adds a snapshot marker. A marker that restarts the log also advances the commit index, because other members
    /// have committed what the snapshot contains.
    mutating func admitSnapshot(_ next: WALSnapshot, restartsLog: Bool) throws(Violation) {
        guard next.index >= snapshot.index else {
            throw .snapshotDecreases
        }
        guard next.term <= hardState.term else {
            throw .termAboveHardState
        }
        if restartsLog {
            guard next.index >= hardState.commit else {
                throw .overwritesCommitted
            }
            lastIndex = next.index
            lastTerm = next.term
            hardState.commit = next.index
        } else {
            guard next.index <= hardState.commit else {
                throw .snapshotAboveLog
            }
        }
        snapshot = next
    }
}
