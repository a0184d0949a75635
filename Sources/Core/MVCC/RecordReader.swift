import CMoonraftSupport

/// The committed records, ordered by revision. Each reading thread has its own object.
///
/// The Node implements it with an LMDB read transaction. A record is an encoded `mvccpb.KeyValue`. A tombstone
/// holds only the key (KeyValueRecord.swift).
package protocol RecordReader: AnyObject {
    /// Starts or renews a read transaction. Always called while the store's lock is held, so a record that has been
    /// released from the record buffer is visible here.
    func begin()
    /// The record at exactly this revision; nil when it is missing, damaged or a tombstone. It is valid until the next record is
    /// read, or `end()`. So are the records of a scan.
    func get(_ revision: Revision) -> UnsafeRawBufferPointer?
    /// Visits records with a revision >= `from` in ascending order, until `body` returns false.
    ///
    /// - Throws: `.corruptRecord` at the first record that is damaged or missing.
    func scan(
        from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool) throws(MVCCError)
    /// The same, but only the records of some keys need to have their values. That saves the decompression of the others.
    func scan(
        from: Revision, valuesOf keys: (UnsafeRawBufferPointer) -> Bool,
        _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool) throws(MVCCError)
    /// Continues a CRC32C with the whole record that a scan is visiting, even if the scan has left out its value. Outside a
    /// scan it takes `record` as it is.
    ///
    /// - Returns: also the length of the whole record.
    func extend(_ checksum: UInt32, with record: UnsafeRawBufferPointer) -> (checksum: UInt32, bytes: Int)
    /// The stored author of the record that was read last; empty if it has none.
    var author: UnsafeRawBufferPointer { get }
    /// Ends the current read transaction.
    func end()

    /// Whether records may have to come from the disk. A thread that waits for one must hold no lock, and must not be an event loop.
    var isCold: Bool { get }
    /// Loads records into memory. Call it outside a read transaction and without the store's lock.
    ///
    /// - Parameter waits: false only starts to load them. Call it again until it returns true.
    /// - Returns: whether all were in memory.
    @discardableResult func prefetch(_ revisions: [Revision], waits: Bool) -> Bool
    /// The same for about 2 MiB of the records from this one on.
    @discardableResult func prefetch(from: Revision, waits: Bool) -> Bool
}

/// For readers whose records are always in memory, and plain.
extension RecordReader {
    package func scan(
        from: Revision, valuesOf keys: (UnsafeRawBufferPointer) -> Bool,
        _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool
    ) throws(MVCCError) {
        try scan(from: from, body)
    }

    package func extend(_ checksum: UInt32, with record: UnsafeRawBufferPointer) -> (checksum: UInt32, bytes: Int) {
        (moonraft_crc32c(checksum, record.baseAddress, record.count), record.count)
    }

    package var author: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: nil, count: 0) }
    package var isCold: Bool { false }
    package func prefetch(_ revisions: [Revision], waits: Bool) -> Bool { true }
    package func prefetch(from: Revision, waits: Bool) -> Bool { true }
}

/// A reader whose read transaction starts with the first record that is needed.
struct ReaderSession {
    let reader: RecordReader
    private(set) var isOpen = false

    @inline(__always) init(_ reader: RecordReader) { self.reader = reader }

    @inline(__always) mutating func open() {
        if isOpen { return }
        reader.begin()
        isOpen = true
    }

    @inline(__always) mutating func close() {
        if !isOpen { return }
        reader.end()
        isOpen = false
    }
}
