import AsyncAlgorithms
import Moonraft
import MoonraftBolt
import MoonraftDisk
import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import NIOCore
import NIOPosix

/// Brings the records of a snapshot into the new cluster, whatever that has received before, and compares the hashes.
///
/// If etcd has compacted revisions that the copy lacks, the deletions among them are in no snapshot. The copy then learns
/// which of its records etcd still has, and deletes the keys of the others. It does so at a revision that the following
/// compaction hides, so watchers and feeds see only an ordinary gap.
struct SnapshotLoad {
    private enum Part {
        case records(RecordBatch.Step)
        case retained(Format_ImportStep.Retained, deletingAt: Int64)
    }

    /// The records that one step lists. Each takes a few bytes, and each step makes the cluster visit all of its keys.
    private static let maxRetained = 50_000

    let snapshot: SourceSnapshot
    let summary: SourceSnapshot.Summary
    let target: ImportTarget
    let progress: MigrationProgress

    /// Whether the copy lacks revisions that etcd has compacted.
    var isOvertaken: Bool { target.last.main > 1 && target.last.main < summary.compactRevision }

    /// A restore that raises etcd's revision looks like a compaction. The merge would delete the writes that etcd has lost.
    func checkHistory() async throws {
        guard isOvertaken, target.isComplete else { return }
        let raised = try await NIOThreadPool.singleton.runIfActive { [snapshot] in try snapshot.raisedRevision() }
        guard let raised, raised > target.last.main else { return }
        throw LinkStop(restored: "etcd's revision was raised to \(raised), and the copy ends at \(target.last.main)")
    }

    /// Otherwise the new cluster could fill up during the copy, or reject the first writes after the cut-over.
    func checkQuota() async throws {
        guard let quota = try await target.quota() else { return }
        let size = try await NIOThreadPool.singleton.runIfActive { [snapshot] in try snapshot.importSize() }
        if let shortage = size.shortage(ofQuota: quota) { throw LinkStop(shortage) }
    }

    func run(_ pace: Pace, _ comparison: LiveComparison) async throws {
        var pace = pace
        let begin = target.last
        let snapshot = snapshot
        let summary = summary
        // The file is read by code that blocks, so a thread of its own prepares the next part.
        let parts = AsyncChannel<Part>()
        async let reading = NIOThreadPool.singleton.runIfActive {
            defer { parts.finish() }
            return try SnapshotLoad.read(snapshot, summary, after: begin) { part in
                try? MultiThreadedEventLoopGroup.singleton.any().makeFutureWithTask { await parts.send(part) }.wait()
            }
        }
        defer { parts.finish() }
        for await part in parts {
            switch part {
            case .records(let step):
                try await target.add(step.records, isComplete: false)
                progress.note(target.last.main, addedRecords: step.count)
                await pace.rest(after: step.records.count)
            case .retained(let list, let revision): try await target.retain(list, deletingAt: revision)
            }
        }
        try Task.checkCancellation()
        let (newestRecord, hash) = try await reading
        // The newest records may have been compacted.
        let newest = max(newestRecord, summary.compactRevision)
        guard newest >= begin.main, max(summary.compactRevision, 0) >= target.compactRevision else {
            throw Link.Wait("this member of etcd is behind what has arrived already")
        }
        try await target.add([], revision: newest, isComplete: false)
        if summary.compactRevision > 0 { try await target.compact(to: summary.compactRevision) }
        if let hash {
            try await comparison.compare(withSnapshot: hash, at: newest)
            progress.announce("HashKV \(hash) is equal at revision \(newest)")
        }
        try await target.completeSnapshot()
    }

    /// Passes on what a copy needs whose newest record is `begin`.
    ///
    /// - Returns: the newest revision of a record, and the hash of the whole snapshot.
    private static func read(
        _ snapshot: SourceSnapshot, _ summary: SourceSnapshot.Summary, after begin: MoonraftMVCC.Revision,
        send: (Part) -> Void
    ) throws(BackendFileError) -> (newest: Int64, hash: UInt32?) {
        var batch = RecordBatch()
        func add(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) {
            batch.add(key, record)
            if batch.isFull { for step in batch.takeSteps(includingLastRevision: false) { send(.records(step)) } }
        }
        func flush() { for step in batch.takeSteps(includingLastRevision: true) { send(.records(step)) } }
        var sent = begin
        // Some versions of etcd drop the tombstones of the compaction's own revision too.
        if begin.main > 1, begin.main <= summary.compactRevision {
            let end = min(begin.main + 1, summary.compactRevision)
            try snapshot.forEachRecord { revision, key, record in
                if revision.main <= end, Revision(revision) > begin { add(key, record) }
            }
            flush()
            try listRecords(of: snapshot, through: end) { send(.retained($0, deletingAt: end)) }
            sent = MoonraftMVCC.Revision(main: end, sub: .max)
        }
        var newest = Int64(1)
        var hash = try SnapshotHash(snapshot, summary)
        try snapshot.forEachRecord { revision, key, record in
            newest = revision.main
            hash.add(revision, key, record)
            if Revision(revision) > sent { add(key, record) }
        }
        flush()
        return (newest, hash.result)
    }

    /// The intervals of the lists cover all revisions up to `end`.
    private static func listRecords(
        of snapshot: SourceSnapshot, through end: Int64, send: (Format_ImportStep.Retained) -> Void
    ) throws(BackendFileError) {
        var list = Format_ImportStep.Retained()
        try snapshot.forEachRecord { revision, _, _ in
            guard (list.first...end).contains(revision.main), !revision.isTombstone else { return }
            if list.subs.count >= maxRetained, revision.main > list.last {
                send(list)
                list = .with { [first = list.last + 1] in $0.first = first }
            }
            list.last = revision.main
            list.offsets.append(UInt64(revision.main - list.first))
            list.subs.append(UInt32(clamping: revision.sub))
        }
        list.last = end
        send(list)
    }
}

private typealias Revision = MoonraftMVCC.Revision

extension Revision {
    fileprivate init(_ key: RevisionKey) { self.init(main: key.main, sub: key.sub) }
}
