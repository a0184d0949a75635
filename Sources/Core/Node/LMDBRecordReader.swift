// Reads committed records from bucket `key` of the backend.

import Glibc
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStorage

/// Reads records for one thread. The store learns of damage from the results. Any other error stops the process.
package final class LMDBRecordReader: RecordReader {
    private let reader: BackendReader
    private let fatal: FatalHandler
    /// Records after which a scan yields the CPU; 0: never.
    private let recordsPerTurn: Int
    /// If it is set, scans pass damaged records on as far as their keys are known, and report them here.
    var salvaged: ((RevisionKey) -> Void)?
    /// Why the last scan has failed.
    private(set) var failure: BackendError?

    package init(_ backend: Backend, fatal: @escaping FatalHandler) throws(BackendError) {
        reader = try backend.makeReader()
        self.fatal = fatal
        recordsPerTurn = 0
    }

    /// A reader for bulk work. Its scans yield the CPU about every 100 µs. The scheduler alone would let this
    /// thread run for milliseconds ahead of threads that clients wait for, and a put passes through many of those.
    init(bulk reader: BackendReader, fatal: @escaping FatalHandler) {
        self.reader = reader
        self.fatal = fatal
        recordsPerTurn = 128
    }

    package func begin() {
        do throws(BackendError) { try reader.renew() } catch { fatal("\(error)") }
    }

    package func get(_ revision: Revision) -> UnsafeRawBufferPointer? {
        do throws(BackendError) {
            return try RevisionKey(main: revision.main, sub: revision.sub).withBytes {
                key throws(BackendError) in try reader.get(.key, key: key)
            }
        } catch {
            if error.isDamage { return nil }
            fatal("\(error)")
        }
    }

    package func scan(
        from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool
    ) throws(MVCCError) {
        try scan(from: from, valuesOf: { _ in true }, body)
    }

    package func scan(
        from: Revision, valuesOf keys: (UnsafeRawBufferPointer) -> Bool,
        _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool
    ) throws(MVCCError) {
        var position = RevisionKey(from)
        var isSound = true
        var turn = recordsPerTurn
        do throws(BackendError) {
            let start = position
            try start.withBytes { start throws(BackendError) in
                try reader.scan(.key, from: from.main > 0 ? start : nil, valuesOf: keys, salvaged: salvaged) {
                    key, value in
                    guard let revision = RevisionKey(key) else {
                        isSound = false
                        return false
                    }
                    position = revision
                    turn -= 1
                    if turn == 0 {
                        turn = recordsPerTurn
                        sched_yield()
                    }
                    return body(Revision(revision), revision.isTombstone, value)
                }
            }
        } catch {
            guard error.isDamage else { fatal("\(error)") }
            if case .damagedRecord(_, let revision) = error { position = revision }
            failure = error
            isSound = false
        }
        if !isSound { throw .corruptRecord(Revision(position)) }
    }

    package func extend(_ checksum: UInt32, with record: UnsafeRawBufferPointer) -> (checksum: UInt32, bytes: Int) {
        reader.extend(checksum, with: record)
    }

    package var author: UnsafeRawBufferPointer { reader.author }

    package func end() { reader.reset() }

    package var isCold: Bool { reader.isCold }

    @discardableResult
    package func prefetch(_ revisions: [Revision], waits: Bool) -> Bool {
        if revisions.isEmpty { return true }
        let lastOld = reader.lastOldRevision
        let old = revisions.filter { $0.main <= lastOld }
        if old.isEmpty { return true }
        begin()
        defer { end() }
        // In the order of the file, neighbours share their reads.
        return reader.prefetch(old.sorted().map(RevisionKey.init), waits ? .waiting : .starting)
    }

    @discardableResult
    package func prefetch(from: Revision, waits: Bool) -> Bool {
        begin()
        defer { end() }
        return reader.prefetch(from: RevisionKey(from), waits ? .waiting : .starting).wasInMemory
    }
}

extension RevisionKey {
    /// Keys are compared as unsigned numbers, so a negative revision would sort after every record.
    fileprivate init(_ revision: Revision) { self.init(main: max(0, revision.main), sub: max(0, revision.sub)) }
}

extension Revision {
    init(_ key: RevisionKey) { self.init(main: key.main, sub: key.sub) }
}
