import Glibc

/// Lets a relative path that a file names start at that file. An empty or absolute path stays as it is.
package func resolvePath(_ path: String, relativeTo file: String) -> String {
    guard !path.isEmpty, !path.hasPrefix("/") else { return path }
    return directoryPrefix(of: file) + path
}

/// The directory of a file with a final slash; empty if that is the working directory, or if the file has none.
package func directoryPrefix(of file: String) -> String {
    guard let slash = file.lastIndex(of: "/") else { return "" }
    let directory = String(file[...slash])
    // The "files" in these directories are pipes or standard input.
    let isDescriptor = ["/dev/", "/dev/fd/", "/proc/self/fd/"].contains(directory)
    return isDescriptor || isSameFile(directory, ".") ? "" : directory
}

private func isSameFile(_ first: String, _ second: String) -> Bool {
    var one = stat()
    var other = stat()
    guard stat(first, &one) == 0, stat(second, &other) == 0 else { return false }
    return one.st_dev == other.st_dev && one.st_ino == other.st_ino
}
