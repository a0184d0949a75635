import MoonraftDisk
import MoonraftNode
import MoonraftStorage
import Synchronization

/// Passes copies of the database to a store, however slow the line is. Any thread.
///
/// A copy pins one commit, so the database grows with the writes until the store has taken the last byte. After a copy has
/// been ended for that, the later ones go to the member's own disk first.
final class BaseCopier: Sendable {
    private let exemptions: [LongRead.Limit]
    private let pacer: BackgroundPacer
    private let wasTooSlow = Atomic(false)

    init(storeCanHang: Bool, pacer: BackgroundPacer) {
        // A bucket may take minutes for one part. It ends a transfer that stands still by itself.
        exemptions = storeCanHang ? [.duration] : [.duration, .progress]
        self.pacer = pacer
    }

    /// - Returns: the length of the copy, and its SHA-256.
    func copy(
        _ backend: Backend, progress: @escaping () -> Void, to append: @escaping ([UInt8]) throws -> Void
    ) throws -> (byteCount: UInt64, digest: [UInt8]) {
        let copy = BackendCopy(of: backend, pacer: pacer, exemptFrom: exemptions, progress: progress)
        if let spool = makeSpool(for: backend) {
            let result = try copy.run(.moonraft, passingTo: spool.append)
            try spool.read { bytes in
                progress()
                try append(bytes)
            }
            return result
        }
        do {
            return try copy.run(.moonraft, passingTo: append)
        } catch BackendError.disk(let error) where error.reason == .snapshotTooOld {
            wasTooSlow.store(true, ordering: .relaxed)
            throw ArchiveError("\(error); the next attempt copies it to the member's disk first, if that has room")
        }
    }

    /// Nil also if the disk has no room. A direct copy may still succeed at a quieter time.
    private func makeSpool(for backend: Backend) -> SpoolFile? {
        guard wasTooSlow.load(ordering: .relaxed) else { return nil }
        return try? SpoolFile(in: parentDirectory(of: backend.path), expectedBytes: backend.sizes().inUseBytes)
    }
}
