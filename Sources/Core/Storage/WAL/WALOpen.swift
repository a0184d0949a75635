// Creates and opens a log.

import MoonraftDisk

extension WAL {
    /// Whether the directory contains a log. An interrupted `create` does not count.
    package static func exists(disk: any Disk, directory: String) throws(WALError) -> Bool {
        do throws(DiskError) {
            return try disk.list(directory).contains { WALFormat.parseSegmentName($0) != nil }
        } catch {
            if error.operation == .list, error.reason == .system(WAL.noSuchFile) {
                return false
            }
            throw .disk(error)
        }
    }

    /// Creates a new log. Also creates its directory if that is missing. After a crash there is either no log or a
    /// complete one. `prepareSegment` fills the first segment with zeros later, so a first start does not wait for that.
    ///
    /// - Parameter base: the last entry that the state machine already contains, for a member that starts from a
    ///   snapshot.
    package static func create(
        disk: any Disk, directory: String, configuration: WALConfiguration = WALConfiguration(),
        metadata: WALMetadata, base: WALSnapshot = WALSnapshot()
    ) throws(WALError) -> WAL {
        try check(configuration)
        guard try !exists(disk: disk, directory: directory) else {
            throw .exists(directory: directory)
        }
        return try begin(
            sequence: 1, disk: disk, directory: directory, configuration: configuration, metadata: metadata, base: base)
    }

    /// Replaces a damaged log by an empty one that begins after `base`.
    ///
    /// The new segment leaves a gap in the sequence. After a crash, the log is therefore either the new one or still
    /// damaged.
    package static func replace(
        disk: any Disk, directory: String, configuration: WALConfiguration, metadata: WALMetadata, base: WALSnapshot
    ) throws(WALError) -> WAL {
        try check(configuration)
        let old = try onDisk { () throws(DiskError) in try disk.list(directory) }.filter { $0.hasSuffix(".wal") }
        let last = old.compactMap { WALFormat.parseSegmentName($0)?.sequence }.max() ?? 0
        let wal = try begin(
            sequence: last &+ 2, disk: disk, directory: directory, configuration: configuration, metadata: metadata,
            base: base)
        try onDisk { () throws(DiskError) in
            for name in old { try disk.remove(directory + "/" + name) }
            try disk.synchronizeDirectory(directory)
        }
        return wal
    }

    /// Creates the first segment of a log.
    private static func begin(
        sequence: UInt64, disk: any Disk, directory: String, configuration: WALConfiguration, metadata: WALMetadata,
        base: WALSnapshot
    ) throws(WALError) -> WAL {
        let state = WALState(
            hardState: WALHardState(term: base.term, vote: 0, commit: base.index),
            snapshot: base, lastIndex: base.index, lastTerm: base.term)
        let header = WALSegmentHeader(
            sequence: sequence, firstIndex: base.index &+ 1, metadata: metadata,
            hardState: state.hardState, snapshot: base, previousTerm: base.term, previous: 0)
        let writer = try onDisk { () throws(DiskError) in
            try disk.createDirectory(directory)
            try removeTemporaries(disk: disk, directory: directory)
            let spare = try makeSpare(
                disk: disk, directory: directory, bytes: configuration.fileBytes)
            try name(spare, header, disk: disk, directory: directory)
            try disk.synchronizeDirectory(parentDirectory(of: directory))
            return spare
        }
        let tag = header.encoded().tag
        return WAL(
            disk: disk, directory: directory, configuration: configuration, metadata: metadata,
            state: state,
            segments: [Segment(sequence: sequence, firstIndex: header.firstIndex, name: header.name)],
            tail: Tail(writer: writer, tag: tag, capacity: UInt64(configuration.fileBytes), previous: tag),
            unwritten: UInt64(WALFormat.segmentHeaderBytes)..<UInt64(configuration.fileBytes))
    }

    /// Opens a log, replays its entries and makes it ready for appending.
    ///
    /// - Parameters:
    ///   - replayFrom: one above the last entry that the state machine has durably applied. If the log ends before
    ///     this index, or begins after it without a snapshot marker that covers the gap, entries are lost and the log
    ///     is rejected. With 0, the log may begin anywhere.
    ///   - keepFrom: entries between this index and `replayFrom` are replayed too if the log still has them, for
    ///     followers that lag.
    ///   - mayCut: decides whether an unreadable end is cut off or the log is rejected. It is called after the last
    ///     step and before anything is erased.
    ///   - step: called in log order while the log is read. If `open` throws, drop what it received. When `open`
    ///     returns, all of it is durable.
    /// - Throws: `.missing`, `.corrupt` with segment and offset, `.beginsTooLate`, `.unsupportedVersion`, `.disk`.
    package static func open(
        disk: any Disk, directory: String, configuration: WALConfiguration = WALConfiguration(),
        replayFrom: UInt64, keepFrom: UInt64? = nil,
        mayCut: (WALCut) throws(DiskError) -> Bool = { $0.cause != .damage }, step: (WALReplayStep) -> Void
    ) throws(WALError) -> (wal: WAL, replay: WALReplay) {
        try check(configuration)
        guard try exists(disk: disk, directory: directory) else {
            throw .missing(directory: directory)
        }
        var recovery = WALRecovery(
            disk: disk, directory: directory, replayFrom: replayFrom,
            keepFrom: min(keepFrom ?? replayFrom, replayFrom))
        let names = try onDisk { () throws(DiskError) in
            try disk.createDirectory(directory)
            try removeTemporaries(disk: disk, directory: directory)
            return try disk.list(directory)
        }
        let (tail, state, replay) = try recovery.run(names: names, mayCut: mayCut, step: step)
        // After an interrupted `create` the files may be visible but not durable.
        try onDisk { () throws(DiskError) in
            do throws(DiskError) {
                try disk.synchronizeDirectory(directory)
                try disk.synchronizeDirectory(parentDirectory(of: directory))
            } catch {
                try? disk.close(tail.writer.file)
                throw error
            }
        }
        let wal = WAL(
            disk: disk, directory: directory, configuration: configuration,
            metadata: replay.metadata, state: state, segments: recovery.segments, tail: tail)
        return (wal, replay)
    }

    private static func check(_ configuration: WALConfiguration) throws(WALError) {
        let bytes = configuration.segmentBytes
        guard bytes >= WALFormat.minSegmentBytes, bytes <= WALFormat.maxSegmentBytes, bytes % 8 == 0
        else {
            throw .invalidConfiguration(
                "segment size \(bytes) is not a multiple of 8 from \(WALFormat.minSegmentBytes) "
                    + "to \(WALFormat.maxSegmentBytes)")
        }
        guard configuration.bufferBytes > 0 else {
            throw .invalidConfiguration("buffer size \(configuration.bufferBytes) is not positive")
        }
    }

    /// Removes the spare file of an earlier run, because its contents are uncertain.
    private static func removeTemporaries(disk: any Disk, directory: String) throws(DiskError) {
        if try disk.list(directory).contains(WALFormat.spareName) {
            try disk.remove(directory + "/" + WALFormat.spareName)
        }
    }

    /// ENOENT. It has the same value on every Linux architecture.
    private static let noSuchFile: Int32 = 2
}
