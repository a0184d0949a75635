/// The limits of a log.
package struct WALConfiguration: Sendable {
    /// The size of a segment file in bytes: a multiple of 8 from 512 to 1 GiB. It limits the largest entry
    /// (`maxEntryBytes`), the unused space at the end of the log, and the work of one `truncate`.
    package var segmentBytes: Int
    /// A smaller size for a small disk, in whole blocks. Only a segment that begins with a larger entry exceeds it, so the
    /// disk of a member does not decide which entries it can take.
    package var reducedSegmentBytes: Int?
    /// The maximum number of encoded bytes held before `flush`. When an append reaches this limit, it writes them out
    /// but does not sync them.
    package var bufferBytes: Int

    package init(segmentBytes: Int = 64 << 20, bufferBytes: Int = 4 << 20) {
        self.segmentBytes = segmentBytes
        self.bufferBytes = bufferBytes
    }

    /// The size of a new segment file.
    package var fileBytes: Int { reducedSegmentBytes ?? segmentBytes }

    /// The largest payload of an entry: it must fit into an empty segment with its header and the end record.
    package var maxEntryBytes: Int {
        segmentBytes - WALFormat.segmentHeaderBytes - WALFormat.endRecordBytes
            - WALFormat.recordHeaderBytes - WALFormat.entryFieldsBytes
    }
}
