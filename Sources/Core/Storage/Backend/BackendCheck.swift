import Glibc
import MoonraftBase
import MoonraftDisk

/// Checks the file of an open backend while writes continue. It pins the last commit, so the backend cannot reuse pages
/// until the check is released.
///
/// Unchecked: one thread makes it, and hands it to the thread that runs it.
package final class BackendCheck: @unchecked Sendable {
    private let owner = ThreadOwner()
    /// The check tests whether it may continue after this many pages.
    private static let pagesPerStep = 256

    private let snapshot: BackendSnapshot
    let file: BackendFile
    let path: String
    /// Differs for each file that this process has opened.
    let fileNumber: UInt64

    /// Call it on the writer's thread between two updates.
    ///
    /// - Parameter maxGrowthBytes: the check ends early if the file grows by more than this.
    package init(_ backend: Backend, maxGrowthBytes: UInt64 = 256 << 20) throws(BackendError) {
        let snapshot = try BackendSnapshot(backend, purpose: "check", maxGrowthBytes: maxGrowthBytes)
        let size = try onBackendDisk { () throws(DiskError) in try PosixDisk().size(snapshot.file) }
        let path = BackendFiles.data(backend.path)
        // An open file works without its name, but the next start would not find it.
        if access(path, F_OK) != 0, errno == ENOENT { throw .corrupt(path: path, detail: "the file has been deleted") }
        do throws(BackendFileError) {
            file = try BackendFile(disk: PosixDisk(), file: snapshot.file, byteCount: size, isLive: true)
        } catch {
            throw .corrupt(path: path, detail: error.description)
        }
        self.snapshot = snapshot
        self.path = path
        fileNumber = backend.environment.number
    }

    /// Whether the commit is no longer pinned, so the writer may have reused the pages that were read.
    var isTooOld: Bool { snapshot.isTooOld }

    /// Reads all pages. It ends early if `isWanted` returns false, or at a limit of its ``LongRead``.
    ///
    /// - Throws: `.corrupt` with the first error.
    package func run(while isWanted: @escaping () -> Bool = { true }) throws(BackendError) {
        owner.assertCurrent()
        var pages = 0
        do throws(BackendFileError) {
            try file.checkStructure { [snapshot] in
                defer { pages += 1 }
                return pages % Self.pagesPerStep != 0 || (isWanted() && !snapshot.isTooOld)
            }
        } catch {
            // The writer may have reused the page.
            if snapshot.isTooOld { return }
            throw .corrupt(path: path, detail: error.description)
        }
    }
}
