// Each statistic of `top` comes from its own series, and stands in its own column.

import MoonraftWire
import SwiftProtobuf
import Testing

@testable import moonctl

@Suite struct TopStatisticsTests {
    private let start = ContinuousClock.now

    /// Two looks, two seconds apart. At the first one, all counters were zero.
    private func timeSeries(_ id: Int, _ status: String, _ metrics: String = "") throws -> MemberTimeSeries {
        let members = try (1...3).map {
            try Etcdserverpb_Member(textFormatString: "ID: \($0) name: 'm\($0)' isLearner: \($0 == 3)")
        }
        let status = try Etcdserverpb_StatusResponse(
            textFormatString: "header { cluster_id: 26 member_id: \(id) revision: \(10 * id) } " + status)
        var timeSeries = MemberTimeSeries()
        for (seconds, text) in [(0, ""), (2, metrics)] {
            let page = MetricsPage(Array(text.utf8), names: MemberSample.series)
            timeSeries.add(
                .success(MemberSample(at: start + .seconds(seconds), status: status, members: members, metrics: page)))
        }
        return timeSeries
    }

    private func histogram(_ name: String, _ labels: String, count: Int, seconds: Double) -> String {
        """
        \(name)_bucket{\(labels),le="0.001"} \(count * 98 / 100)
        \(name)_bucket{\(labels),le="0.004"} \(count * 995 / 1000)
        \(name)_bucket{\(labels),le="+Inf"} \(count)
        \(name)_count{\(labels)} \(count)
        \(name)_sum{\(labels)} \(seconds)

        """
    }

    /// The lines with one space between their words.
    private func lines(_ overview: ClusterOverview, _ palette: Palette = .plain) -> [String] {
        TopReport(overview: overview).lines(palette).map { $0.split(separator: " ").joined(separator: " ") }
    }

    private func busy(inUse: Int = 2000, lag: Double = 0.5) throws -> ClusterOverview {
        let leader = """
            moonraft_follower_lag_entries{To="3"} 1
            moonraft_follower_lag_entries{To="2"} 11
            moonraft_follower_lag_seconds{To="2"} \(lag)
            etcd_debugging_mvcc_keys_total 12
            """
        let follower =
            histogram("etcd_disk_wal_fsync_duration_seconds", #"a="b""#, count: 1000, seconds: 1) + """
                etcd_server_quota_backend_bytes 10000
                grpc_server_msg_received_total 5
                moonraft_client_connections 6
                etcd_debugging_mvcc_watcher_total 7
                etcd_debugging_mvcc_slow_watcher_total 8
                etcd_debugging_mvcc_pending_events_total 9
                process_cpu_seconds_total 0.5
                process_resident_memory_bytes 4000
                """
        return ClusterOverview([
            "a": try timeSeries(1, "leader: 1 raftTerm: 3 raftIndex: 50", leader),
            "b": try timeSeries(
                2, "leader: 1 raftTerm: 3 version: 'v' dbSize: 9000 dbSizeInUse: \(inUse) errors: 'full'", follower),
        ])
    }

    @Test func aMemberHasAllItsColumns() throws {
        let lines = lines(try busy())
        #expect(
            lines.prefix(3) == [
                "Cluster 1a revision 20 keys 12", "2 of 3 members respond leader m1, term 3", "Alarm: full",
            ])
        #expect(lines.contains("m2 follower 2.5 9.0 kB 2.0 kB 20 % 11 (500 ms) 6 7 8 (9 events) 25 % 4.0 kB 3 ms"))
        #expect(lines.last == "m3 down: no response yet")
    }

    @Test func programsGetTheSameStatistics() throws {
        let report = TopReport(overview: try busy())
        let json = report.json(OutputStyle()).text.replacing("\"", with: "'")
        #expect(json.hasPrefix("{'cluster_id':26,'revision':20,'raft_term':3,'keys':12,'alarms':['full'],"))
        let member =
            "{'ID':2,'name':'m2','endpoint':'b','role':'follower','error':'','version':'v','dbSize':9000,"
            + "'dbSizeInUse':2000,'dbSizeQuota':10000,'lag_entries':11,'lag_seconds':0.5,"
            + "'requests_per_second':2.5,'connections':6,'watchers':7,"
            + "'slow_watchers':8,'pending_events':9,'cpu_cores':0.25,'memory_bytes':4000,'log_sync_p99_seconds':0.003}"
        #expect(json.contains(member))
        #expect(report.table().rows.contains(["m2", "follower", "2.5", "9.0 kB", "2.0 kB", "11", "7", ""]))
    }

    @Test func aFullQuotaAndALongLagHaveColours() throws {
        let calm = lines(try busy(inUse: 8000, lag: 5), Palette(isOn: true)).joined()
        #expect(calm.contains(" 80 % 11 (5 s) "))
        let tense = lines(try busy(inUse: 8100, lag: 5.1), Palette(isOn: true)).joined()
        #expect(tense.contains("\u{1B}[31m81 %") && tense.contains("\u{1B}[33m11 (5.1 s)"))
    }

    @Test func withoutMetricsTheLagIsTheDistanceToTheLeaderOfTheNewestTerm() throws {
        let overview = ClusterOverview([
            "a": try timeSeries(1, "leader: 1 raftTerm: 2 raftIndex: 90"),
            "b": try timeSeries(2, "leader: 2 raftTerm: 3 raftIndex: 50"),
            "c": try timeSeries(3, "leader: 2 raftTerm: 3 raftIndex: 45"),
        ])
        #expect(overview.term == 3 && overview.members.map(\.lagEntries) == [0, nil, 5])
        #expect(overview.members.last?.role == .learner)
    }

    @Test func workIsAddedUpAndTheHeaviestComesFirst() throws {
        let calls = "etcd_server_request_duration_seconds"
        var metrics = histogram(calls, #"type="Range",success="true""#, count: 4000, seconds: 0.5)
        metrics += histogram(calls, #"type="Txn",success="false""#, count: 1000, seconds: 2)
        metrics += histogram(calls, #"type="Put",success="true""#, count: 0, seconds: 0)
        metrics += histogram("moonraft_plugin_duration_seconds", #"plugin="p""#, count: 2000, seconds: 0.1)
        metrics += "moonraft_plugin_denies_total{plugin=\"p\"} 3\nmoonraft_plugin_denies_total{plugin=\"q\"} 9\n"
        metrics += "moonraft_slow_requests_total 7"
        let overview = ClusterOverview(["a": try timeSeries(1, "", metrics), "b": try timeSeries(2, "", metrics)])
        #expect(
            lines(overview).suffix(8) == [
                "CALL PER S MEAN 99 % FAIL/S BUSY", "Txn 1000 2 ms 3 ms 1000 200 %", "Range 4000 0.1 ms 3 ms 0 50 %",
                "",
                "PLUGIN PER S MEAN 99 % DENY/S BUSY", "p 2000 50 µs 3 ms 3 10 %", "",
                "7 slow calls per second. The logs of the members name them",
            ])
        let txn =
            #"{"name":"Txn","per_second":1000.0,"mean_seconds":0.002,"p99_seconds":0.003,"failures_per_second":1000.0}"#
        #expect(TopReport(overview: overview).json(OutputStyle()).text.contains(#""calls":["# + txn))
    }

    @Test func theCallsOfEtcdAreOnlyCounted() throws {
        let metrics = """
            grpc_server_handled_total{grpc_type="unary",grpc_method="Put",grpc_code="OK"} 6
            grpc_server_handled_total{grpc_type="unary",grpc_method="Put",grpc_code="Unknown"} 2
            grpc_server_handled_total{grpc_type="unary",grpc_method="Range",grpc_code="OK"} 20
            grpc_server_handled_total{grpc_type="unary",grpc_method="Txn",grpc_code="OK"} 0
            grpc_server_handled_total{grpc_type="bidi_stream",grpc_method="Watch",grpc_code="OK"} 4
            """
        let lines = lines(ClusterOverview(["a": try timeSeries(1, "", metrics)]))
        #expect(lines.suffix(3) == ["CALL PER S MEAN 99 % FAIL/S BUSY", "Range 10 - - 0 -", "Put 4 - - 1 -"])
    }

    @Test func aMemberThatReportsNothingIsUpUntilItRespondsAgain() throws {
        var member = try timeSeries(1, "leader: 1")
        let sample = try #require(member.new)
        member.add(.failure(ProbeFailure(reason: "no login", knowsLeader: true)))
        let silent = lines(ClusterOverview(["a": member]))
        #expect(
            silent.contains("1 of 1 members respond leader unknown")
                && silent.last == "a up, but reports nothing: no login")
        member.add(.success(sample))
        let overview = ClusterOverview(["a": member])
        #expect(overview.members.first?.role == .leader && !overview.hasUnknownLeader)
    }
}
