// Recognizes the files of later releases before anything is written to them. A start would otherwise take the lock, make a
// ballast, and might even set the directory aside.

import MoonraftDisk

/// The format versions of the log and of the database.
package enum StoredFormats {
    /// A data directory that a later release has written.
    package struct Unsupported: Error, Equatable, CustomStringConvertible {
        package let description: String
    }

    /// Only reads. Missing and damaged files pass, because the start knows what to do about them.
    package static func check(dataDirectory root: String) throws(Unsupported) {
        for directory in [root, DataDirectory.staging(in: root)] { try check(member: directory + "/member") }
    }

    /// The same for `DATA/member`, or for a copy of it.
    package static func check(member: String) throws(Unsupported) {
        guard let problem = logProblem(in: member + "/wal") ?? databaseProblem(in: member + "/db") else { return }
        throw Unsupported(description: "\"\(member)\" \(problem)")
    }

    /// Ends a sentence about a database with another format version, or with none.
    package static func problem(ofDatabase found: UInt32?) -> String {
        found.map { problem("database", $0, supported: BackendFormat.withAuthors) } ?? "has no format version"
    }

    /// Ends a sentence about a log with another format version.
    static func problem(ofLog found: UInt32) -> String { problem("log", found, supported: WALFormat.version) }

    private static func problem(_ part: String, _ found: UInt32, supported: UInt32) -> String {
        let versions = "(\(part) format version \(found); this release reads 1 to \(supported))"
        return (1..<supported).contains(found)
            ? "was written by an earlier release (\(part) format version \(found)); start its member once to migrate it"
            : "was written by a later release \(versions); run that release"
    }

    private static func logProblem(in directory: String) -> String? {
        let disk = PosixDisk()
        for name in (try? disk.list(directory)) ?? [] where WALFormat.parseSegmentName(name) != nil {
            guard let file = try? disk.open("\(directory)/\(name)", .read) else { continue }
            defer { try? disk.close(file) }
            do {
                let header = try disk.read(file, at: 0, count: WALFormat.segmentHeaderBytes)
                _ = try header.withUnsafeBytes { try WALSegmentHeader.decode($0, name: name) }
            } catch {
                if case WALError.unsupportedVersion(_, let found) = error { return problem(ofLog: found) }
            }
        }
        return nil
    }

    private static func databaseProblem(in directory: String) -> String? {
        let disk = PosixDisk()
        guard let file = try? disk.open(BackendFiles.data(directory), .read) else { return nil }
        defer { try? disk.close(file) }
        let format = try? BackendFile(disk: disk, file: file, byteCount: disk.size(file), isLive: true).format()
        guard case .unsupported(let found?) = format, found > BackendFormat.withAuthors else { return nil }
        return problem(ofDatabase: found)
    }
}

extension DataDirectory {
    /// Opens a data directory that may hold a member, unless a later release has written it.
    package init(checking root: String) throws {
        try StoredFormats.check(dataDirectory: root)
        try self.init(root: root, disk: PosixDisk())
    }
}
