import CMoonraftSupport
import Glibc

/// Replaces a file atomically: the content goes to a temporary file with mode 0600, which is then renamed.
///
/// Only one writer at a time may replace a path, because the temporary name is fixed. Call `commit` or `discard`.
package struct FileReplacement {
    /// What is synced before `commit` returns, and so what a power failure can leave behind.
    package enum Sync: Sendable {
        /// The content may be lost or torn.
        case nothing
        /// The file has the new or the previous content.
        case file
        /// The file has the new content.
        case fileAndDirectory
    }

    private let disk: any Disk
    private let path: String
    /// The temporary file.
    package let file: DiskFile
    private var isOpen = true
    /// Bytes written so far.
    package private(set) var size: UInt64 = 0

    /// - Parameter suffix: is appended to `path` for the name of the temporary file.
    package init(of path: String, suffix: String, on disk: any Disk) throws(DiskError) {
        self.disk = disk
        self.path = path
        file = try Self.create(path + suffix, on: disk)
    }

    private static func create(_ path: String, on disk: any Disk) throws(DiskError) -> DiskFile {
        do throws(DiskError) {
            return try disk.open(path, .createNew)
        } catch {
            guard error.reason == .system(EEXIST) else { throw error }
            // A crash left this file. It is not reused, because others may be allowed to read it.
            try disk.remove(path)
            return try disk.open(path, .createNew)
        }
    }

    package mutating func append(_ bytes: [UInt8]) throws(DiskError) {
        try disk.write(file, at: size, bytes)
        size += UInt64(bytes.count)
    }

    /// Gives the file its final name.
    package mutating func commit(syncing sync: Sync) throws(DiskError) {
        if sync != .nothing { try disk.synchronize(file) }
        isOpen = false
        try disk.close(file)
        try disk.rename(file.path, to: path)
        if sync == .fileAndDirectory { try disk.synchronizeDirectory(parentDirectory(of: path)) }
    }

    /// Removes the temporary file after a failure. If that fails too, the next replacement removes it.
    package mutating func discard() {
        if isOpen { try? disk.close(file) }
        isOpen = false
        try? disk.remove(file.path)
    }
}

extension Disk {
    /// Replaces a file atomically with content that fits in memory.
    package func replaceFile(
        _ path: String, with content: [UInt8], suffix: String = ".tmp", syncing sync: FileReplacement.Sync
    ) throws(DiskError) {
        var replacement = try FileReplacement(of: path, suffix: suffix, on: self)
        do throws(DiskError) {
            try replacement.append(content)
            try replacement.commit(syncing: sync)
        } catch {
            replacement.discard()
            throw error
        }
    }
}

/// The directory that contains `path`.
package func parentDirectory(of path: String) -> String {
    switch path.lastIndex(of: "/") {
    case nil: "."
    case path.startIndex: "/"
    case let slash?: String(path[..<slash])
    }
}

/// What follows the last slash of `path`.
package func baseName(of path: String) -> String {
    path.lastIndex(of: "/").map { String(path[$0...].dropFirst()) } ?? path
}

/// A small file that is always replaced as a whole. After a crash it holds either the new or the previous content.
///
///   offset 0   CRC32C of the content, 4 bytes little endian
///   offset 4…  the content
package struct SmallFile {
    private let disk: any Disk
    private let directory: String
    private let name: String

    package init(disk: any Disk, directory: String, name: String) {
        self.disk = disk
        self.directory = directory
        self.name = name
    }

    package var path: String { "\(directory)/\(name)" }

    /// The content; nil when the file does not exist.
    ///
    /// - Throws: `.unexpectedEnd` when the file has no checksum, `.wrongChecksum` when that does not match.
    package func read() throws(DiskError) -> [UInt8]? {
        guard try disk.list(directory).contains(name) else { return nil }
        let file = try disk.open(path, .read)
        let bytes: [UInt8]
        do throws(DiskError) {
            bytes = try disk.read(file, at: 0, count: Int(clamping: disk.size(file)))
        } catch {
            try? disk.close(file)
            throw error
        }
        try disk.close(file)
        guard bytes.count >= 4 else { throw DiskError(.read, path: path, .unexpectedEnd) }
        let content = Array(bytes.dropFirst(4))
        guard bytes.starts(with: Self.checksum(of: content)) else {
            throw DiskError(.read, path: path, .wrongChecksum)
        }
        return content
    }

    /// Replaces the content. Returns once the new content is durable.
    package func replace(with content: [UInt8]) throws(DiskError) {
        try disk.replaceFile(
            path, with: Self.checksum(of: content) + content, suffix: ".new", syncing: .fileAndDirectory)
    }

    private static func checksum(of content: [UInt8]) -> [UInt8] {
        let value = content.withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
        return withUnsafeBytes(of: value.littleEndian) { [UInt8]($0) }
    }
}
