import Moonraft
import MoonraftCommandKit
import MoonraftWire
import Synchronization

/// Compares the HashKV of etcd with that of its copy. Each side reads all of its records for that, so it is done rarely.
final class LiveComparison: Sendable {
    /// The pause after a comparison is this many times as long as the comparison, so etcd spends at most 1 % of its time on them.
    private static let pauseFactor = 100
    /// The same after a lost connection, when etcd may have been restored from a backup.
    private static let shortPauseFactor = 5
    private static let timeout = Duration.seconds(600)

    private let etcd: Session
    private let pace: Pace
    private let copy: ClusterChannel
    private let status: LinkStatus
    private let last = Mutex((end: ContinuousClock.now, length: Duration.zero))

    init(etcd: Session, _ pace: Pace, copy: ClusterChannel, _ status: LinkStatus) {
        self.pace = pace
        self.etcd = etcd
        self.copy = copy
        self.status = status
    }

    /// Whether the pause after the last comparison is over.
    func isDue(isResuming: Bool) -> Bool {
        last.withLock { $0.end + $0.length * (isResuming ? Self.shortPauseFactor : Self.pauseFactor) <= .now }
    }

    /// - Parameter expected: the hash of the snapshot that the copy has just received.
    func compare(withSnapshot expected: UInt32, at revision: Int64) async throws {
        let begin = ContinuousClock.now
        let found = try await source(copy).hash(at: revision).hash
        pause(after: begin)
        try note(etcd: expected, copy: found, at: revision)
    }

    /// Does nothing if the hashes are not comparable, because a compaction has reached only one side.
    ///
    /// - Parameter compacted: the revision up to which the copy is compacted.
    /// - Returns: the same for etcd; nil if it has not told.
    func compare(at revision: Int64, compacted: Int64) async throws -> Int64? {
        let etcd = source(etcd.channel)
        // After this read the member has all that the copy has.
        _ = try await etcd.place()
        let begin = ContinuousClock.now
        do {
            // etcd rejects the revision of its last compaction, or responds with a hash from before that.
            let theirs = try await etcd.hash(at: revision > compacted ? revision : 0)
            pause(after: begin)
            guard max(theirs.compactRevision, 0) == compacted,
                revision > compacted || theirs.header.revision == revision
            else { return max(theirs.compactRevision, 0) }
            let ours = try await source(copy).hash(at: revision)
            guard max(ours.compactRevision, 0) == compacted else { return compacted }
            var expected: UInt32? = theirs.hash
            if theirs.hash != ours.hash {
                // If the snapshot fails, the next attempt must not go on without a comparison.
                pause(after: .now)
                expected = try await SnapshotHash.ofKeys(in: self.etcd.channel, pace, reported: theirs, at: revision)
                pause(after: begin)
            }
            if let expected { try note(etcd: expected, copy: ours.hash, at: revision) }
            return compacted
        } catch let error as CallError where error.reason == .compacted || error.reason == .futureRevision {
            return nil
        }
    }

    private func source(_ channel: ClusterChannel) -> EtcdSource {
        let source = EtcdSource(channel)
        source.timeout = Self.timeout
        return source
    }

    private func pause(after begin: ContinuousClock.Instant) {
        last.withLock { $0 = (.now, .now - begin) }
    }

    private func note(etcd: UInt32, copy: UInt32, at revision: Int64) throws {
        status.noteComparison(at: revision, etcd: etcd, moonraft: copy)
        guard etcd == copy else {
            throw LinkStop(
                restored: "the data differs at revision \(revision): HashKV is \(etcd) in etcd and \(copy) in the copy")
        }
    }
}
