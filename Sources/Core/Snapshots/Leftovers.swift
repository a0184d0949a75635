import FoundationEssentials
import Glibc
import MoonraftDisk
import MoonraftThreads
import Synchronization

/// Temporary and unfinished files that must not outlive an interrupted command, because they hold a database in plain text.
package enum Leftovers {
    private static let paths = Mutex<Set<String>>([])
    /// A signal handler may do little more than write to a pipe. A thread waits at the other end.
    private static let signalPipe: Int32 = {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { return -1 }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        let isWaiting = OwnedThread.startDetached(name: "leftovers") { [source = ends[0]] in
            var number: UInt8 = 0
            while read(source, &number, 1) != 1 {}
            removeAll {
                signal(Int32(number), SIG_DFL)
                raise(Int32(number))
                _exit(128 + Int32(number))
            }
        }
        return isWaiting ? ends[1] : -1
    }()

    /// A signal that ends the process removes this file or directory first.
    static func add(_ path: String) {
        paths.withLock { _ = $0.insert(path) }
        guard signalPipe >= 0 else { return }
        for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE] {
            let old = signal(number) { number in
                var byte = UInt8(truncatingIfNeeded: number)
                _ = write(Leftovers.signalPipe, &byte, 1)
            }
            // An ignored signal, as with `nohup`, stays so.
            if old != nil { signal(number, old) }
        }
    }

    /// Does not return while the process is ending.
    static func forget(_ path: String) { paths.withLock { _ = $0.remove(path) } }

    /// Removes all of them, and ends the process before any other can be added.
    package static func removeAll(then end: () -> Never) -> Never {
        paths.withLock { paths in
            for path in paths {
                // The command still runs. Under another name, the directory gets no new files.
                let doomed = rename(path, path + ".deleted") == 0 ? path + ".deleted" : path
                try? FileManager.default.removeItem(atPath: doomed)
            }
            end()
        }
    }
}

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
