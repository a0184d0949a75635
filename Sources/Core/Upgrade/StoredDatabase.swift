import Glibc
import MoonraftDisk
import MoonraftStorage

/// Reads a data file of any format up to the present one, as if it had the present one. It changes nothing. Used by one thread.
package struct StoredDatabase {
    /// A running member may reuse a page while it is read. That looks like damage, and another attempt succeeds.
    private static let maxAttempts = 10

    let file: BackendFile
    let format: UInt32
    /// Nil for format 1.
    let summary: BackendSummary?
    /// The keys of bucket `meta` as they are stored.
    let storedKeys: [[UInt8]]
    let meta: MigratedMeta

    /// - Throws: also for a later format.
    package init(_ file: BackendFile) throws(BackendFileError) {
        self.file = file
        format = try file.formatVersion()
        guard (1...Backend.formatVersions.upperBound).contains(format) else {
            throw BackendFileError("file", StoredFormats.problem(ofDatabase: format))
        }
        var pairs: [(key: [UInt8], value: [UInt8])] = []
        var members: [UInt64] = []
        var summary: BackendSummary?
        var counted = BackendSummary()
        try file.walkStored([.members, .meta]) { [format] bucket, key, stored throws(BackendFileError) in
            guard let value = format == 1 ? stored : counted.count(bucket, key, stored) else {
                throw BackendFileError(damaged: bucket, key)
            }
            if bucket == .members {
                members += [UInt64(String(decoding: key, as: UTF8.self), radix: 16)].compactMap(\.self)
            } else if key.elementsEqual(BackendSummary.key) {
                summary = BackendSummary(stored: stored, format: format)
            } else {
                pairs.append((Array(key), Array(value)))
            }
        }
        guard (format == 1) == (summary == nil) else { throw BackendFileError.wrongSummary }
        try summary?.check([.meta], against: counted)
        self.summary = summary
        storedKeys = pairs.map(\.key)
        meta = try MigratedMeta(pairs, format: format, members: members)
    }

    /// Like ``BackendFile/walk(_:)``.
    ///
    /// - Parameter onRead: receives the stored size of each pair.
    package func walk(
        _ buckets: [BackendBucket] = BackendBucket.allCases, onRead: (Int) -> Void = { _ in }, _ body: Backend.AddPair
    ) throws(BackendFileError) {
        let zstd = ZstdRecordDecoder()
        let lz4 = RecordCodec()
        var found = BackendSummary()
        var metaPairs = meta.pairs
        try file.walkStored(buckets) { bucket, key, stored throws(BackendFileError) in
            onRead(key.count + stored.count)
            guard let value = summary == nil ? stored : found.count(bucket, key, stored) else {
                throw BackendFileError(damaged: bucket, key)
            }
            switch bucket {
            case .meta:
                for (key, value) in exchange(&metaPairs, with: []) {
                    try key.withRawBytes { key throws(BackendFileError) in
                        try value.withRawBytes { value throws(BackendFileError) in try body(.meta, key, value) }
                    }
                }
            case .key where ZstdRecordDecoder.isCompressed(value):
                guard let plain = zstd.plain(value) else { throw BackendFileError(damaged: bucket, key) }
                try plain.withRawBytes { plain throws(BackendFileError) in try body(.key, key, plain) }
            case .key:
                guard let plain = lz4.plain(value) else { throw BackendFileError(damaged: bucket, key) }
                try body(.key, key, plain)
            default: try body(bucket, key, value)
            }
        }
        try summary?.check(buckets, against: found)
    }

    /// Calls `body` with the data file at a path. Returns nil if the file is missing or empty.
    static func with<Result>(_ path: String, _ body: (BackendFile) throws -> Result) throws -> Result? {
        guard access(path, F_OK) == 0 else { return nil }
        let disk = PosixDisk()
        let file = try disk.open(path, .read)
        defer { try? disk.close(file) }
        let size = try disk.size(file)
        do {
            return size == 0 ? nil : try body(BackendFile(disk: disk, file: file, byteCount: size, isLive: true))
        } catch let error as BackendFileError {
            throw BackendError.corrupt(path: path, detail: error.description)
        }
    }

    /// Yields the pairs of some small buckets of a data directory, even while its member runs. There are none without a database.
    package static func read(
        _ buckets: [BackendBucket], ofDataDirectory root: String,
        _ body: (BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws -> Void
    ) throws {
        var pairs: [(bucket: BackendBucket, key: [UInt8], value: [UInt8])] = []
        for attempt in 1...maxAttempts {
            pairs = []
            do {
                try with(BackendFiles.data(root + "/member/db")) { file in
                    try StoredDatabase(file).walk(buckets) { pairs.append(($0, Array($1), Array($2))) }
                }
                break
            } catch  where attempt < maxAttempts {
                continue
            }
        }
        for (bucket, key, value) in pairs {
            try key.withUnsafeBytes { key in try value.withUnsafeBytes { try body(bucket, key, $0) } }
        }
    }
}
