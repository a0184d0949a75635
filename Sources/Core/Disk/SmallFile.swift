import CMoonraftSupport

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
