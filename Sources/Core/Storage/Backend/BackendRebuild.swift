// Rebuilds the backend in a new file without free pages, while writes to the old file continue.
//
// Records never change and are appended in revision order. They can therefore be copied from first to last in many
// short transactions, and records written meanwhile come at the end. No page of the old file is pinned for longer
// than one of these transactions. Only deletions would be missed, so the writer records them and repeats them in
// the new file. The other buckets are small. They are copied last, on the writer's thread, between two updates.
// Then a rename puts the new file in the old one's place, as with a received snapshot. It holds exactly the last
// commit. After a crash before that, the next start removes the new file.

import Glibc
import MoonraftBase
import MoonraftDisk

/// One rebuild.
///
/// Unchecked: one thread at a time is the owner. The writer's thread does the last steps.
package final class BackendRebuild: @unchecked Sendable {
    private let owner = ThreadOwner()
    // Unchecked: the copying thread hands it over to the writer's thread.
    private let backend: Backend
    private let directory: String
    private let reader: BackendReader
    /// Nil once the new file is closed.
    private var environment: BackendEnvironment?
    /// The key at which the next copy starts; empty at first.
    private var next: [UInt8] = []

    /// Creates an empty file. A backend can only have one rebuild at a time.
    package init(of backend: Backend) throws(BackendError) {
        self.backend = backend
        directory = BackendFiles.rebuild(backend.path)
        reader = try backend.makeReader()
        BackendFiles.removeRebuild(backend.path)
        let directory = directory
        try onBackendDisk { () throws(DiskError) in
            // A data directory that has gone must not be created again.
            _ = try PosixDisk().list(backend.path)
            try PosixDisk().createDirectory(directory)
        }
        environment = try BackendEnvironment(path: directory, configuration: backend.configuration)
    }

    /// Copies up to about `maxBytes` of records.
    ///
    /// - Returns: the number of bytes copied; 0 when there are no more records.
    package func copyRecords(maxBytes: Int) throws(BackendError) -> Int {
        owner.assertCurrent()
        defer { owner.release() }
        try reader.renew()
        defer { reader.reset() }
        var bytes = 0
        var last: UnsafeRawBufferPointer?
        try update { transaction throws(BackendError) in
            try copy(.key, from: next, to: transaction) { key, value in
                bytes += key.count + value.count
                last = key
                return bytes < maxBytes
            }
        }
        // The new file would push the pages that clients need out of the cache. They need its last records soon.
        if bytes >= maxBytes, backend.environment.cache.exceedsMemory, let environment {
            posix_fadvise(environment.descriptor, 0, 0, POSIX_FADV_DONTNEED)
        }
        // The smallest possible key after the last one.
        if let last { next = last + [0] }
        return bytes
    }

    /// Copies all other buckets as of the last commit. All records must have been copied.
    ///
    /// - Throws: `.corrupt` if the old file lacked records. The new summary would hide that.
    package func copyState() throws(BackendError) {
        owner.assertCurrent()
        defer { owner.release() }
        try reader.renew()
        defer { reader.reset() }
        let expected = backend.environment.summary.withLock { $0 }
        if let found = environment?.summary.withLock({ $0 }),
            let difference = expected[.key].difference(from: found[.key])
        {
            throw .corrupt(path: backend.path, detail: "bucket key \(difference)")
        }
        try update { transaction throws(BackendError) in
            for bucket in BackendBucket.allCases where bucket != .key {
                try copy(bucket, from: [], to: transaction) { _, _ in true }
            }
        }
    }

    private func copy(
        _ bucket: BackendBucket, from start: [UInt8], to transaction: BackendTransaction,
        _ each: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) throws(BackendError) {
        var failure: BackendError?
        try start.withUnsafeBufferPointer { start throws(BackendError) in
            try reader.scan(
                bucket, from: UnsafeRawBufferPointer(start), decompresses: !transaction.compresses
            ) {
                key, value in
                do throws(BackendError) {
                    try transaction.put(bucket, key: key, value: value, author: reader.author, append: bucket != .meta)
                } catch {
                    failure = error
                    return false
                }
                return each(key, value)
            }
        }
        if let failure { throw failure }
    }

    /// Changes the new file in one durable transaction.
    package func update(_ body: (BackendTransaction) throws(BackendError) -> Void) throws(BackendError) {
        owner.assertCurrent()
        defer { owner.release() }
        guard let environment else { preconditionFailure("a rebuild was changed after its end") }
        try BackendTransaction.run(on: environment, body)
    }

    /// Cancels the rebuild and removes the new file.
    package func abandon() {
        owner.assertCurrent()
        defer { owner.release() }
        environment = nil
        BackendFiles.removeRebuild(backend.path)
    }

    /// Puts the new file in the old one's place. Call it on the writer's thread when everything has been copied.
    ///
    /// - Throws: either file may then be in place, so the caller must stop the process.
    package func takePlace() throws(BackendError) {
        owner.assertCurrent()
        defer { owner.release() }
        environment = nil
        try backend.replace(withFile: BackendFiles.data(directory), isVerified: true).activate()
        BackendFiles.removeRebuild(backend.path)
    }
}
