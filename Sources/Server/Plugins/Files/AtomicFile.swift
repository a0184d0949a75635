import CSupport

#if canImport(Glibc)
    import Glibc
#endif

/// A small text file that is always replaced as a whole.
struct AtomicFile: Sendable {
    let directory: String
    let name: String
    var path: String { "\(directory)/\(name)" }

    /// The text, or nil if there is no file.
    func read(maximum: Int) throws(SinkError) -> String? {
        if access(path, F_OK) != 0 && errno == ENOENT { return nil }
        do throws(FileReading.Failure) {
            return String(
                decoding: try FileReading.read(path, maximum: maximum, followLinks: false), as: UTF8.self)
        } catch {
            throw SinkError("\(path): \(error.message)")
        }
    }

    /// Replaces the file. After a crash it has this text or an earlier one.
    ///
    /// - Parameter isSynced: false if the text may be lost or torn when the machine loses power.
    func replace(_ text: String, isSynced: Bool = true) throws(SinkError) {
        func failure(_ what: String) -> SinkError { SinkError("\(path): \(what): \(FileReading.reason(errno))") }
        let isNew = access(path, F_OK) != 0
        if mkdir(directory, 0o700) != 0 && errno != EEXIST { throw failure("mkdir") }
        let descriptor = moonraft_open("\(path).tmp", O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else { throw failure("open") }
        defer { close(descriptor) }
        let bytes = Array(text.utf8)
        guard write(descriptor, bytes, bytes.count) == bytes.count else { throw failure("write") }
        guard !isSynced || fdatasync(descriptor) == 0 else { throw failure("fdatasync") }
        guard rename("\(path).tmp", path) == 0 else { throw failure("rename") }
        // If a power failure brings back the old file, it is only older.
        if !isNew || !isSynced { return }
        let folder = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard folder >= 0 else { throw failure("open the folder") }
        defer { close(folder) }
        guard fsync(folder) == 0 else { throw failure("fsync of the folder") }
    }
}
