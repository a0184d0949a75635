import FoundationEssentials
import Moonraft
import MoonraftWire

/// The changes of one revision, in their order. There is at least one.
struct RevisionChanges: Equatable {
    let revision: Int64
    var events: [Mvccpb_Event]
}

/// The history of a cluster, as whole revisions without a gap.
final class RevisionStream {
    /// A call returns when it has read this much, even in the middle of a revision.
    private static let maxBytes = 4 << 20

    private let responses = MessageQueue()
    private let stream: Task<Void, Never>
    /// Whether the next response may continue the last of `received`.
    private var isInsideRevision = false
    private var received: [RevisionChanges] = []
    private var newest: Int64

    init(_ channel: ClusterChannel, after revision: Int64) {
        newest = revision
        var request = Etcdserverpb_WatchRequest()
        request.createRequest.key = Data([0])
        request.createRequest.rangeEnd = Data([0])
        request.createRequest.startRevision = revision + 1
        request.createRequest.fragment = true
        stream = Task { [responses, request] in
            do {
                try await channel.stream(.watch, request, .once(nil), receive: responses.add)
                responses.finish(throwing: CallError(.unavailable, "the watch has ended"))
            } catch {
                responses.finish(throwing: error)
            }
        }
    }

    deinit { stream.cancel() }

    /// The revisions that have arrived, about `maxCount` at most. Empty if none arrives within `timeout`, or if the next one is large.
    func next(maxCount: Int, timeout: Duration) async throws -> [RevisionChanges] {
        var patience = timeout
        var bytes = 0
        while let message = try await responses.next(timeout: patience) {
            let response = try Etcdserverpb_WatchResponse(decoding: message)
            try take(response)
            isInsideRevision = response.fragment
            bytes += message.readableBytes
            if bytes >= Self.maxBytes { break }
            guard !isInsideRevision, !received.isEmpty else { continue }
            if received.count >= maxCount { break }
            patience = .zero
        }
        let whole = Array(received.dropLast(isInsideRevision ? 1 : 0))
        received.removeFirst(whole.count)
        return whole
    }

    /// Lets `shrink` reduce what has arrived of the next revision. A small request can make a revision of any size.
    func shrinkNext(_ shrink: (inout RevisionChanges) async throws -> Void) async rethrows {
        guard var next = received.popLast() else { return }
        try await shrink(&next)
        received.append(next)
    }

    private func take(_ response: Etcdserverpb_WatchResponse) throws {
        if response.compactRevision > 0 {
            throw Link.Wait("the history has been compacted up to revision \(response.compactRevision)")
        }
        if response.canceled { throw Link.Wait("the watch has ended: \(response.cancelReason)") }
        for event in response.events {
            if event.kv.modRevision == received.last?.revision {
                received[received.count - 1].events.append(event)
                continue
            }
            guard event.kv.modRevision == newest + 1 else {
                throw LinkStop(
                    "the watch of all keys has left out revision \(newest + 1). Check that no plugin hides keys")
            }
            newest += 1
            received.append(RevisionChanges(revision: newest, events: [event]))
        }
    }
}

/// Makes the transactions of the link fail for good after a switch, also without authentication.
///
/// No compare can do that, because the keys look as they did before a revision once its keys have been deleted. But etcd rejects a
/// whole transaction that reads a compacted revision. So each one reads the oldest revision that etcd has, and the switch compacts
/// just that one.
struct HistoryPin {
    /// etcd has -1 until its first compaction. Compacting it removes nothing.
    var revision: Int64

    /// Part of each transaction that writes. The read is nested, because the members that do not have to respond drop the reads
    /// of the top level, and would then write while the other one fails.
    var read: Etcdserverpb_RequestOp {
        let range = Etcdserverpb_RequestOp.with {
            $0.requestRange.key = Data([0])
            $0.requestRange.revision = revision
            $0.requestRange.countOnly = true
        }
        return .with { $0.requestTxn.success = [range] }
    }

    static func oldest(in etcd: ClusterChannel) async throws(CallError) -> Self {
        let first = Self(revision: -1)
        do throws(CallError) {
            let _: Etcdserverpb_TxnResponse = try await etcd.call(
                .txn, Etcdserverpb_TxnRequest.with { $0.success = [first.read] })
            return first
        } catch {
            guard error.reason == .compacted else { throw error }
        }
        let source = EtcdSource(etcd)
        // 0 would mean the current revision.
        return Self(revision: try await source.compaction(after: 0, upTo: source.place().revision) ?? 1)
    }

    /// - Returns: the revision up to which etcd is compacted now.
    func release(in etcd: ClusterChannel) async throws(CallError) -> Int64 {
        do throws(CallError) {
            let _: Etcdserverpb_CompactionResponse = try await etcd.call(
                .compact, Etcdserverpb_CompactionRequest.with { $0.revision = revision + 1 })
        } catch {
            // The link has written nothing since the last compaction.
            if error.reason == .futureRevision { return revision }
            guard error.reason == .compacted else { throw error }
        }
        return revision + 1
    }
}
