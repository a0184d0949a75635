import CMoonraftSupport
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftBolt
import MoonraftCommandKit
import MoonraftCryptography
import MoonraftDisk
import MoonraftKVCodec
import MoonraftProgress
import MoonraftWire
import NIOCore
import NIOPosix
import Synchronization

/// A snapshot of etcd in a file without a name, which is gone when this process ends.
final class SourceSnapshot: ByteSource, Sendable {
    let byteCount: UInt64
    private let descriptor: Int32

    private init(_ descriptor: Int32, _ byteCount: UInt64) {
        self.descriptor = descriptor
        self.byteCount = byteCount
    }

    deinit { close(descriptor) }

    /// - Throws: `unavailable` if the connection ends, `dataLoss` if the bytes are not those that etcd sent.
    static func fetch(_ channel: ClusterChannel, _ pace: Pace) async throws -> SourceSnapshot {
        let descriptor = try temporaryFile()
        var received = ReceivedBytes(descriptor, pace)
        let bar = ProgressBar("Reading from etcd")
        defer { bar.erase() }
        let probe = StallProbe()
        let probing = Task { if pace.isLimited { await probe.run(channel) } }
        defer { probing.cancel() }
        do {
            try await channel.stream(.snapshot, Etcdserverpb_SnapshotRequest(), .once(nil)) {
                try await received.take(response: $0, hurries: probe.isStalled)
                bar.move(to: received.byteCount)
            }
            return SourceSnapshot(descriptor, try received.finish())
        } catch {
            close(descriptor)
            throw error
        }
    }

    private static func temporaryFile() throws(CallError) -> Int32 {
        do { return try DiskFile.temporary().descriptor } catch { throw CallError(.internal, error.message ?? "") }
    }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(DiskError) {
        var done = 0
        while done < buffer.count {
            let place = buffer.baseAddress.map { $0 + done }
            let count = pread(descriptor, place, buffer.count - done, off_t(offset) + off_t(done))
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { throw DiskError(.read, path: "snapshot", .unexpectedEnd) }
            done += count
        }
    }

    // MARK: Contents

    /// What a snapshot holds apart from the keys.
    struct Summary {
        var accounts = SourceAccounts()
        /// -1 for none.
        var compactRevision: Int64 = -1
        /// The last compaction whose records are gone.
        var finishedCompactRevision: Int64 = -1
    }

    func summary() throws(BackendFileError) -> Summary {
        var summary = Summary()
        var name: [UInt8] = []
        let wanted = ["auth", "authRoles", "authUsers", "meta"].map { Array($0.utf8) }
        try BoltFile(self).walk(wanted.contains) {
            name = $0
        } pair: { key, value in
            guard name == wanted[3] else { return summary.accounts.take(name, key, value) }
            let isFinished = key.elementsEqual("finishedCompactRev".utf8)
            guard isFinished || key.elementsEqual("scheduledCompactRev".utf8) else { return }
            let revision = Int64(clamping: value.bigEndianNumber)
            summary.compactRevision = max(summary.compactRevision, revision)
            if isFinished { summary.finishedCompactRevision = revision }
        }
        return summary
    }

    /// Reads all records.
    func importSize() throws(BackendFileError) -> ImportSize {
        var size = ImportSize(etcdBytes: byteCount)
        try forEachRecord { _, key, value in size.add(keyBytes: key.count, valueBytes: value.count) }
        return size
    }

    /// The revision at which etcd has continued after its last restore with `--bump-revision`; nil if it has had none. etcd keeps
    /// an empty record there for good, and includes it in its HashKV. Reads all records.
    func raisedRevision() throws(BackendFileError) -> Int64? {
        var raised: Int64?
        try BoltFile(self).walk({ $0.elementsEqual("key".utf8) }, begin: { _ in }) { key, value in
            if value.isEmpty { raised = RevisionKey(key)?.main }
        }
        return raised
    }

    /// Calls `body` with all records in ascending order.
    func forEachRecord(
        _ body: (RevisionKey, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(BackendFileError)
            -> Void
    ) throws(BackendFileError) {
        try BoltFile(self).walk({ $0.elementsEqual("key".utf8) }, begin: { _ in }) {
            (key, value) throws(BackendFileError) in
            guard let revision = RevisionKey(key) else { throw BackendFileError("bucket key", "has a wrong key") }
            // An empty record only marks a raised revision.
            if !value.isEmpty { try body(revision, key, value) }
        }
    }
}

/// Notices that a member of etcd serves no reads. A defragmentation stops all calls, and then waits for the end of each snapshot,
/// so a slow reader would prolong the outage.
private final class StallProbe: Sendable {
    private static let patience = Duration.seconds(2)

    private let askedAt = Mutex<ContinuousClock.Instant?>(nil)

    var isStalled: Bool { askedAt.withLock { $0 }.map { $0 + Self.patience < .now } ?? false }

    /// Returns when the task is cancelled.
    func run(_ channel: ClusterChannel) async {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = Data([0])
            $0.serializable = true
        }
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            askedAt.withLock { $0 = .now }
            _ = try? await channel.call(.range, request.encoded(), .once(nil))
            askedAt.withLock { $0 = nil }
        }
    }
}

/// Writes a snapshot to a file, and compares it with the SHA-256 that etcd sends after it.
private struct ReceivedBytes {
    private static let digestBytes = 32
    private static let bufferBytes = 1 << 20

    private let descriptor: Int32
    private let hash = RunningHash(.sha256)
    /// Bytes that have not been written. The last ones may be the digest.
    private var buffer: [UInt8] = []
    private(set) var byteCount: UInt64 = 0
    private var pace: Pace

    init(_ descriptor: Int32, _ pace: Pace) {
        self.descriptor = descriptor
        self.pace = pace
    }

    mutating func take(response: ByteBuffer, hurries: Bool) async throws(CallError) {
        try Etcdserverpb_SnapshotResponse(decoding: response).blob.withUnsafeBytes { buffer += $0 }
        guard buffer.count >= Self.bufferBytes else { return }
        let count = buffer.count
        try write()
        if !hurries { await pace.rest(after: count) }
    }

    /// - Returns: the number of bytes in the file.
    mutating func finish() throws(CallError) -> UInt64 {
        try write()
        guard buffer == hash.digest.bytes else {
            throw CallError(.dataLoss, "the snapshot is damaged: its SHA-256 is not the one that etcd sent")
        }
        return byteCount
    }

    private mutating func write() throws(CallError) {
        var rest = buffer.dropLast(Self.digestBytes)
        let start = byteCount
        let count = rest.count
        rest.withUnsafeBytes { hash.update($0) }
        byteCount += UInt64(count)
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count <= 0 {
                if count < 0 && errno == EINTR { continue }
                throw CallError(.internal, "cannot store the snapshot: \(String(cString: strerror(errno)))")
            }
            rest = rest.dropFirst(count)
        }
        // Otherwise the system would write hundreds of megabytes at once, and the disk would stall for every process.
        _ = moonraft_write_back(descriptor, Int64(start), Int64(count), 0)
        buffer.removeSubrange(..<max(0, buffer.count - Self.digestBytes))
    }
}

/// The HashKV of a cluster that has exactly the records of a snapshot.
///
/// etcd could compute it as well, but would have to read all its records for that while its clients wait for the same
/// disk.
struct SnapshotHash {
    private let summary: SourceSnapshot.Summary
    private var value: UInt32
    /// The newest change of the keys that have changed since the last complete compaction, by the hash of the key: twice
    /// its revision, and one more if the key was deleted.
    private var changed: [Int: Int64] = [:]
    private var hasLiveKeys = false

    /// Reads the whole snapshot if etcd has ever compacted its history.
    ///
    /// - Parameter last: the revision of the last record that will be added.
    init(_ snapshot: SourceSnapshot, _ summary: SourceSnapshot.Summary, through last: Int64 = .max)
        throws(BackendFileError)
    {
        self.summary = summary
        value = Array("key".utf8).withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
        guard summary.compactRevision > 0 else { return }
        try snapshot.forEachRecord { revision, _, record throws(BackendFileError) in
            guard revision.main > summary.finishedCompactRevision, revision.main <= last, let key = Self.key(record)
            else { return }
            changed[key] = revision.main << 1 | (revision.isTombstone ? 1 : 0)
        }
        hasLiveKeys = changed.values.contains { $0 & 1 == 0 }
    }

    /// etcd's hash without the record that marks a raised revision, which Moonraft never has. Only a snapshot shows that record.
    ///
    /// - Returns: nil if a compaction has come between.
    static func ofKeys(in etcd: ClusterChannel, _ pace: Pace, reported: Etcdserverpb_HashKVResponse, at revision: Int64)
        async throws -> UInt32?
    {
        let snapshot = try await SourceSnapshot.fetch(etcd, pace)
        return try await NIOThreadPool.singleton.runIfActive {
            guard try snapshot.raisedRevision() != nil else { return reported.hash }
            let summary = try snapshot.summary()
            guard summary.compactRevision == reported.compactRevision else { return nil }
            return try of(snapshot, summary, at: revision)
        }
    }

    /// The hash at an earlier revision; nil if the snapshot has none for it.
    static func of(_ snapshot: SourceSnapshot, _ summary: SourceSnapshot.Summary, at last: Int64)
        throws(BackendFileError) -> UInt32?
    {
        var hash = try SnapshotHash(snapshot, summary, through: last)
        var newest = summary.compactRevision
        try snapshot.forEachRecord { revision, key, record in
            newest = max(newest, revision.main)
            if revision.main <= last { hash.add(revision, key, record) }
        }
        return newest >= last ? hash.result : nil
    }

    /// Nil if there is no key, because etcd has a special rule for that.
    var result: UInt32? { summary.compactRevision <= 0 || hasLiveKeys ? value : nil }

    /// Takes the records in ascending order.
    mutating func add(_ revision: RevisionKey, _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) {
        if revision.main <= summary.compactRevision {
            // Only what is still the newest version of its key counts.
            guard !revision.isTombstone, let name = Self.key(record),
                changed[name].map({ $0 == revision.main << 1 }) ?? true
            else { return }
            hasLiveKeys = true
        }
        value = moonraft_crc32c(value, key.baseAddress, key.count)
        value = moonraft_crc32c(value, record.baseAddress, record.count)
    }

    private static func key(_ record: UnsafeRawBufferPointer) -> Int? {
        guard let view = try? KeyValueView(record) else { return nil }
        var hasher = Hasher()
        hasher.combine(bytes: view.key)
        return hasher.finalize()
    }
}
