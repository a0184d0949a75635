// Verifies the file of an open backend in short steps, so that damage is found before a client or a snapshot needs the
// record.
//
// Each step reads the commit that is current at its time, and pins it only for that long. The first one verifies the
// free list and all buckets except `key`. Records never change, so the others can continue behind the last record that
// was read. The steps read the file without LMDB, which may crash on a damaged page.

import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftKVCodec

/// One pass over a file. Used by one thread.
package struct BackendScrub {
    /// The file that the pass began with, and its summary at that time.
    private var origin: (file: UInt64, summary: BackendSummary)?
    private var lastKey: [UInt8] = []
    private var found = BackendSummary()
    package private(set) var isFinished = false
    /// The bytes of the records that were verified.
    package private(set) var byteCount: UInt64 = 0

    package init() {}

    /// Verifies about `maxBytes` of records. The pass starts again if the backend's file was replaced, or if the
    /// step was too slow for the limits of a ``LongRead``.
    ///
    /// - Returns: the records that fail their checksums.
    /// - Throws: `.corrupt` for any other damage. The pass cannot continue then.
    package mutating func step(_ check: BackendCheck, maxBytes: Int) throws(BackendError) -> [RevisionKey] {
        do throws(BackendFileError) {
            let summary = try check.file.summary()
            if origin?.file != check.fileNumber {
                self = BackendScrub()
                origin = (check.fileNumber, summary)
                try verifyState(check.file, summary)
            }
            let damaged = try verifyRecords(check.file, maxBytes: maxBytes)
            if check.isTooOld { return restart() }
            // After a compaction, the pass has seen a mixture of two sets of records.
            if isFinished, let first = origin?.summary, first.deletedRecords == summary.deletedRecords {
                try first.check([.key], against: found)
            }
            return damaged
        } catch {
            if check.isTooOld { return restart() }
            throw .corrupt(path: check.path, detail: error.description)
        }
    }

    private mutating func restart() -> [RevisionKey] {
        self = BackendScrub()
        return []
    }

    private mutating func verifyState(_ file: BackendFile, _ summary: BackendSummary) throws(BackendFileError) {
        let walker = BackendFileWalker(file)
        walker.buckets.removeAll { $0 == .key }
        try walker.walkFree()
        try walker.checkEnd()
        try walker.walkMain { bucket, key, stored throws(BackendFileError) in
            if found.count(bucket, key, stored) == nil { throw BackendFileError(damaged: bucket, key) }
        }
        try summary.check(walker.buckets, against: found)
    }

    private mutating func verifyRecords(_ file: BackendFile, maxBytes: Int) throws(BackendFileError) -> [RevisionKey] {
        let first = lastKey
        let newest = origin?.summary.newest
        var damaged: [RevisionKey] = []
        var last: RevisionKey?
        var bytes = 0
        var isBeyondNewest = false
        var isPaused = false
        let codec = RecordCodec()
        let walker = BackendFileWalker(file) {
            isPaused = bytes >= maxBytes
            return !isPaused && !isBeyondNewest
        }
        walker.buckets = [.key]
        walker.firstRecord = first
        try walker.walkMain { _, key, stored throws(BackendFileError) in
            guard last != nil || first.lexicographicallyPrecedes(key) else { return }
            guard let revision = RevisionKey(key) else {
                throw BackendFileError("bucket key", "a key of \(key.count) bytes is not a revision")
            }
            // Later records were written during the pass, and the first summary does not count them.
            isBeyondNewest = newest?.precedes(revision) == true
            if isBeyondNewest { return }
            let isSound = found.count(.key, key, stored).map(codec.matchesPlainChecksum) == true
            if !isSound { damaged.append(revision) }
            bytes += key.count + stored.count
            last = revision
        }
        last?.withBytes { lastKey = [UInt8]($0) }
        byteCount += UInt64(bytes)
        isFinished = isBeyondNewest || !isPaused
        return damaged
    }
}

/// Checks the file of an open backend while writes continue. It pins the last commit, so the backend cannot reuse pages
/// until the check is released.
///
/// Unchecked: one thread makes it, and hands it to the thread that runs it.
package final class BackendCheck: @unchecked Sendable {
    private let owner = ThreadOwner()
    /// The check tests whether it may continue after this many pages.
    private static let pagesPerStep = 256

    private let snapshot: BackendSnapshot
    let file: BackendFile
    let path: String
    /// Differs for each file that this process has opened.
    let fileNumber: UInt64

    /// Call it on the writer's thread between two updates.
    ///
    /// - Parameter maxGrowthBytes: the check ends early if the file grows by more than this.
    package init(_ backend: Backend, maxGrowthBytes: UInt64 = 256 << 20) throws(BackendError) {
        let snapshot = try BackendSnapshot(backend, purpose: "check", maxGrowthBytes: maxGrowthBytes)
        let size = try onBackendDisk { () throws(DiskError) in try PosixDisk().size(snapshot.file) }
        let path = BackendFiles.data(backend.path)
        // An open file works without its name, but the next start would not find it.
        if access(path, F_OK) != 0, errno == ENOENT { throw .corrupt(path: path, detail: "the file has been deleted") }
        do throws(BackendFileError) {
            file = try BackendFile(disk: PosixDisk(), file: snapshot.file, byteCount: size, isLive: true)
        } catch {
            throw .corrupt(path: path, detail: error.description)
        }
        self.snapshot = snapshot
        self.path = path
        fileNumber = backend.environment.number
    }

    /// Whether the commit is no longer pinned, so the writer may have reused the pages that were read.
    var isTooOld: Bool { snapshot.isTooOld }

    /// Reads all pages. It ends early if `isWanted` returns false, or at a limit of its ``LongRead``.
    ///
    /// - Throws: `.corrupt` with the first error.
    package func run(while isWanted: @escaping () -> Bool = { true }) throws(BackendError) {
        owner.assertCurrent()
        var pages = 0
        do throws(BackendFileError) {
            try file.checkStructure { [snapshot] in
                defer { pages += 1 }
                return pages % Self.pagesPerStep != 0 || (isWanted() && !snapshot.isTooOld)
            }
        } catch {
            // The writer may have reused the page.
            if snapshot.isTooOld { return }
            throw .corrupt(path: path, detail: error.description)
        }
    }
}
