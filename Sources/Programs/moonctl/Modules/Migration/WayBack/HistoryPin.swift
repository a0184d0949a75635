import FoundationEssentials
import Moonraft
import MoonraftWire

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
