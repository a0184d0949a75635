import Glibc

/// A relative path that a file names. It starts at that file.
///
/// Up to 0.6, most paths started at the working directory. A path that exists only from there keeps that meaning.
package struct RelativePath: Sendable {
    /// The "files" in these directories are pipes or standard input, and have nothing beside them.
    private static let descriptorDirectories: Set<String> = ["/dev/", "/dev/fd/", "/proc/self/fd/"]

    package let fromFile: String
    package let fromWorkingDirectory: String

    /// Nil if the path has only one meaning: it is empty or absolute, or the file is in the working directory.
    package init?(_ path: String, in file: String) {
        guard !path.isEmpty, !path.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return nil }
        let directory = String(file[...slash])
        if Self.descriptorDirectories.contains(directory) || Self.isSameFile(directory, ".") { return nil }
        fromFile = directory + path
        fromWorkingDirectory = path
    }

    package var existsFromFile: Bool { access(fromFile, F_OK) == 0 }

    package var existsFromWorkingDirectory: Bool { access(fromWorkingDirectory, F_OK) == 0 }

    /// Whether the two meanings name two files that both exist.
    package var isAmbiguous: Bool {
        existsFromFile && existsFromWorkingDirectory && !Self.isSameFile(fromFile, fromWorkingDirectory)
    }

    /// The path to read.
    package var resolved: String { existsFromWorkingDirectory && !existsFromFile ? fromWorkingDirectory : fromFile }

    private static func isSameFile(_ first: String, _ second: String) -> Bool {
        var one = stat()
        var other = stat()
        guard stat(first, &one) == 0, stat(second, &other) == 0 else { return false }
        return one.st_dev == other.st_dev && one.st_ino == other.st_ino
    }
}
