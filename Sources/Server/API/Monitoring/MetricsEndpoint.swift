// Writes `/metrics`: the server's own metrics, mostly under etcd's names, and those of plugins.

import Metrics
import Node
import Peering
import RPC
import Sorting
import StateMachine

/// Statistics of one event loop for `/metrics`.
struct LoopStatistics: Sendable {
    var rpc: ServerStatistics
    var watchStreams = 0
    var watchers = 0
    var slowWatchers = 0
    var eventsSent: UInt64 = 0
    var slowRequests: UInt64 = 0
    var pendingEvents = 0
    var clientVersions = ClientVersions()
}

/// Builds the text from statistics that were collected on their own threads.
enum MetricsEndpoint {
    static func text(
        node: Node, options: APIOptions, loops: [LoopStatistics], sharedCounters: SharedCounters,
        peers: [PeerCounters], extra: String
    ) -> [UInt8] {
        var out = Exposition()
        var rpc = loops.first?.rpc
        for other in loops.dropFirst() { rpc?.add(other.rpc) }
        if let rpc { grpc(rpc, &out) }
        server(node, options, &out)
        disk(node, &out)
        store(node, options, loops, &out)
        leases(node.status, &out)
        if let rpc {
            CallMetrics.write(rpc.durations, loops, node: node, options: options, to: &out)
        }
        sharedCounters.write(to: &out)
        options.otherMetrics(&out)
        PeerMetrics.write(peers, node: node, to: &out)
        ProcessMetrics.write(to: &out)
        out.append(extra)
        return [UInt8](out.text.utf8)
    }

    private static func load(_ value: UInt64) -> Double { Double(value) }

    private static func grpc(_ rpc: ServerStatistics, _ out: inout Exposition) {
        func value(_ values: [UInt64], _ index: Int) -> Double {
            index < values.count ? Double(values[index]) : 0
        }
        out.family(
            "grpc_server_started_total", .counter, "Total number of RPCs started on the server.")
        for method in Method.allCases {
            out.sample(
                "grpc_server_started_total", labels: method.labels,
                value(rpc.started, method.rawValue))
        }
        out.family(
            "grpc_server_handled_total", .counter,
            "Total number of RPCs completed on the server, regardless of success or failure.")
        for method in Method.allCases {
            for code in RPCCode.allCases {
                out.sample(
                    "grpc_server_handled_total",
                    labels: [("grpc_code", code.name)] + method.labels,
                    value(rpc.handled, method.rawValue * 17 + Int(code.rawValue)))
            }
        }
        out.family(
            "grpc_server_msg_received_total", .counter,
            "Total number of RPC stream messages received on the server.")
        for method in Method.allCases {
            out.sample(
                "grpc_server_msg_received_total", labels: method.labels,
                value(rpc.messagesReceived, method.rawValue))
        }
        out.family(
            "grpc_server_msg_sent_total", .counter,
            "Total number of gRPC stream messages sent by the server.")
        for method in Method.allCases {
            out.sample(
                "grpc_server_msg_sent_total", labels: method.labels,
                value(rpc.messagesSent, method.rawValue))
        }
        out.single(
            "etcd_network_client_grpc_received_bytes_total", .counter,
            "The total number of bytes received from grpc clients.", Double(rpc.messageBytesIn))
        out.single(
            "etcd_network_client_grpc_sent_bytes_total", .counter,
            "The total number of bytes sent to grpc clients.", Double(rpc.messageBytesOut))
        out.single(
            "moonraft_client_connections", .gauge, "Open client connections.",
            Double(rpc.connectionsOpen))
        out.family(
            "moonraft_client_connections_refused_total", .counter,
            "Client connections refused, or closed for exceeding a limit.")
        for reason in ConnectionRefusal.allCases {
            out.sample(
                "moonraft_client_connections_refused_total", labels: [("reason", reason.name)],
                load(rpc.refusals[reason.rawValue]))
        }
    }

    @_optimize(none)
    private static func server(_ node: Node, _ options: APIOptions, _ out: inout Exposition) {
        let status = node.status
        let leader = status.leader.load(ordering: .relaxed)
        out.single(
            "etcd_server_has_leader", .gauge,
            "Whether or not a leader exists. 1 is existence, 0 is not.", leader == 0 ? 0 : 1)
        out.single(
            "etcd_server_is_leader", .gauge,
            "Whether or not this member is a leader. 1 if is, 0 otherwise.",
            leader == node.memberID ? 1 : 0)
        out.single(
            "etcd_server_is_learner", .gauge,
            "Whether or not this member is a learner. 1 if is, 0 otherwise.",
            status.isLearner.load(ordering: .relaxed) ? 1 : 0)
        out.family("moonraft_alarms", .gauge, "Whether an alarm of this type is active on any member.")
        for (type, stands) in [
            (AlarmType.noSpace, status.hasNoSpaceAlarm), (.corrupt, status.hasCorruptAlarm),
        ] {
            out.sample("moonraft_alarms", labels: [("type", type.wireName)], stands ? 1 : 0)
        }
        out.single(
            "etcd_server_leader_changes_seen_total", .counter,
            "The number of leader changes seen.",
            load(status.leaderChanges.load(ordering: .relaxed)))
        // As in etcd, these are gauges despite their names. Dashboards depend on the type.
        out.single(
            "etcd_server_proposals_committed_total", .gauge,
            "The total number of consensus proposals committed.",
            load(status.commitIndex.load(ordering: .relaxed)))
        out.single(
            "etcd_server_proposals_applied_total", .gauge,
            "The total number of consensus proposals applied.",
            load(status.appliedIndex.load(ordering: .relaxed)))
        out.single(
            "etcd_server_proposals_pending", .gauge,
            "The current number of pending proposals to commit.",
            load(status.pendingProposals.load(ordering: .relaxed)))
        out.single(
            "etcd_server_proposals_failed_total", .counter,
            "The total number of failed proposals seen.",
            load(status.failedProposals.load(ordering: .relaxed)))
        out.single(
            "etcd_server_heartbeat_send_failures_total", .counter,
            "The total number of leader heartbeat send failures (likely overloaded from slow disk).",
            load(status.lateHeartbeats.load(ordering: .relaxed)))
        out.single(
            "etcd_server_slow_read_indexes_total", .counter,
            "The total number of pending read indexes not in sync with leader's or timed out "
                + "read index requests.", load(status.slowReadRounds.load(ordering: .relaxed)))
        out.single(
            "etcd_server_read_indexes_failed_total", .counter,
            "The total number of failed read indexes seen.",
            load(status.failedReadRounds.load(ordering: .relaxed)))
        out.single(
            "etcd_server_slow_apply_total", .counter,
            "The total number of slow apply requests (likely overloaded from slow disk).",
            load(status.slowApplies.load(ordering: .relaxed)))
        out.single(
            "etcd_server_snapshot_apply_in_progress_total", .gauge,
            "1 if the server is applying the incoming snapshot. 0 if none.",
            status.isInstalling.load(ordering: .relaxed) ? 1 : 0)
        // Without a quota, report the maximum size of the database, because alerts compare its size with this number.
        // With 0 it would seem infinitely full. With etcd's −1, alerts would expect it to be full within four hours.
        out.single(
            "etcd_server_quota_backend_bytes", .gauge, "Current backend storage quota size in bytes.",
            options.quotaBytes.map(Double.init) ?? Double(node.options.backend.mapBytes))
        labelled(
            &out, "etcd_server_version", "Which version is running. 1 for 'server_version' label.",
            ("server_version", ProductVersion.server))
        labelled(
            &out, "etcd_cluster_version",
            "Which version is running. 1 for 'cluster_version' label with current cluster version",
            ("cluster_version", ProductVersion.cluster.split(separator: ".").prefix(2).joined(separator: ".")))
        labelled(
            &out, "moonraft_version", "The running version of Moonraft.",
            ("version", ProductVersion.moonraft))
        labelled(
            &out, "etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label.",
            ("server_id", String(node.memberID, radix: 16)))
        out.family("etcd_debugging_server_alarms", .gauge, "Alarms for every member in cluster.")
        let standing = status.standingAlarms.withLock { $0 }
        let own = AlarmType.allCases.map { Alarm(member: node.memberID, type: $0) }
        // Include this member's alarms even while they are inactive, because an alert needs a value to compare.
        for alarm in Set(standing).union(own).ordered() {
            out.sample(
                "etcd_debugging_server_alarms",
                labels: [
                    ("alarm_type", alarm.type.wireName), ("server_id", String(alarm.member, radix: 16)),
                ],
                standing.contains(alarm) ? 1 : 0)
        }
        out.single(
            "moonraft_log_lines_dropped_total", .counter,
            "Log lines dropped because an output failed, such as a full disk or a closed pipe.",
            Double(options.droppedLogLines()))
    }

    private static func labelled(
        _ out: inout Exposition, _ name: String, _ help: String, _ label: (String, String)
    ) {
        out.family(name, .gauge, help)
        out.sample(name, labels: [label], 1)
    }

    private static func disk(_ node: Node, _ out: inout Exposition) {
        out.histogram(
            "etcd_disk_wal_write_duration_seconds",
            "The latency distributions of write called by WAL.", node.log.writeDurations)
        out.histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "The latency distributions of fsync called by WAL.", node.log.syncDurations)
        out.single(
            "etcd_disk_wal_write_bytes_total", .gauge, "Total number of bytes written in WAL.",
            load(node.status.walBytesWritten.load(ordering: .relaxed)))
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
            load(node.status.defragmentedBytes.load(ordering: .relaxed)))
    }

    private static func store(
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
        for (name, help, value) in rows { out.single(name, .counter, help, load(value)) }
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
            load(node.status.bytesPut.load(ordering: .relaxed)))
        out.single(
            "etcd_debugging_mvcc_db_compaction_keys_total", .counter,
            "Total number of db keys compacted.",
            load(node.status.compactedRecords.load(ordering: .relaxed)))
        out.single(
            "moonraft_slow_requests_total", .counter,
            "Unary requests that were slow enough to be logged.",
            Double(loops.reduce(UInt64(0)) { $0 &+ $1.slowRequests }))
        out.single(
            "etcd_mvcc_db_total_size_in_bytes", .gauge,
            "Total size of the underlying database physically allocated in bytes.",
            load(node.status.backendBytes.load(ordering: .relaxed)))
        out.single(
            "etcd_mvcc_db_total_size_in_use_in_bytes", .gauge,
            "Total size of the underlying database logically in use in bytes.",
            load(node.status.backendBytesInUse.load(ordering: .relaxed)))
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

    private static func leases(_ status: NodeStatus, _ out: inout Exposition) {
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
        for (name, help, value) in rows { out.single(name, .counter, help, load(value)) }
    }
}
