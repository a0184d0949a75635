// The metrics of the disk, the store and the leases.

import MoonraftMetrics
import MoonraftNode
import MoonraftRPC
import MoonraftStateMachine

extension MetricsEndpoint {
    static func disk(_ node: Node, _ out: inout Exposition) {
        out.histogram(
            "etcd_disk_wal_write_duration_seconds",
            "The latency distributions of write called by WAL.", node.log.writeDurations)
        out.histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "The latency distributions of fsync called by WAL.", node.log.syncDurations)
        out.single(
            "etcd_disk_wal_write_bytes_total", .gauge, "Total number of bytes written in WAL.",
            Double(node.status.walBytesWritten.load(ordering: .relaxed)))
        out.histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "The latency distributions of commit called by backend.", node.log.commitDurations)
        out.histogram(
            "etcd_disk_backend_defrag_duration_seconds",
            "The latency distribution of backend defragmentation.", node.status.defragmentations)
        out.single(
            "etcd_disk_defrag_inflight", .gauge,
            "Whether or not defrag is active on the member. 1 means active, 0 means not.",
            node.status.isDefragmenting.load(ordering: .relaxed) ? 1 : 0)
        out.single(
            "moonraft_defragmented_bytes", .gauge,
            "Bytes of records that the defragmentation has copied, or the last one if none is active.",
            Double(node.status.defragmentedBytes.load(ordering: .relaxed)))
    }

    static func store(
        _ node: Node, _ options: APIOptions, _ loops: [LoopStatistics], _ out: inout Exposition
    ) {
        let store = node.store
        let statistics = store.statistics
        // Successful Range calls, and ranges inside transactions.
        let ok = Method.range.rawValue * 17 + Int(RPCCode.ok.rawValue)
        let ranges = loops.reduce(node.status.rangesInTransactions.load(ordering: .relaxed)) { sum, loop in
            sum &+ (ok < loop.rpc.handled.count ? loop.rpc.handled[ok] : 0)
        }
        let rows: [(String, String, UInt64)] = [
            ("etcd_mvcc_range_total", "Total number of ranges seen by this member.", ranges),
            (
                "etcd_mvcc_put_total", "Total number of puts seen by this member.",
                node.status.puts.load(ordering: .relaxed)
            ),
            (
                "etcd_mvcc_delete_total", "Total number of deletes seen by this member.",
                node.status.deletes.load(ordering: .relaxed)
            ),
            (
                "etcd_mvcc_txn_total", "Total number of txns seen by this member.",
                node.status.transactions.load(ordering: .relaxed)
            ),
        ]
        for (name, help, value) in rows { out.single(name, .counter, help, Double(value)) }
        out.single(
            "etcd_debugging_mvcc_keys_total", .gauge, "Total number of keys.",
            Double(statistics.keys))
        out.single(
            "etcd_debugging_mvcc_watch_stream_total", .gauge, "Total number of watch streams.",
            Double(loops.reduce(0) { $0 + $1.watchStreams }))
        out.single(
            "etcd_debugging_mvcc_watcher_total", .gauge, "Total number of watchers.",
            Double(loops.reduce(0) { $0 + $1.watchers }))
        out.single(
            "etcd_debugging_mvcc_slow_watcher_total", .gauge,
            "Total number of unsynced slow watchers.",
            Double(loops.reduce(0) { $0 + $1.slowWatchers }))
        out.single(
            "etcd_debugging_mvcc_events_total", .counter,
            "Total number of events sent by this member.",
            Double(loops.reduce(UInt64(0)) { $0 &+ $1.eventsSent }))
        out.single(
            "etcd_debugging_mvcc_pending_events_total", .gauge,
            "Total number of pending events to be sent.",
            Double(loops.reduce(0) { $0 + $1.pendingEvents }))
        out.single(
            "etcd_debugging_mvcc_total_put_size_in_bytes", .gauge,
            "The total size of put kv pairs seen by this member.",
            Double(node.status.bytesPut.load(ordering: .relaxed)))
        out.single(
            "etcd_debugging_mvcc_db_compaction_keys_total", .counter,
            "Total number of db keys compacted.",
            Double(node.status.compactedRecords.load(ordering: .relaxed)))
        out.single(
            "moonraft_slow_requests_total", .counter,
            "Unary requests that were slow enough to be logged.",
            Double(loops.reduce(UInt64(0)) { $0 &+ $1.slowRequests }))
        out.single(
            "etcd_mvcc_db_total_size_in_bytes", .gauge,
            "Total size of the underlying database physically allocated in bytes.",
            Double(node.status.backendBytes.load(ordering: .relaxed)))
        out.single(
            "etcd_mvcc_db_total_size_in_use_in_bytes", .gauge,
            "Total size of the underlying database logically in use in bytes.",
            Double(node.status.backendBytesInUse.load(ordering: .relaxed)))
        out.single(
            "etcd_debugging_mvcc_current_revision", .gauge, "The current revision of store.",
            Double(store.currentRevision))
        out.single(
            "etcd_debugging_mvcc_compact_revision", .gauge,
            "The revision of the last compaction in store.", Double(store.compactRevision))
        out.single(
            "moonraft_index_memory_bytes", .gauge, "Memory of the key index.",
            Double(statistics.indexMemoryBytes))
    }

    static func leases(_ status: NodeStatus, _ out: inout Exposition) {
        let rows: [(String, String, UInt64)] = [
            (
                "etcd_debugging_lease_granted_total", "The total number of granted leases.",
                status.leasesGranted.load(ordering: .relaxed)
            ),
            (
                "etcd_debugging_lease_revoked_total", "The total number of revoked leases.",
                status.leasesRevoked.load(ordering: .relaxed)
            ),
            (
                "etcd_debugging_lease_renewed_total",
                "The number of renewed leases seen by the leader.",
                status.leasesRenewed.load(ordering: .relaxed)
            ),
            (
                "etcd_debugging_server_lease_expired_total",
                "The total number of expired leases.",
                status.leasesExpired.load(ordering: .relaxed)
            ),
        ]
        for (name, help, value) in rows { out.single(name, .counter, help, Double(value)) }
    }
}
