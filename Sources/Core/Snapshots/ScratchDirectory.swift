import Glibc
import MoonraftDisk

/// A private directory for files. It is removed with them when this object goes, or when a signal ends the process.
package final class ScratchDirectory {
    package static var usualParent: String { getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp" }

    package let path: String

    package init(in parent: String) throws(DiskError) {
        var template = Array("\(parent)/moonraft-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else { throw DiskError(.createDirectory, path: parent, .system(errno)) }
        path = template.withUnsafeBufferPointer { $0.baseAddress.map { String(cString: $0) } ?? "" }
        Leftovers.add(path)
    }

    deinit {
        for name in (try? PosixDisk().list(path)) ?? [] { unlink("\(path)/\(name)") }
        rmdir(path)
        Leftovers.forget(path)
    }
}
