import Glibc
import MoonraftDisk

/// Keeps the files of the log open while some of them are deleted.
///
/// A file system frees the blocks of a file with its last descriptor. That takes up to 0.1 s for each segment, and no entry can
/// be written on the same thread meanwhile. So another thread frees them, a little at a time: a disk that discards
/// many blocks at once stalls too.
struct HeldSegments: ~Copyable {
    /// Further segments are freed at once.
    private static let maxFiles = 64
    private static let stepBytes = 2 << 20
    private static let pauseMicroseconds: UInt32 = 10_000

    private let descriptors: [Int32]

    /// Opens the oldest files. One that cannot be opened is deleted in the ordinary way.
    init(in directory: String) {
        let names = ((try? PosixDisk().list(directory)) ?? []).sorted().prefix(Self.maxFiles)
        descriptors = names.map { open(directory + "/" + $0, O_RDONLY | O_CLOEXEC) }.filter { $0 >= 0 }
    }

    deinit {
        var deleted: [Int32] = []
        for descriptor in descriptors {
            var status = stat()
            if fstat(descriptor, &status) == 0, status.st_nlink == 0 {
                deleted.append(descriptor)
            } else {
                close(descriptor)
            }
        }
        guard !deleted.isEmpty else { return }
        OwnedThread(name: "release") { [deleted] in
            for descriptor in deleted { Self.free(descriptor) }
        }.detach()
    }

    /// The log has synced the directory, so no crash brings the shortened file back.
    private static func free(_ descriptor: Int32) {
        var size = lseek(descriptor, 0, SEEK_END)
        while size > stepBytes, truncate("/proc/self/fd/\(descriptor)", size - stepBytes) == 0 {
            size -= stepBytes
            usleep(pauseMicroseconds)
        }
        close(descriptor)
    }
}
