// Reads a backend's data file page by page, without LMDB, as untrusted input.
//
// LMDB maps the file and follows its pointers, which crashes the process if the file is damaged. This code
// therefore checks backups before anything depends on them, including every offset, count and order. The format is
// that of LMDB 0.9, data version 1, on a little-endian machine with eight-byte words:
//
//   page      0 page number u64 · 8 unused u16 · 10 flags u16 (1 branch, 2 leaf, 4 overflow, 8 meta)
//             12 lower u16 · 14 upper u16 (overflow: 12 number of pages u32) · 16 node offsets, u16 each
//   meta      pages 0 and 1, behind the page header: 0 magic u32 · 4 version u32 · 8 address u64 ·
//             16 map size u64 · 24 free database · 72 main database · 120 last page u64 ·
//             128 transaction u64. The one with the higher transaction is current.
//   database  0 page size (of the free database; else unused) u32 · 4 flags u16 · 6 depth u16 ·
//             8 branch, 16 leaf, 24 overflow pages, 32 entries, 40 root page, u64 each
//   node      0 low u16 · 2 high u16 · 4 flags u16 · 6 key size u16 · 8 key · then data
//             branch: page = low | high << 16 | flags << 32
//             leaf: data size = low | high << 16; flags 1: the data is the number of the first
//             overflow page, 2: the data is a named database

import MoonraftDisk

/// A data file that may be damaged. Used by one thread.
package struct BackendFile {
    private static let magic: UInt64 = 0xBEEF_C0DE
    private static let dataVersion: UInt64 = 1
    private static let pageSizes = 512...65_536
    private static let metaBytes = 152
    /// The maximum number of free pages that may be missing at the end of a file. A single transaction leaves fewer
    /// unwritten.
    private static let maxMissingPages: UInt64 = 1 << 20

    /// The root of a tree and the numbers that it claims.
    struct Database {
        static let byteCount = 48
        static let noPage = UInt64.max

        let flags: Int
        let depth: Int
        let branchPages, leafPages, overflowPages, entries, root: UInt64

        init(_ page: PageBytes, at offset: Int) {
            flags = page.u16(offset + 4)
            depth = page.u16(offset + 6)
            branchPages = page.u64(offset + 8)
            leafPages = page.u64(offset + 16)
            overflowPages = page.u64(offset + 24)
            entries = page.u64(offset + 32)
            root = page.u64(offset + 40)
        }
    }

    private let disk: any Disk
    private let file: DiskFile
    package let pageBytes: Int
    /// The last page that is in use or free.
    package let lastPage: UInt64
    /// Number of complete pages in the file.
    let filePages: UInt64
    let free: Database
    let main: Database

    package var byteCount: UInt64 { filePages * UInt64(pageBytes) }

    /// Whether the bytes of a meta page begin like those of an LMDB file.
    package static func isBackend(_ firstBytes: [UInt8]) -> Bool { PageBytes(bytes: firstBytes).u32(16) == magic }

    /// The length of a copy without free pages, from its two meta pages.
    package static func byteCount(ofCopyBeginningWith start: UnsafeRawBufferPointer) -> UInt64 {
        let metas = PageBytes(bytes: [UInt8](start.prefix(pageSizes.upperBound + metaBytes)))
        let size = metas.u32(16 + 24)
        return (metas.u64(Int(size) + 16 + 120) &+ 1) &* size
    }

    /// Reads the meta pages.
    ///
    /// - Parameters:
    ///   - byteCount: length of the data. Bytes after it are ignored.
    ///   - isLive: whether this is a backend's own file, not a copy. Such a file may
    ///     end within a page if a crash interrupted a write that nothing refers to.
    package init(
        disk: any Disk, file: DiskFile, byteCount: UInt64, isLive: Bool = false
    ) throws(BackendFileError) {
        self.disk = disk
        self.file = file
        let first = try Self.read(disk, file, at: 0, count: Self.metaBytes, limit: byteCount, page: 0)
        let size = Int(first.u32(16 + 24))
        guard Self.pageSizes.contains(size), size & (size - 1) == 0 else {
            throw BackendFileError("page 0", "page size \(size) is not valid in LMDB")
        }
        pageBytes = size
        filePages = byteCount / UInt64(size)
        guard isLive || byteCount % UInt64(size) == 0 else {
            throw BackendFileError("file", "is cut short: it ends within a page, at byte \(byteCount)")
        }
        let second = try Self.read(
            disk, file, at: UInt64(size), count: Self.metaBytes, limit: byteCount, page: 1)
        for (number, meta) in [first, second].enumerated() {
            guard meta.u16(10) & 8 != 0, meta.u64(0) == UInt64(number) else {
                throw BackendFileError("page \(number)", "is not a meta page")
            }
            guard meta.u32(16) == Self.magic else {
                throw BackendFileError("page \(number)", "does not begin like an LMDB file")
            }
            guard meta.u32(20) == Self.dataVersion else {
                throw BackendFileError("page \(number)", "has data version \(meta.u32(20)), not 1")
            }
            guard Int(meta.u32(16 + 24)) == size else {
                throw BackendFileError("page \(number)", "has another page size than page 0")
            }
        }
        let meta = first.u64(16 + 128) < second.u64(16 + 128) ? second : first
        free = Database(meta, at: 16 + 24)
        main = Database(meta, at: 16 + 72)
        lastPage = meta.u64(16 + 120)
        // LMDB does not write a page that one commit has both used and freed, so the file may end before its last page.
        // The walk checks that the missing pages are free.
        guard lastPage >= 1 else { throw BackendFileError("file", "names page 0 as its last page") }
    }

    /// Visits every page that is in use or on the free list. Yields the key-value pairs of all buckets: buckets in the
    /// order of their names, pairs in key order, records decompressed. Verifies their checksums and the summary.
    ///
    /// - Throws: the first error. Do not use the pairs that were yielded before it.
    package func walk(
        _ body: (
            _ bucket: [UInt8], _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
        ) throws(BackendFileError) -> Void
    ) throws(BackendFileError) {
        let summary = try summary()
        let names = BackendBucket.allCases.map { Array($0.name.utf8) }
        var found = BackendSummary()
        let codec = summary.hasCompressedRecords || summary.hasAuthors ? RecordCodec() : nil
        try walkStored(BackendBucket.allCases) { bucket, key, stored throws(BackendFileError) in
            if bucket == .meta, key.elementsEqual(BackendSummary.key) { return }
            var value = found.count(bucket, key, stored)
            if bucket == .key, let codec { value = value.flatMap(codec.plain) }
            guard let value else { throw BackendFileError(damaged: bucket, key) }
            try body(names[bucket.rawValue], key, value)
        }
        try summary.check(BackendBucket.allCases, against: found)
    }

    /// Yields the pairs of some buckets as they are stored, whatever their format. For all buckets, it checks every page.
    package func walkStored(
        _ buckets: [BackendBucket],
        _ body: (BackendBucket, _ key: UnsafeRawBufferPointer, _ stored: UnsafeRawBufferPointer)
            throws(BackendFileError) -> Void
    ) throws(BackendFileError) {
        // The walk keeps one bit per page in memory, so limit the claimed number of pages first.
        try checkLength()
        let walker = BackendFileWalker(self)
        walker.buckets = buckets
        if buckets == BackendBucket.allCases {
            try walker.walkFree()
            try walker.checkEnd()
        }
        try walker.walkMain(body)
    }

    /// - Throws: if the file has none, or if it contradicts a summary of the present format.
    package func formatVersion() throws(BackendFileError) -> UInt32 {
        if case .unsupported(let found?) = try format() { return found }
        return try summary().format
    }

    /// - Throws: also for the format of another release.
    func summary() throws(BackendFileError) -> BackendSummary {
        switch try format() {
        case .current(let summary): return summary
        case .damaged: throw .wrongSummary
        case .unsupported(let found): throw BackendFileError("file", StoredFormats.problem(ofDatabase: found))
        }
    }

    func format() throws(BackendFileError) -> BackendFormat {
        var (version, summary): ([UInt8]?, [UInt8]?)
        try walkStored([.meta]) { _, key, stored in
            if key.elementsEqual(BackendFormat.key.utf8) { version = [UInt8](stored) }
            if key.elementsEqual(BackendSummary.key) { summary = [UInt8](stored) }
        }
        return (version ?? []).withUnsafeBytes { version in
            summary?.withUnsafeBytes { BackendFormat(version: version, summary: $0) }
                ?? BackendFormat(version: version, summary: nil)
        }
    }

    private func checkLength() throws(BackendFileError) {
        guard lastPage < filePages &+ Self.maxMissingPages else {
            throw BackendFileError(
                "file", "is cut short: it holds \(filePages) pages, but the last page is page \(lastPage)")
        }
    }

    /// Checks everything that LMDB trusts: the free list, the buckets, their branch pages and the positions of the
    /// nodes in their leaf pages. All pages that these refer to exist afterwards. Does not read values. Takes about
    /// 0.1 µs per record.
    ///
    /// - Parameter includesRecords: called before each page of the bucket of records. Once it returns false, the check
    ///   skips the rest of that bucket.
    package func checkStructure(includesRecords: @escaping () -> Bool = { true }) throws(BackendFileError) {
        try checkLength()
        let walker = BackendFileWalker(self, includesRecords: includesRecords)
        try walker.walkFree()
        try walker.checkEnd()
        try walker.walkMain(skippingValues: true) { _, _, _ in }
    }

    /// Reads one page, or `byteCount` bytes from its start. The caller must have checked that the pages exist.
    func read(_ number: UInt64, byteCount: Int? = nil) throws(BackendFileError) -> PageBytes {
        try Self.read(
            disk, file, at: number * UInt64(pageBytes), count: byteCount ?? pageBytes,
            limit: (lastPage + 1) * UInt64(pageBytes), page: number)
    }

    /// Fills `buffer` from the start of page `number`. The caller must have checked that the page exists.
    func read(_ number: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(BackendFileError) {
        try Self.read(
            disk, file, at: number * UInt64(pageBytes), into: buffer, limit: (lastPage + 1) * UInt64(pageBytes),
            page: number)
    }

    private static func read(
        _ disk: any Disk, _ file: DiskFile, at offset: UInt64, count: Int, limit: UInt64,
        page: UInt64
    ) throws(BackendFileError) -> PageBytes {
        guard offset <= limit, UInt64(count) <= limit - offset else {
            throw BackendFileError("page \(page)", "lies beyond the end of the file")
        }
        var bytes = [UInt8](repeating: 0, count: count)
        try bytes.withUnsafeMutableBufferPointer { buffer throws(BackendFileError) in
            try read(disk, file, at: offset, into: UnsafeMutableRawBufferPointer(buffer), limit: limit, page: page)
        }
        return PageBytes(bytes: bytes)
    }

    private static func read(
        _ disk: any Disk, _ file: DiskFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer,
        limit: UInt64, page: UInt64
    ) throws(BackendFileError) {
        guard offset <= limit, UInt64(buffer.count) <= limit - offset else {
            throw BackendFileError("page \(page)", "lies beyond the end of the file")
        }
        let got: Int
        do throws(DiskError) {
            got = try disk.read(file, at: offset, into: buffer)
        } catch {
            throw BackendFileError("page \(page)", "\(error)")
        }
        guard got == buffer.count else {
            throw BackendFileError("page \(page)", "lies beyond the end of the file")
        }
    }
}

/// Bytes that contain little-endian numbers. Reads beyond the end return 0.
struct PageBytes {
    let bytes: [UInt8]

    func u16(_ offset: Int) -> Int { Int(number(offset, 2)) }
    func u32(_ offset: Int) -> UInt64 { number(offset, 4) }
    func u64(_ offset: Int) -> UInt64 { number(offset, 8) }

    private func number(_ offset: Int, _ count: Int) -> UInt64 {
        guard offset >= 0, offset <= bytes.count - count else { return 0 }
        var value: UInt64 = 0
        for position in (0..<count).reversed() { value = value << 8 | UInt64(bytes[offset + position]) }
        return value
    }
}
