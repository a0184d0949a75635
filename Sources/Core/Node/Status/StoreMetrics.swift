import MoonraftMetrics
import MoonraftStateMachine

/// The metrics of the disk, the store and the leases, mostly under etcd's names. Any thread.
package struct StoreMetrics {
    private let node: Node
    private var status: NodeStatus { node.status }
    private var durations: MaintenanceDurations { node.status.maintenance }

    package init(_ node: Node) { self.node = node }

    package func write(to out: inout Exposition) {
        disk(&out)
        store(&out)
        leases(&out)
        compactions(&out)
        snapshots(&out)
    }

    private func disk(_ out: inout Exposition) {
        out.write(
            .histogram("etcd_disk_wal_write_duration_seconds", "The latency distributions of write called by WAL."),
            node.log.writeDurations)
        out.write(.logSyncDuration, node.log.syncDurations)
        out.write(
            .gauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL."),
            status.walBytesWritten.load(ordering: .relaxed))
        out.write(.commitDuration, node.log.commitDurations)
        out.write(
            .histogram(
                "etcd_disk_backend_defrag_duration_seconds", "The latency distribution of backend defragmentation."),
            status.backend.defragmentations)
        out.write(
            .gauge(
                "etcd_disk_defrag_inflight",
                "Whether or not defrag is active on the member. 1 means active, 0 means not."),
            status.backend.isDefragmenting.load(ordering: .relaxed))
        out.write(.defragmentedBytes, status.backend.defragmentedBytes.load(ordering: .relaxed))
        out.write(.diskRoomBytes, node.volume.roomBytes.load(ordering: .relaxed))
    }

    private func store(_ out: inout Exposition) {
        let store = node.store
        let index = store.statistics
        out.write(
            .counter("etcd_mvcc_put_total", "Total number of puts seen by this member."),
            status.statistics.operations.puts)
        out.write(
            .counter("etcd_mvcc_delete_total", "Total number of deletes seen by this member."),
            status.statistics.operations.deletes)
        out.write(
            .counter("etcd_mvcc_txn_total", "Total number of txns seen by this member."),
            status.statistics.operations.transactions)
        out.write(.keys, index.keys)
        out.write(
            .gauge(
                "etcd_debugging_mvcc_total_put_size_in_bytes", "The total size of put kv pairs seen by this member."),
            status.statistics.operations.putBytes)
        out.write(
            .counter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted."),
            status.backend.compactedRecords.load(ordering: .relaxed))
        out.write(.databaseFileBytes, status.backend.fileBytes.load(ordering: .relaxed))
        out.write(.currentRevision, store.currentRevision)
        out.write(.compactRevision, store.compactRevision)
        out.write(.gauge("moonraft_index_memory_bytes", "Memory of the key index."), index.indexMemoryBytes)
        out.write(.indexSizeInUseBytes, store.indexQuotaUse)
        out.write(.indexQuotaBytes, store.configuration.indexQuotaBytes)
        out.write(.databaseBytesInUse, status.backendBytesInUse.load(ordering: .relaxed))
    }

    private func leases(_ out: inout Exposition) {
        out.write(
            .counter("etcd_debugging_lease_granted_total", "The total number of granted leases."),
            status.statistics.replica.leasesGranted)
        out.write(
            .counter("etcd_debugging_lease_revoked_total", "The total number of revoked leases."),
            status.statistics.replica.leasesRevoked)
        out.write(
            .counter("etcd_debugging_lease_renewed_total", "The number of renewed leases seen by the leader."),
            status.statistics.replica.leasesRenewed)
        out.write(.serverLeaseExpired, status.statistics.replica.leasesExpired)
        out.write(
            .histogram("etcd_debugging_lease_ttl_total", "The TTLs of granted leases, in seconds."),
            status.statistics.leaseTTLs)
        out.write(.leases, status.statistics.leases.load(ordering: .relaxed))
    }

    private func compactions(_ out: inout Exposition) {
        out.write(
            .gauge("etcd_debugging_mvcc_db_compaction_last", "Unix time of the last compaction; 0 after a start."),
            durations.lastCompactionSeconds.load(ordering: .relaxed))
        out.write(
            .histogram(
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "The duration of whole compactions."),
            durations.compaction)
        out.write(
            .histogram(
                "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                "The duration of the database commits of compactions."), durations.compactionCommit)
        out.write(
            .histogram(
                "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                "The duration of the steps in which compactions work on the index."), durations.indexCompactionStep)
    }

    private func snapshots(_ out: inout Exposition) {
        out.write(
            .histogram(
                "etcd_debugging_snap_save_total_duration_seconds",
                "The time to record a snapshot in the log and to delete older segments."), durations.snapshotSave)
        out.write(
            .histogram(
                "etcd_debugging_snap_save_marshalling_duration_seconds", "The time to record a snapshot in the log."),
            durations.snapshotRecord)
        out.write(
            .histogram(
                "etcd_snap_fsync_duration_seconds", "The time to delete the segments before a snapshot, with its sync."),
            durations.snapshotSync)
        out.write(.receivedSnapshotDuration, durations.receivedSnapshot)
        out.write(
            .histogram("etcd_snap_db_fsync_duration_seconds", "The time to sync a snapshot of the leader."),
            durations.receivedSnapshotSync)
    }
}

extension Metric {
    package static let logSyncDuration = histogram(
        "etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.")
    package static let commitDuration = histogram(
        "etcd_disk_backend_commit_duration_seconds", "The latency distributions of commit called by backend.")
    package static let diskRoomBytes = gauge(
        "moonraft_disk_room_bytes", "Disk space for writes that add data, up to 4 GiB; 0 if the disk is full.")
    package static let keys = gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.")
    package static let databaseFileBytes = gauge(
        "etcd_mvcc_db_total_size_in_bytes", "Total size of the underlying database physically allocated in bytes.")
    package static let currentRevision = gauge("etcd_debugging_mvcc_current_revision", "The current revision of store.")
    package static let compactRevision = gauge(
        "etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.")
    package static let indexSizeInUseBytes = gauge(
        "moonraft_index_size_in_use_bytes", "Bytes of the key index that count towards its quota.")
    package static let indexQuotaBytes = gauge(
        "moonraft_index_quota_bytes", "Size of the key index at which the NOSPACE alarm is raised.")
    package static let serverLeaseExpired = counter(
        "etcd_debugging_server_lease_expired_total", "The total number of expired leases.")
    package static let leases = gauge("moonraft_leases", "Leases that exist.")
    package static let receivedSnapshotDuration = histogram(
        "etcd_snap_db_save_total_duration_seconds", "The time to receive and save a snapshot of the leader.")
}
