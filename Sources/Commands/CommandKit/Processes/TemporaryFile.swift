import Glibc
import MoonraftDisk

extension DiskFile {
    /// A private file without a name, which disappears when it is closed. `/tmp` is often in memory, so it is not the default.
    package static func temporary() throws(CommandError) -> DiskFile {
        let path = "\(environment("TMPDIR") ?? "/var/tmp")/moonctl-XXXXXX"
        var bytes = Array(path.utf8CString)
        let descriptor = mkstemp(&bytes)
        guard descriptor >= 0 else {
            throw CommandError(
                .error, "cannot create \(path): \(String(cString: strerror(errno)))",
                hint: "TMPDIR chooses its directory.")
        }
        unlink(bytes)
        return DiskFile(descriptor: descriptor, path: path)
    }
}
