import FoundationEssentials
import Moonraft
import MoonraftGoText
import MoonraftWire

/// Finds out whether etcd has Moonraft's data at a revision, and if not, what has happened. It changes nothing.
struct FollowerComparison {
    static let advice =
        "It must start from a new snapshot: `moonctl snapshot save --format etcd FILE` with one member in --endpoints, then "
        + "`etcdutl snapshot restore FILE`"
    /// A Moonraft that has come back empty, or from a backup, looks the same, and etcd then has the only copy.
    static let caution = "But if Moonraft has lost data, keep etcd: stop Moonraft, and run this with --cut-over --force"

    /// How far back the search for the first difference begins.
    private static let maxSearchedRevisions: Int64 = 10_000
    /// Each side reads all its records for a hash.
    static let timeout = Duration.seconds(600)

    let etcd: ClusterChannel
    let moonraft: ClusterChannel

    /// The HashKV of both sides. Nil if they cannot be compared, because each depends on the last compaction.
    func hashes(at revision: Int64, timeout: Duration) async throws -> (etcd: UInt32, moonraft: UInt32)? {
        let request = Etcdserverpb_HashKVRequest.with { $0.revision = revision }
        do {
            async let first: Etcdserverpb_HashKVResponse = etcd.call(.hashKV, request, timeout: timeout)
            async let second: Etcdserverpb_HashKVResponse = moonraft.call(.hashKV, request, timeout: timeout)
            let (theirs, ours) = try await (first, second)
            guard max(theirs.compactRevision, 0) == max(ours.compactRevision, 0), ours.compactRevision < revision else {
                return nil
            }
            guard theirs.hash != ours.hash, ours.compactRevision > 0 else { return (theirs.hash, ours.hash) }
            // Without a key, etcd also hashes compacted records that it has not removed yet.
            if try await keyCount(of: etcd, at: revision) == 0 { return nil }
            let hash = try await SnapshotHash.ofKeys(
                in: etcd, Pace(bytesPerSecond: nil), reported: theirs, at: revision)
            return hash.map { ($0, ours.hash) }
        } catch let error as CallError where error.reason == .compacted {
            return nil
        }
    }

    /// Compares the number of keys, and the keys themselves with their values, revisions and leases.
    ///
    /// - Parameter limit: how many keys to compare; 0 for all.
    func hasEqualKeys(at revision: Int64, limit: Int64 = 0) async throws -> Bool {
        struct Difference: Error {}
        guard try await keyCount(of: etcd, at: revision) == keyCount(of: moonraft, at: revision) else { return false }
        var all = Self.allKeys(at: revision)
        all.limit = limit
        var options = ClusterChannel.Options(timeout: Self.timeout)
        options.limitsWholeStream = false
        do {
            // No range of etcd has a limit in bytes. Moonraft's chunks have one, so etcd is asked for the keys of each chunk.
            try await moonraft.stream(.rangeStream, all, options) { message in
                let ours = try Etcdserverpb_RangeStreamResponse(decoding: message).rangeResponse.kvs
                guard let first = ours.first, let last = ours.last else { return }
                var same = Self.allKeys(at: revision)
                same.key = first.key
                same.rangeEnd = last.key + [0]
                same.limit = Int64(ours.count)
                guard try await read(same, from: etcd).kvs == ours else { throw Difference() }
            }
            return true
        } catch is Difference {
            return false
        }
    }

    private func keyCount(of cluster: ClusterChannel, at revision: Int64) async throws(CallError) -> Int64 {
        var request = Self.allKeys(at: revision)
        request.countOnly = true
        return try await read(request, from: cluster).count
    }

    private static func allKeys(at revision: Int64) -> Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data([0])
            $0.rangeEnd = Data([0])
            $0.revision = revision
            $0.serializable = true
        }
    }

    private func read(_ request: Etcdserverpb_RangeRequest, from cluster: ClusterChannel) async throws(CallError)
        -> Etcdserverpb_RangeResponse
    {
        try await cluster.call(.range, request, timeout: Self.timeout)
    }

    // MARK: The cause

    /// - Parameters:
    ///   - revision: etcd's.
    ///   - compacted: Moonraft's last compaction.
    func difference(at revision: Int64, compacted: Int64) async -> LinkStop {
        let start = max(1, compacted, revision - Self.maxSearchedRevisions)
        let cause = try? await cause(after: start, through: revision)
        return LinkStop(
            "etcd cannot follow: \(cause ?? "its data differs at revision \(revision)"). \(Self.advice). \(Self.caution)"
        )
    }

    private func cause(after start: Int64, through end: Int64) async throws -> String? {
        let streams = [etcd, moonraft].map { RevisionStream($0, after: start) }
        var pending: [ArraySlice<RevisionChanges>] = [[], []]
        for _ in start..<max(start, end) {
            for side in pending.indices where pending[side].isEmpty {
                pending[side] = try await streams[side].next(maxCount: 1, timeout: .seconds(1))[...]
            }
            guard let theirs = pending[0].popFirst() else { return nil }
            if theirs != pending[1].popFirst() { return try await cause(of: theirs) }
        }
        return nil
    }

    private func cause(of changes: RevisionChanges) async throws -> String {
        let event = changes.events[0]
        let key = GoText.quote(event.kv.key)
        guard event.type == .delete else {
            return "a client has written the key \(key) to it, at revision \(changes.revision)"
        }
        let before = Etcdserverpb_RangeRequest.with {
            $0.key = event.kv.key
            $0.revision = changes.revision - 1
        }
        let lease = try await read(before, from: etcd).kvs.first?.lease ?? 0
        guard lease != 0 else { return "a client has deleted the key \(key) in it, at revision \(changes.revision)" }
        return
            "the lease \(String(lease, radix: 16)) has expired there while the link was down or etcd did not respond, or a client "
            + "has deleted its key \(key), at revision \(changes.revision)"
    }
}
