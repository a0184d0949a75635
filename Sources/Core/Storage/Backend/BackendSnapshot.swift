// The backend's file as of one commit, read page by page while writes continue. It is streamed to a member that
// needs a snapshot, without a copy on this disk.
//
// A read transaction pins the commit, so LMDB does not overwrite any page that belongs to it. Only the two meta
// pages change. They are saved at the beginning, and the copy gets this commit's meta page twice (format:
// BackendFile.swift). Other pages may be read in the middle of a write, but nothing in the copy refers to them.

import CMoonraftLMDB
import MoonraftDisk

/// A consistent data file. Its pages cannot be reused until it is released, or its ``LongRead`` is over a limit.
package final class BackendSnapshot: ByteSource {
    /// Offsets of the transaction number and of the last page in a meta page.
    private static let transactionOffset = 16 + 128
    private static let lastPageOffset = 16 + 120

    private let environment: BackendEnvironment
    private let reader: BackendReader
    let file: DiskFile
    private let longRead: LongRead
    /// The first two pages of the copy.
    private let metaPages: [UInt8]
    package let byteCount: UInt64

    /// Call it on the writer's thread between two updates, so that no meta page changes meanwhile.
    init(_ backend: Backend, purpose: String, maxGrowthBytes: UInt64? = nil) throws(BackendError) {
        let environment = backend.environment
        self.environment = environment
        let reader = try BackendReader(environment)
        self.reader = reader
        try reader.renew()
        longRead = try backend.beginLongRead(purpose, maxGrowthBytes: maxGrowthBytes) { reader.reset() }
        file = DiskFile(descriptor: environment.descriptor, path: environment.path)
        var statistics = MDB_stat()
        try environment.check(mdb_env_stat(environment.pointer, &statistics), "inspect")
        let pageBytes = Int(statistics.ms_psize)
        let pages = try Self.metaPages(file, pageBytes: pageBytes, of: reader.transactionID)
        metaPages = pages
        byteCount = (PageBytes(bytes: pages).u64(Self.lastPageOffset) + 1) * UInt64(pageBytes)
    }

    private static func metaPages(
        _ file: DiskFile, pageBytes: Int, of transactionID: UInt64
    ) throws(BackendError) -> [UInt8] {
        for page in 0..<2 {
            let bytes = try onBackendDisk { () throws(DiskError) in
                try PosixDisk().read(file, at: UInt64(page * pageBytes), count: pageBytes)
            }
            guard bytes.count == pageBytes,
                PageBytes(bytes: bytes).u64(transactionOffset) == transactionID
            else { continue }
            var both = bytes + bytes
            // Each page begins with its number.
            for position in 0..<8 {
                both[position] = 0
                both[pageBytes + position] = position == 0 ? 1 : 0
            }
            return both
        }
        throw .corrupt(path: file.path, detail: "no meta page names transaction \(transactionID)")
    }

    /// The value of a key in this snapshot.
    package func get(_ bucket: BackendBucket, key: String) throws(BackendError) -> [UInt8]? {
        let bytes = Array(key.utf8)
        return try longRead.whilePinned { () throws(BackendError) -> [UInt8]? in
            try bytes.withUnsafeBufferPointer { key throws(BackendError) in
                try reader.get(bucket, key: UnsafeRawBufferPointer(key)).map { [UInt8]($0) }
            }
        }
    }

    /// Whether the commit has been released at a limit. Pages that were read from `file` may then be of a later commit.
    /// Asking counts as progress.
    var isTooOld: Bool { (try? longRead.proceed()) == nil }

    package func read(
        at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskError) {
        guard offset <= byteCount, UInt64(buffer.count) <= byteCount - offset else {
            throw DiskError(.read, path: file.path, .unexpectedEnd)
        }
        var rest = buffer
        var offset = offset
        if offset < UInt64(metaPages.count) {
            let slice = metaPages[Int(offset)...].prefix(rest.count)
            rest.copyBytes(from: slice)
            rest = UnsafeMutableRawBufferPointer(rebasing: rest[slice.count...])
            offset += UInt64(slice.count)
        }
        let count = try PosixDisk().read(file, at: offset, into: rest)
        // These pages were freed before they were ever written.
        if count < rest.count { _ = rest[count...].initializeMemory(as: UInt8.self, repeating: 0) }
        try longRead.proceed()
    }
}

extension Backend {
    /// The file as of the last commit. Call it on the writer's thread between two updates.
    package func snapshot() throws(BackendError) -> BackendSnapshot {
        try BackendSnapshot(self, purpose: "snapshot for a member")
    }
}
