// A copy of the backend for a client. The copy is a file without a name, so the system removes it even if this
// process is killed.

import Glibc
import MoonraftCryptography
import MoonraftDisk
import MoonraftNode
import MoonraftStateMachine
import MoonraftStorage
import Synchronization

/// Why no copy can be made.
package enum BackendCopyError: Error, Sendable, CustomStringConvertible {
    case backend(BackendError)
    case disk(DiskError)
    case noRoom(DiskSpace.Missing)

    package var description: String {
        switch self {
        case .backend(let error): "\(error)"
        case .disk(let error): "\(error)"
        case .noRoom(let missing): "\(missing)"
        }
    }
}

/// The format of a copy.
package enum BackendCopyFormat: String, Sendable {
    /// The file of the backend itself, without free pages. Faster to make and to restore.
    case moonraft
    /// A database of etcd (Backup/Etcd/EtcdExport.swift).
    case etcd
}

/// A consistent copy that can be read once from beginning to end. Used by one thread.
package final class BackendCopy {
    private static let numbers = Atomic<UInt64>(0)

    /// Length of the copy in bytes, without the digest.
    package let byteCount: UInt64
    private let disk = PosixDisk()
    private let file: DiskFile
    private var offset: UInt64 = 0
    private let hash = RunningHash(.sha256)

    /// Copies the backend as of its last commit. Writes continue meanwhile.
    ///
    /// - Parameter directory: a directory on the backend's disk for the copy.
    package init(
        of backend: Backend, in directory: String, format: BackendCopyFormat = .moonraft
    ) throws(BackendCopyError) {
        let needed: UInt64
        do throws(BackendError) {
            let used = try backend.sizes().inUseBytes
            // bbolt needs a few bytes more for each record.
            needed = format == .etcd ? used + used / 4 : used
        } catch {
            throw .backend(error)
        }
        do throws(DiskSpace.Missing) {
            try DiskSpace.check(directory, for: needed)
        } catch {
            throw .noRoom(error)
        }
        let path = "\(directory)/copy-\(Self.numbers.add(1, ordering: .relaxed).newValue)"
        let disk = disk
        do throws(DiskError) {
            // A process that was killed between the next two steps leaves this file behind.
            try? disk.remove(path)
            file = try disk.open(path, .createNew)
            try disk.remove(path)
        } catch {
            throw .disk(error)
        }
        do throws(BackendCopyError) {
            byteCount = try Self.fill(file, disk, from: backend, format)
        } catch {
            try? disk.close(file)
            throw error
        }
    }

    /// Returns the length of the copy.
    private static func fill(
        _ file: DiskFile, _ disk: PosixDisk, from backend: Backend, _ format: BackendCopyFormat
    ) throws(BackendCopyError) -> UInt64 {
        if format == .etcd { return try EtcdExport.write(backend, to: file, on: disk) }
        let size: UInt64
        do throws(BackendError) {
            size = try BackendStream.copy(backend, purpose: "snapshot for a client") {
                chunk, offset throws(DiskError) in
                try disk.write(file, at: offset, chunk)
            }
        } catch {
            throw .backend(error)
        }
        // LMDB copies pages without looking at the checksums in them.
        do throws(BackendFileError) {
            try BackendFile(disk: disk, file: file, byteCount: size).walk { _, _, _ in }
        } catch {
            throw .backend(.corrupt(path: BackendFiles.data(backend.path), detail: error.description))
        }
        return size
    }

    deinit { try? disk.close(file) }

    /// The next bytes, at most `limit`; empty at the end.
    package func next(_ limit: Int) throws(BackendCopyError) -> [UInt8] {
        let count = Int(min(UInt64(limit), byteCount - offset))
        let bytes: [UInt8]
        do throws(DiskError) {
            bytes = try disk.read(file, at: offset, count: count)
            guard bytes.count == count else {
                throw DiskError(.read, path: file.path, .unexpectedEnd)
            }
        } catch {
            throw .disk(error)
        }
        offset += UInt64(count)
        hash.update(bytes)
        return bytes
    }

    /// SHA-256 of all bytes that `next` has returned.
    package var digest: [UInt8] { hash.digest.bytes }
}

extension Backend {
    /// The index of the last log entry whose effects are committed; 0 before the first commit.
    package func committedIndex() throws(BackendError) -> UInt64 {
        let reader = try makeReader()
        try reader.renew()
        let meta = try reader.storedMeta()
        return meta?.appliedIndex ?? 0
    }
}
