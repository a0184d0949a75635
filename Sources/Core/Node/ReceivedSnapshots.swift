// Received snapshots on disk: DATA/member/snap/TERM-INDEX.snapshot, both numbers in 16 hexadecimal digits. The
// transport gives a file this name once it is complete, checked and durable (Peering/SnapshotTransferFiles.swift),
// so the node has no disk work left to do. The file then replaces the backend's file
// (Storage/Backend/BackendReplacement.swift). The next start removes files that a crash left behind, after recovery
// has used them.

import MoonraftDisk
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftUpgrade

/// The snapshot directory of one member. Stateless; any thread.
struct ReceivedSnapshots: Sendable {
    let directory: String

    func path(index: UInt64, term: UInt64) -> String {
        "\(directory)/\(Self.name(index: index, term: term))"
    }

    func exists(index: UInt64, term: UInt64) -> Bool {
        (try? PosixDisk().list(directory))?.contains(Self.name(index: index, term: term)) ?? false
    }

    func hasFile(of message: Message) -> Bool {
        guard case .snapshot(let metadata) = message.body else { return false }
        return exists(index: metadata.index, term: metadata.term)
    }

    func remove(index: UInt64, term: UInt64) { try? PosixDisk().remove(path(index: index, term: term)) }

    /// Puts a file that the last run has left in the place of the backend's. That run may have been of an earlier release.
    func install(index: UInt64, term: UInt64, in backend: Backend, on disk: PosixDisk = PosixDisk()) throws {
        let path = path(index: index, term: term)
        try DatabaseMigration(backend.configuration).run(onSnapshot: path, of: backend)
        try backend.replace(withFile: path, on: disk).activate()
    }

    /// Removes all files but partial ones, which the transport owns. Called at start, after recovery.
    func removeAll() {
        let disk = PosixDisk()
        for name in (try? disk.list(directory)) ?? [] where !name.hasSuffix(".part") {
            try? disk.remove("\(directory)/\(name)")
        }
    }

    /// Verifies every page and record of a file that has arrived, before it may replace anything.
    ///
    /// - Throws: the first error.
    static func verify(_ path: String, is metadata: SnapshotMetadata) throws {
        let disk = PosixDisk()
        let file = try disk.open(path, .read)
        defer { try? disk.close(file) }
        var meta = StoredMeta()
        let records = Array(BackendBucket.key.name.utf8)
        let data = try BackendFile(disk: disk, file: file, byteCount: try disk.size(file), isLive: true)
        try data.walk { bucket, key, value throws(BackendFileError) in
            let isSound: Bool
            if bucket == records {
                isSound =
                    RevisionKey(key).flatMap {
                        StoreContents.decode(value, at: Revision($0), isTombstone: $0.isTombstone)
                    } != nil
            } else if let state = StateBucket(rawValue: String(decoding: bucket, as: UTF8.self)), state != .meta {
                isSound = StoredState.isSound(state, key, value)
            } else {
                isSound = meta.read(key, value)
            }
            guard isSound else {
                throw BackendFileError(
                    "bucket \(String(decoding: bucket, as: UTF8.self))", "a record cannot be decoded")
            }
        }
        guard meta.appliedIndex == metadata.index, meta.appliedTerm == metadata.term else {
            throw BackendFileError("bucket meta", "is at entry \(meta.appliedIndex), not \(metadata.index)")
        }
    }

    /// The index, term and membership of a backend snapshot.
    static func metadata(of snapshot: BackendSnapshot) throws -> SnapshotMetadata {
        func number(_ key: String) throws -> UInt64 {
            guard let bytes = try snapshot.get(.meta, key: key), bytes.count == 8 else {
                throw RecoveryError(description: "the backend has no value for \(key)")
            }
            return bytes.reduce(0) { $0 << 8 | UInt64($1) }
        }
        guard let stored = try snapshot.get(.meta, key: StateKey.confState),
            let confState = ConfState(stored: stored)
        else {
            throw RecoveryError(description: "the backend has no valid membership")
        }
        return SnapshotMetadata(
            index: try number(StateKey.appliedIndex), term: try number(StateKey.appliedTerm),
            confState: confState)
    }

    private static func name(index: UInt64, term: UInt64) -> String {
        "\(SortableNumber.text(term))-\(SortableNumber.text(index)).snapshot"
    }
}

/// Recovery with the real backend and files.
struct NodeRecovery: RecoveryHost {
    let backend: Backend
    let files: ReceivedSnapshots
    let disk: PosixDisk
    let fatal: FatalHandler

    func stateReader() throws -> any StateReader {
        let reader = try backend.makeReader()
        try reader.renew()
        return BackendStateReader(reader: reader, fatal: fatal)
    }

    func commit(_ pending: PendingCommit) throws {
        try backend.update { transaction throws(BackendError) in
            try transaction.write(pending)
        }
    }

    func installSnapshot(index: UInt64, term: UInt64) throws -> Bool {
        guard files.exists(index: index, term: term) else { return false }
        try files.install(index: index, term: term, in: backend, on: disk)
        backend.releaseReplaced()
        return true
    }
}
