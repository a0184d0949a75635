// Each series of /metrics shows its own counter. So every counter has another value here.

import Foundation
import MoonraftAPIOptions
import MoonraftBase
import MoonraftMetrics
import MoonraftStateMachine
import MoonraftThreads
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftNode
@testable import MoonraftPeering
@testable import MoonraftRPC
@testable import MoonraftReplica

@Suite struct MetricsPageTests {
    private func scrape(
        _ still: StillNode, _ options: APIOptions = APIOptions(), loops: [LoopStatistics] = [],
        sharedCounters: SharedCounters? = nil, peers: [PeerCounters] = []
    ) -> [String: Double] {
        var out = Exposition()
        let collector = MetricsCollector(
            node: still.node, options: options, policy: nil,
            sharedCounters: sharedCounters ?? SharedCounters(still.agreement), peers: { peers })
        collector.writeOwn(loops, to: &out)
        return samples(of: out.bytes)
    }

    @Test func theCountersOfTheNodeHaveTheNamesOfEtcd() throws {
        try withStillNode { still in
            let status = still.node.status
            var expected: [String: Double?] = [:]
            func next(_ name: String) -> UInt64 {
                let value = 100 + expected.count
                expected[name] = Double(value)
                return UInt64(value)
            }
            status.statistics.counters.withLock {
                $0.replica.leaderChanges = next("etcd_server_leader_changes_seen_total")
            }
            status.commitIndex.store(next("etcd_server_proposals_committed_total"), ordering: .relaxed)
            status.appliedIndex.store(next("etcd_server_proposals_applied_total"), ordering: .relaxed)
            status.statistics.pendingProposals.store(next("etcd_server_proposals_pending"), ordering: .relaxed)
            status.statistics.counters.withLock {
                $0.replica.failedProposals = next("etcd_server_proposals_failed_total")
            }
            status.statistics.counters.withLock {
                $0.replica.lateHeartbeats = next("etcd_server_heartbeat_send_failures_total")
            }
            status.statistics.counters.withLock { $0.replica.slowReads = next("etcd_server_slow_read_indexes_total") }
            status.statistics.counters.withLock {
                $0.replica.failedReads = next("etcd_server_read_indexes_failed_total")
            }
            status.statistics.slowApplies.store(next("etcd_server_slow_apply_total"), ordering: .relaxed)
            status.walBytesWritten.store(next("etcd_disk_wal_write_bytes_total"), ordering: .relaxed)
            status.backend.defragmentedBytes.store(next("moonraft_defragmented_bytes"), ordering: .relaxed)
            status.statistics.counters.withLock { $0.operations.ranges = next("etcd_mvcc_range_total") }
            status.statistics.counters.withLock { $0.operations.puts = next("etcd_mvcc_put_total") }
            status.statistics.counters.withLock { $0.operations.deletes = next("etcd_mvcc_delete_total") }
            status.statistics.counters.withLock { $0.operations.transactions = next("etcd_mvcc_txn_total") }
            status.statistics.counters.withLock {
                $0.operations.putBytes = next("etcd_debugging_mvcc_total_put_size_in_bytes")
            }
            status.backend.compactedRecords.store(
                next("etcd_debugging_mvcc_db_compaction_keys_total"), ordering: .relaxed)
            status.backend.fileBytes.store(next("etcd_mvcc_db_total_size_in_bytes"), ordering: .relaxed)
            status.backendBytesInUse.store(next("etcd_mvcc_db_total_size_in_use_in_bytes"), ordering: .relaxed)
            status.statistics.counters.withLock {
                $0.replica.leasesGranted = next("etcd_debugging_lease_granted_total")
            }
            status.statistics.counters.withLock {
                $0.replica.leasesRevoked = next("etcd_debugging_lease_revoked_total")
            }
            status.statistics.counters.withLock {
                $0.replica.leasesRenewed = next("etcd_debugging_lease_renewed_total")
            }
            status.statistics.counters.withLock {
                $0.replica.leasesExpired = next("etcd_debugging_server_lease_expired_total")
            }
            status.statistics.counters.withLock {
                $0.replica.rejectedMessages = next("moonraft_peer_messages_refused_total")
            }
            status.mailbox.droppedMessages.store(next("moonraft_peer_messages_dropped_total"), ordering: .relaxed)
            status.statistics.counters.withLock {
                $0.replica.snapshotsInstalled = next("moonraft_snapshots_installed_total")
            }
            status.statistics.counters.withLock {
                $0.replica.stallResignations = next("moonraft_leader_resignations_total")
            }
            let options = APIOptions()
            options.quotaBytes = Int64(next("etcd_server_quota_backend_bytes"))
            expect(scrape(still, options), toHave: expected)
            expect(scrape(still), toHave: ["etcd_server_quota_backend_bytes": Double(1 << 30)])
        }
    }

    @Test func eachStateOfTheMemberHasAGaugeOfItsOwn() throws {
        try withStillNode { still in
            let status = still.node.status
            let id = still.node.memberID
            let own = id.description
            let gauges = [
                "etcd_server_has_leader", "etcd_server_is_leader", "etcd_server_is_learner",
                "etcd_server_snapshot_apply_in_progress_total", "etcd_disk_defrag_inflight",
                #"moonraft_alarms{type="NOSPACE"}"#, #"moonraft_alarms{type="CORRUPT"}"#,
                "etcd_debugging_server_alarms{alarm_type=\"NOSPACE\",server_id=\"\(own)\"}",
                "etcd_debugging_server_alarms{alarm_type=\"CORRUPT\",server_id=\"\(own)\"}",
                #"etcd_debugging_server_alarms{alarm_type="CORRUPT",server_id="ab"}"#,
            ]
            func shown() -> String {
                let samples = scrape(still)
                return gauges.map { name in samples[name].map { "\(Int($0))" } ?? "-" }.joined()
            }
            #expect(shown() == "000000000-")
            status.leader.store(0xab, ordering: .relaxed)
            status.statistics.isInstalling.store(true, ordering: .relaxed)
            status.replicated.alarms.store(NodeStatus.corruptBit, ordering: .relaxed)
            status.replicated.activeAlarms.withLock { $0 = [Alarm(member: 0xab, type: .corrupt)] }
            #expect(shown() == "1001001001")
            status.isLearner.store(true, ordering: .relaxed)
            status.statistics.isInstalling.store(false, ordering: .relaxed)
            status.replicated.alarms.store(NodeStatus.noSpaceBit, ordering: .relaxed)
            status.replicated.activeAlarms.withLock { $0 = [Alarm(member: id, type: .noSpace)] }
            #expect(shown() == "101001010-")
            still.lead()
            status.isLearner.store(false, ordering: .relaxed)
            status.backend.isDefragmenting.store(true, ordering: .relaxed)
            #expect(shown() == "110011010-")
            expect(
                scrape(still),
                toHave: [
                    "etcd_server_id{server_id=\"\(own)\"}": 1, #"etcd_cluster_version{cluster_version="3.7"}"#: 1,
                    #"etcd_server_version{server_version="3.7.1"}"#: 1,
                ])
        }
    }

    @Test func theCountersOfAllLoopsAreAdded() throws {
        var loop = LoopStatistics(rpc: ServerStatistics(methodCount: MoonraftAPI.Method.builtIn.count))
        loop.watchStreams = 1
        loop.watchers = 2
        loop.slowWatchers = 3
        loop.pendingEvents = 4
        loop.eventsSent = 5
        loop.slowRequests = 6
        loop.rpc.messageBytesIn = 7
        loop.rpc.messageBytesOut = 8
        loop.rpc.connectionsOpen = 9
        loop.rpc.rejections[ConnectionRefusal.flood.rawValue] = 10
        let watch = MoonraftAPI.Method.watch.id.rawValue
        loop.rpc.started[watch] = 11
        loop.rpc.messagesReceived[watch] = 12
        loop.rpc.messagesSent[watch] = 13
        loop.clientVersions.count(nil, isUnary: false)
        loop.rpc.durations.observe(MoonraftAPI.Method.put.id, isOK: false, nanoseconds: 250_000_000)
        let labels = #"{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}"#
        let put = #"grpc_server_handling_seconds_count{grpc_method="Put",grpc_service="etcdserverpb.KV","#
        try withStillNode { still in
            expect(
                scrape(still, loops: [loop, loop, loop]),
                toHave: [
                    "etcd_debugging_mvcc_watch_stream_total": 3, "etcd_debugging_mvcc_watcher_total": 6,
                    "etcd_debugging_mvcc_slow_watcher_total": 9, "etcd_debugging_mvcc_pending_events_total": 12,
                    "etcd_debugging_mvcc_events_total": 15, "moonraft_slow_requests_total": 18,
                    "etcd_network_client_grpc_received_bytes_total": 21,
                    "etcd_network_client_grpc_sent_bytes_total": 24, "moonraft_client_connections": 27,
                    #"moonraft_client_connections_refused_total{reason="flood"}"#: 30,
                    "grpc_server_started_total\(labels)": 33, "grpc_server_msg_received_total\(labels)": 36,
                    "grpc_server_msg_sent_total\(labels)": 39,
                    #"etcd_server_client_requests_total{client_api_version="unknown",type="stream"}"#: 3,
                    #"etcd_server_client_requests_total{client_api_version="unknown",type="unary"}"#: 0,
                    #"etcd_server_request_duration_seconds_sum{success="false",type="Put"}"#: 0.75,
                    #"etcd_server_request_duration_seconds_sum{success="true",type="Put"}"#: nil,
                    "\(put)grpc_type=\"unary\"}": nil,
                ])
            var options = APIOptions()
            options.servesCallDurations = true
            expect(scrape(still, options, loops: [loop]), toHave: ["\(put)grpc_type=\"unary\"}": 1])
        }
    }

    @Test func eachCounterOfAPeerHasItsSeries() throws {
        try withStillNode { still in
            let ends = "{Local=\"\(still.node.memberID)\",Remote=\"ab\"}"
            let to = #"{To="ab"}"#
            let from = #"{From="ab"}"#
            let series: [(PeerCounters.Cell, String)] = [
                (.isActive, "active_peers\(ends)"), (.disconnects, "disconnected_peers_total\(ends)"),
                (.sentBytes, "peer_sent_bytes_total\(to)"), (.receivedBytes, "peer_received_bytes_total\(from)"),
                (.receivedFailures, "peer_received_failures_total\(from)"),
                (.snapshotsSending, "snapshot_send_inflights_total\(to)"),
                (.snapshotsSent, "snapshot_send_success\(to)"), (.snapshotSendFailures, "snapshot_send_failures\(to)"),
                (.snapshotsReceiving, "snapshot_receive_inflights_total\(from)"),
                (.snapshotsReceived, "snapshot_receive_success\(from)"),
                (.snapshotReceiveFailures, "snapshot_receive_failures\(from)"),
            ]
            let peer = PeerCounters(id: 0xab)
            peer.addDropped(50)
            peer.roundTrip.observe(.seconds(1))
            peer.snapshotSend.observe(.seconds(2))
            peer.snapshotReceive.observe(.seconds(3))
            var expected: [String: Double?] = [
                "etcd_network_known_peers\(ends)": 1, "etcd_network_peer_sent_failures_total\(to)": 50,
                "etcd_network_peer_round_trip_time_seconds_sum\(to)": 1,
                "etcd_network_snapshot_send_total_duration_seconds_sum\(to)": 2,
                "etcd_network_snapshot_receive_total_duration_seconds_sum\(from)": 3,
            ]
            for (number, (cell, name)) in series.enumerated() {
                peer.set(cell, UInt64(number + 10))
                expected["etcd_network_" + name] = Double(number + 10)
            }
            expect(scrape(still, peers: [peer]), toHave: expected)
        }
    }

    @Test func theLagOfAFollowerIsInEntriesAndSeconds() throws {
        try withStillNode { still in
            let since = Instant.now - .seconds(1)
            still.node.status.statistics.followerLag.withLock {
                $0 = [FollowerLag(member: 1, entries: 7, since: since), FollowerLag(member: 2, entries: 0, since: nil)]
            }
            let samples = scrape(still)
            let most = (Instant.now - since).inSeconds
            expect(
                samples,
                toHave: [#"moonraft_follower_lag_entries{To="1"}"#: 7, #"moonraft_follower_lag_seconds{To="2"}"#: 0])
            let seconds = try #require(samples[#"moonraft_follower_lag_seconds{To="1"}"#])
            #expect(seconds >= 1 && seconds <= most)
        }
    }

    @Test func slowWorkOfOperatorsAndOfTheDiskIsTimed() throws {
        try withStillNode { still in
            let sharedCounters = SharedCounters(still.agreement)
            for failure in [nil, "late", "late", nil, nil, "gone"] { sharedCounters.promoted(failure: failure) }
            sharedCounters.hashed(in: .seconds(1))
            sharedCounters.copied(in: .seconds(2))
            sharedCounters.longReads.store(7, ordering: .relaxed)
            still.node.log.writeDurations.observe(.seconds(3))
            still.node.log.syncDurations.observe(.seconds(4))
            still.node.log.commitDurations.observe(.seconds(5))
            still.node.status.backend.defragmentations.observe(.seconds(6))
            expect(
                scrape(still, sharedCounters: sharedCounters),
                toHave: [
                    "etcd_server_learner_promote_successes": 3,
                    #"etcd_server_learner_promote_failures{Reason="late"}"#: 2,
                    #"etcd_server_learner_promote_failures{Reason="gone"}"#: 1,
                    "etcd_mvcc_hash_rev_duration_seconds_sum": 1, "etcd_disk_backend_snapshot_duration_seconds_sum": 2,
                    "etcd_disk_wal_write_duration_seconds_sum": 3, "etcd_disk_wal_fsync_duration_seconds_sum": 4,
                    "etcd_disk_backend_commit_duration_seconds_sum": 5,
                    "etcd_disk_backend_defrag_duration_seconds_sum": 6, "etcd_mvcc_db_open_read_transactions": 7,
                ])
            #expect((0..<3).map { _ in sharedCounters.beginCopy(limit: 2) } == [true, true, false])
            sharedCounters.endCopy()
            #expect((0..<2).map { _ in sharedCounters.beginCopy(limit: 2) } == [true, false])
        }
    }

    @Test func callsOfClientsShowInTheMetrics() throws {
        try withNode(options: { $0.maxLoopRangeKeys = 1 }) { served throws in
            let version = [("client-api-version", "3.5")]
            for key in ["a", "b", "a", "a"] { #expect(served.write(key, as: version) == .ok) }
            #expect(served.call(.put, Encoded.put("a", lease: 9)).code == .notFound)
            #expect(served.call(.compact, Encoded.compaction(3)) == .ok)
            for end in ["", "z"] { #expect(served.call(.range, Encoded.range("a", to: end)) == .ok) }
            #expect(served.call(.range, Encoded.range("a") { $0.revision = 2 }).code == .outOfRange)
            #expect(served.call(.hashKV) == .ok)
            #expect(served.call(.memberPromote, Encoded.id(0)).code == .notFound)
            #expect(served.call(.memberPromote, Encoded.id(5)).code == .notFound)
            #expect(try served.outcome(.snapshot) == .ok)
            let put = #"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#
            let applied = "etcd_server_apply_duration_seconds_count"
            expect(
                try served.metrics(),
                toHave: [
                    "grpc_server_handled_total{grpc_code=\"OK\",\(put)": 4,
                    "grpc_server_handled_total{grpc_code=\"NotFound\",\(put)": 1,
                    "\(applied){op=\"Put\",success=\"true\",version=\"v3\"}": 4,
                    "\(applied){op=\"Put\",success=\"false\",version=\"v3\"}": 1,
                    "\(applied){op=\"Compaction\",success=\"true\",version=\"v3\"}": 1,
                    #"etcd_server_client_requests_total{client_api_version="3.5",type="unary"}"#: 4,
                    #"etcd_server_client_requests_total{client_api_version="unknown",type="unary"}"#: 8,
                    #"etcd_server_client_requests_total{client_api_version="unknown",type="stream"}"#: 1,
                    #"etcd_server_learner_promote_failures{Reason="etcdserver: member not found"}"#: 2,
                    "etcd_mvcc_range_total": 2, "etcd_debugging_mvcc_keys_total": 2,
                    "etcd_debugging_mvcc_current_revision": 5, "etcd_debugging_mvcc_compact_revision": 3,
                    "etcd_mvcc_hash_rev_duration_seconds_count": 1, "etcd_mvcc_db_open_read_transactions": 0,
                    "etcd_disk_backend_snapshot_duration_seconds_count": 1, "moonraft_slow_requests_total": 12,
                ])
        }
    }

    @Test func theProcessIsMeasuredInSecondsAndBytes() throws {
        try withStillNode { still in
            func used() -> Double { Double(clock()) / 1e6 }
            let before = used()
            let samples = scrape(still)
            let cpu = try #require(samples["process_cpu_seconds_total"])
            #expect(cpu > before - 0.1 && cpu < used() + 0.1)
            func value(_ name: String) throws -> Double { try #require(samples[name]) }
            #expect(try value("process_resident_memory_bytes") < value("process_virtual_memory_bytes"))
            #expect(try value("process_open_fds") < value("process_max_fds"))
            #expect(samples["os_fd_used"] == samples["process_open_fds"])
            #expect(samples["os_fd_limit"] == samples["process_max_fds"])
        }
    }

    @Test func clientsCannotMakeUpMoreThanSixteenVersions() {
        var versions = ClientVersions()
        for number in Array(0..<20) + [15] {
            Array("v\(number)".utf8).withUnsafeBytes { versions.count($0, isUnary: number != 19) }
        }
        let rows = versions.rows.map { "\(String(decoding: $0.version, as: UTF8.self)) \($0.unary) \($0.stream)" }
        #expect(rows == (0..<15).map { "v\($0) 1 0" } + ["v15 2 0", "other 3 1"])
    }
}
