// A start from a saved index reads neither records nor their pages. Ranges return records without decoding them, so
// nothing else would notice that one has been damaged on the disk.

import MoonraftMVCC
import MoonraftStorage
import Synchronization

/// Checks all pages and decodes all records once, on a thread of low priority. Any damage stops the process.
final class RecordCheck: Sendable {
    /// A read transaction prevents the reuse of pages, so each one covers only this many records.
    private static let recordsPerTransaction = 10_000

    private let isStopped = Atomic(false)
    /// The thread takes it from here, so that its pages are released when it has run.
    private let pages = Mutex<BackendCheck?>(nil)
    private let thread = Mutex<OwnedThread?>(nil)

    /// Call it before other threads write the backend.
    ///
    /// - Parameter last: the newest revision to check. This process writes the later ones itself.
    init(_ backend: Backend, through last: Int64, fatal: @escaping FatalHandler) throws(BackendError) {
        let source = try backend.makeReader()
        let pages = try BackendCheck(backend)
        self.pages.withLock { $0 = pages }
        let started = OwnedThread(name: "check", nice: OwnedThread.bulkNice) { [self] in
            do throws(BackendError) {
                try self.pages.withLock { $0.take() }?.run { [self] in !isStopped.load(ordering: .relaxed) }
            } catch {
                fatal("\(error)")
            }
            let reader = LMDBRecordReader(bulk: source, fatal: fatal)
            var next: Revision? = Revision(main: 0, sub: 0)
            while let from = next.take(), from.main <= last, !isStopped.load(ordering: .relaxed) {
                var left = Self.recordsPerTransaction
                reader.begin()
                reader.scan(from: from) { revision, isTombstone, record in
                    if StoreContents.decode(record, at: revision, isTombstone: isTombstone) == nil {
                        fatal(Self.message(backend, damagedAt: revision))
                    }
                    left -= 1
                    if left == 0 { next = revision }
                    return left > 0
                }
                reader.end()
            }
        }
        thread.withLock { $0 = started }
    }

    func stop() {
        isStopped.store(true, ordering: .relaxed)
        thread.withLock { $0 }?.join()
    }

    static func message(_ backend: Backend, damagedAt revision: Revision) -> String {
        "backend: the record of revision \(revision.main) in \"\(BackendFiles.data(backend.path))\" is damaged"
    }
}
