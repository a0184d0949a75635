import MoonraftBase
import MoonraftMetrics
import MoonraftReplica
import MoonraftStateMachine
import Synchronization

/// The metrics of the member's role and of its log, mostly under etcd's names. Any thread.
package struct ReplicaMetrics {
    private let node: Node
    private var status: NodeStatus { node.status }

    package init(_ node: Node) { self.node = node }

    package func write(to out: inout Exposition) {
        server(&out)
        proposals(&out)
        peers(&out)
        lag(&out)
        features(&out)
    }

    private func server(_ out: inout Exposition) {
        let leader = status.leader.load(ordering: .relaxed)
        out.write(.hasLeader, leader == 0 ? 0 : 1)
        out.write(
            .gauge("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise."),
            leader == node.memberID.rawValue)
        out.write(
            .gauge("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise."),
            status.isLearner.load(ordering: .relaxed))
        out.write(
            .gauge(
                "moonraft_feature_level_pending",
                "Whether the cluster is below the feature level of this release, so that members can still go back."),
            status.featureLevel < .newest)
        out.write(.databaseDamaged, status.isDamaged.load(ordering: .relaxed))
        out.write(
            .counter("moonraft_database_damage_found_total", "How often this member has found damage in its database."),
            status.statistics.replica.damageFindings)
        out.write(.databaseRepairs, status.statistics.replica.repairs)
        out.write(
            .counter("moonraft_database_scrubs_total", "Complete verifications of the database in the background."),
            status.scrub.completedPasses.load(ordering: .relaxed))
        out.write(
            .counter(
                "moonraft_database_scrubbed_bytes_total", "Bytes of records that were verified in the background."),
            status.scrub.verifiedBytes.load(ordering: .relaxed))
        out.write(
            .counter(
                "moonraft_background_pause_seconds_total",
                "Time for which backups, defragmentations, scrubs, hashes and long reads have paused, because writes were slow."
            ), status.background.pausedTime.inSeconds)
        out.write(
            .counter("moonraft_hash_comparisons_total", "Hashes of members that this member has compared as leader."),
            status.statistics.replica.hashComparisons)
        let active = status.replicated.activeAlarms.withLock { $0 }
        let types = [AlarmType.noSpace, .corrupt]
        out.write(.alarms, types) { type in
            ([("type", type.wireName)], active.contains { $0.type == type } ? 1 : 0)
        }
        // Include this member's alarms even while they are inactive, because an alert needs a value to compare.
        let alarms = Set(active).union(types.map { Alarm(member: node.memberID, type: $0) }).sorted()
        out.write(.gauge("etcd_debugging_server_alarms", "Alarms for every member in cluster."), alarms) {
            ([("alarm_type", $0.type.wireName), ("server_id", $0.member.description)], active.contains($0) ? 1 : 0)
        }
        out.write(.stalled, status.isStalled)
        out.write(.serving, Serving.allCases) {
            ([("state", $0.name)], $0 == status.serving ? 1 : 0)
        }
    }

    private func proposals(_ out: inout Exposition) {
        out.write(
            .counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen."),
            status.statistics.replica.leaderChanges)
        // As in etcd, these are gauges despite their names. Dashboards depend on the type.
        out.write(
            .gauge("etcd_server_proposals_committed_total", "The total number of consensus proposals committed."),
            status.commitIndex.load(ordering: .relaxed))
        out.write(
            .gauge("etcd_server_proposals_applied_total", "The total number of consensus proposals applied."),
            status.appliedIndex.load(ordering: .relaxed))
        out.write(.proposalsPending, status.statistics.pendingProposals.load(ordering: .relaxed))
        out.write(
            .counter("etcd_server_proposals_failed_total", "The total number of failed proposals seen."),
            status.statistics.replica.failedProposals)
        out.write(.lateHeartbeats, status.statistics.replica.lateHeartbeats)
        out.write(
            .counter(
                "etcd_server_slow_read_indexes_total",
                "The total number of pending read indexes not in sync with leader's or timed out "
                    + "read index requests."), status.statistics.replica.slowReads)
        out.write(
            .counter("etcd_server_read_indexes_failed_total", "The total number of failed read indexes seen."),
            status.statistics.replica.failedReads)
        out.write(
            .counter(
                "etcd_server_slow_apply_total",
                "The total number of slow apply requests (likely overloaded from slow disk)."),
            status.statistics.slowApplies.load(ordering: .relaxed))
        out.write(
            .gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "1 if the server is applying the incoming snapshot. 0 if none."),
            status.statistics.isInstalling.load(ordering: .relaxed))
        out.write(.proposalsPendingLimit, node.options.replica.maxPendingProposals)
    }

    private func peers(_ out: inout Exposition) {
        out.write(
            .counter("moonraft_peer_messages_refused_total", "Peer messages that Raft rejected."),
            status.statistics.replica.rejectedMessages)
        out.write(
            .counter(
                "moonraft_peer_messages_dropped_total", "Peer messages dropped because the replica's mailbox was full."),
            status.mailbox.droppedMessages.load(ordering: .relaxed))
        out.write(
            .counter(
                "moonraft_snapshots_installed_total", "Snapshots from other members that replaced this member's state."),
            status.statistics.replica.snapshotsInstalled)
        out.write(
            .counter(
                "moonraft_leader_resignations_total",
                "Times that this leader resigned because its log was not durable within an election timeout."),
            status.statistics.replica.stallResignations)
    }

    /// Only the leader knows these values, so other members do not write them.
    private func lag(_ out: inout Exposition) {
        let members = status.statistics.followerLag.withLock { $0 }
        if members.isEmpty { return }
        let now = Instant.now
        out.write(.followerLagEntries, members) {
            ([("To", $0.member.description)], Double($0.entries))
        }
        out.write(.followerLagSeconds, members) {
            ([("To", $0.member.description)], $0.since.map { max(now - $0, .zero).inSeconds } ?? 0)
        }
    }

    private func features(_ out: inout Exposition) {
        out.write(.authRevision, node.auth.revision)
        let gates = [
            "CompactHashCheck": 1, "LeaseCheckpoint": 1, "LeaseCheckpointPersist": 1, "SetMemberLocalAddr": 0,
            "StopGRPCServiceOnDefrag": 0,
        ]
        out.write(
            .gauge("etcd_server_feature_enabled", "Whether the member behaves as etcd does with this feature gate."),
            gates.sorted(by: <)
        ) {
            ([("name", $0.key), ("stage", "ALPHA")], Double($0.value))
        }
        out.write(
            .gauge("etcd_server_version", "Which version is running. 1 for 'server_version' label."),
            labels: [("server_version", ProductVersion.server)], 1)
        out.write(
            .gauge(
                "etcd_cluster_version",
                "Which version is running. 1 for 'cluster_version' label with current cluster version"),
            labels: [
                ("cluster_version", ProductVersion.cluster.split(separator: ".").prefix(2).joined(separator: "."))
            ], 1)
        out.write(.productVersion, labels: [("version", ProductVersion.moonraft)], 1)
        out.write(
            .gauge("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label."),
            labels: [("server_id", node.memberID.description)], 1)
    }
}

extension Metric {
    package static let hasLeader = gauge(
        "etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.")
    package static let databaseDamaged = gauge(
        "moonraft_database_damaged", "Whether the database is damaged and has not been repaired yet.")
    package static let databaseRepairs = counter(
        "moonraft_database_repairs_total", "Damaged databases that a good copy has replaced.")
    package static let alarms = gauge("moonraft_alarms", "Whether an alarm of this type is active on any member.")
    package static let stalled = gauge(
        "moonraft_stalled", "Whether this member has stopped applying or saving, even if it keeps its clients.")
    package static let serving = gauge(
        "moonraft_serving", "1 for the state of this member: it serves clients, or why it does not.")
    package static let proposalsPending = gauge(
        "etcd_server_proposals_pending", "The current number of pending proposals to commit.")
    package static let lateHeartbeats = counter(
        "etcd_server_heartbeat_send_failures_total",
        "The total number of leader heartbeat send failures (likely overloaded from slow disk).")
    package static let proposalsPendingLimit = gauge(
        "moonraft_proposals_pending_limit", "The most requests that may wait for the log.")
    package static let followerLagEntries = gauge(
        "moonraft_follower_lag_entries", "Log entries of this leader that the member has not confirmed.")
    package static let followerLagSeconds = gauge(
        "moonraft_follower_lag_seconds",
        "Age of the oldest log entry that the member has not confirmed; 0 if there is none.")
    package static let authRevision = gauge("etcd_debugging_auth_revision", "The current revision of users and roles.")
    package static let productVersion = gauge("moonraft_version", "The running version of Moonraft.")
}

/// How long compactions and snapshots take, in etcd's buckets. Each histogram has one writer at a time.
package final class MaintenanceDurations: Sendable {
    // Written by the turn.
    /// From the request until the last deletion is on disk.
    package let compaction = DurationHistogram(HistogramBuckets(start: 0.1, factor: 2, count: 14), unitsPerSecond: 1000)
    /// Ticks in which a compaction has worked on the index.
    package let indexCompactionStep = DurationHistogram(
        HistogramBuckets(start: 0.0005, factor: 2, count: 14), unitsPerSecond: 1000)
    /// Unix time of the end of the last compaction; 0 before the first.
    package let lastCompactionSeconds = Atomic<Int>(0)

    /// Commits with deletions. Written by the backend thread.
    package let compactionCommit = DurationHistogram(
        HistogramBuckets(start: 0.001, factor: 2, count: 13), unitsPerSecond: 1000)

    // Written by the log thread. The database is the snapshot, so the log only records its index.
    /// The whole job: the record, and the deletion of older segments.
    package let snapshotSave = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))
    package let snapshotRecord = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))
    /// The deletion of segments, with the sync of their directory.
    package let snapshotSync = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))

    // Written by the peer loop.
    package let receivedSnapshot = DurationHistogram(HistogramBuckets(start: 0.1, factor: 2, count: 10))
    package let receivedSnapshotSync = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))
}

/// How long log entries took to apply, by kind and by success (`etcd_server_apply_duration_seconds`). Only the
/// thread that runs the replica's turn writes here.
package final class ApplyDurations: Sendable {
    private static let maxKind = Command.Kind.allCases.map { Int($0.rawValue) }.max() ?? 0
    private let histograms = (0...(maxKind * 2 + 1)).map { _ in
        // The same buckets as etcd (server/etcdserver/metrics.go).
        DurationHistogram(HistogramBuckets(start: 0.0001, factor: 2, count: 20))
    }

    /// Counts a batch. The clock is read once per batch, so each entry counts with an equal share of the time.
    func observe(_ applied: [AppliedEntry], took: Duration) {
        let share = Duration.nanoseconds(took.wholeNanoseconds / Int64(max(1, applied.count)))
        // By index, because copying an entry would retain its references.
        for position in applied.indices {
            guard let kind = applied[position].kind else { continue }
            self[kind, succeeded: applied[position].result.error == nil].observe(share)
        }
    }

    package subscript(kind: Command.Kind, succeeded succeeded: Bool) -> DurationHistogram {
        histograms[Int(kind.rawValue) * 2 + (succeeded ? 1 : 0)]
    }
}
