import MoonraftWire
import Testing

@testable import moonctl

// `top` turns two samples of each member into statistics, also when some members are missing.
struct TopTests {
    private let start = ContinuousClock.now

    private func page(_ text: String) -> MetricsPage { MetricsPage(Array(text.utf8), names: MemberSample.series) }

    private func sample(_ id: UInt64, leader: UInt64, at seconds: Int, _ metrics: String) -> MemberSample {
        var status = Etcdserverpb_StatusResponse()
        status.header.memberID = id
        status.header.clusterID = 0xC
        status.header.revision = 10
        status.leader = leader
        status.raftTerm = 3
        status.raftIndex = 100
        status.dbSize = 4_000_000
        status.dbSizeInUse = 1_000_000
        status.dbSizeQuota = 2_000_000
        let members = (1...3).map { number in
            var member = Etcdserverpb_Member()
            member.id = UInt64(number)
            member.name = "m\(number)"
            member.clientUrls = ["http://m\(number):2379"]
            return member
        }
        return MemberSample(at: start + .seconds(seconds), status: status, members: members, metrics: page(metrics))
    }

    private func timeSeries(_ samples: MemberSample...) -> MemberTimeSeries {
        var timeSeries = MemberTimeSeries()
        for sample in samples { timeSeries.add(.success(sample)) }
        return timeSeries
    }

    @Test func labelsAreRead() {
        let page = page(
            """
            # HELP grpc_server_handled_total x
            grpc_server_handled_total{grpc_code="OK",grpc_method="a\\"}, b\\\\"} 2
            grpc_server_handled_total{grpc_code="OK" 7
            grpc_server_handled_total 1e3 1700000000
            moonraft_client_connections 4
            other 5
            """)
        #expect(page["grpc_server_handled_total"].map(\.value) == [2, 1000])
        #expect(page["grpc_server_handled_total"].first?.labels == ["grpc_code": "OK", "grpc_method": "a\"}, b\\"])
        #expect(page.sum("moonraft_client_connections") == 4 && page.sum("other") == nil)
    }

    private func requests(_ fast: Int, _ slow: Int) -> String {
        """
        etcd_server_request_duration_seconds_bucket{success="true",type="Put",le="0.001"} \(fast)
        etcd_server_request_duration_seconds_bucket{success="true",type="Put",le="0.064"} \(fast + slow)
        etcd_server_request_duration_seconds_bucket{success="true",type="Put",le="+Inf"} \(fast + slow)
        etcd_server_request_duration_seconds_sum{success="true",type="Put"} \(Double(fast) * 0.001 + Double(slow) * 0.05)
        etcd_server_request_duration_seconds_count{success="true",type="Put"} \(fast + slow)
        moonraft_follower_lag_entries{To="2"} 40
        moonraft_follower_lag_seconds{To="2"} 7.5
        """
    }

    @Test func statisticsCoverTheTimeBetweenTwoSamples() throws {
        var down = MemberTimeSeries()
        down.add(.failure(ProbeFailure(reason: "Connection refused")))
        let overview = ClusterOverview([
            "m1:2379": timeSeries(
                sample(1, leader: 1, at: 0, requests(1000, 0)), sample(1, leader: 1, at: 2, requests(1090, 10))),
            "m2:2379": timeSeries(sample(2, leader: 1, at: 0, ""), sample(2, leader: 1, at: 2, "")),
            "http://m3:2379": down,
        ])
        #expect(overview.members.map(\.role) == [.leader, .follower, .down])
        #expect(overview.members[1].lagEntries == 40 && overview.members[1].lagSeconds == 7.5)
        #expect(overview.members[2].failure == "Connection refused")
        let puts = try #require(overview.calls.first)
        #expect(puts.name == "Put" && puts.perSecond == 50 && abs(puts.slowSeconds - 0.0577) < 1e-9)
        #expect(abs(puts.meanSeconds - 0.0059) < 1e-9)

        let lines = TopReport(overview: overview).lines(.plain)
        #expect(lines[0] == "Cluster c   revision 10")
        #expect(lines[1] == "2 of 3 members respond   leader m1, term 3")
        #expect(lines.contains { $0.hasPrefix("m2") && $0.contains("40 (7.5 s)") && $0.contains("50 %") })
        #expect(lines.contains("m3      down: Connection refused"))
        #expect(lines.contains { $0.hasPrefix("Put") && $0.contains("5.9 ms  58 ms") })
    }

    @Test func aRestartedMemberCountsFromTheBeginning() {
        let new = "grpc_server_msg_received_total 30"
        let member = timeSeries(
            sample(1, leader: 1, at: 0, "grpc_server_msg_received_total 5000"), sample(1, leader: 1, at: 2, new))
        #expect(member.rate("grpc_server_msg_received_total") == 15)
    }

    @Test func theCallsOfARestartedMemberAreShown() {
        let member = timeSeries(
            sample(1, leader: 1, at: 0, requests(5000, 0)), sample(1, leader: 1, at: 2, requests(30, 0)))
        #expect(ClusterOverview(["a": member]).calls.map(\.perSecond) == [15])
    }

    @Test func membersWithDifferentBucketsAreAddedUp() {
        let finer = requests(0, 100).replacing("0.064", with: "0.032")
        let overview = ClusterOverview([
            "a": timeSeries(sample(1, leader: 1, at: 0, ""), sample(1, leader: 1, at: 2, requests(100, 0))),
            "b": timeSeries(sample(2, leader: 1, at: 0, ""), sample(2, leader: 1, at: 2, finer)),
        ])
        #expect(overview.calls.map(\.perSecond) == [100] && overview.calls.allSatisfy { $0.slowSeconds > 0.03 })
    }

    @Test func nobodyResponds() {
        var down = MemberTimeSeries()
        down.add(.failure(ProbeFailure(reason: "no route")))
        let lines = TopReport(overview: ClusterOverview(["a:1": down])).lines(.plain)
        #expect(lines[1] == "0 of 1 members respond   no leader")
        #expect(lines.last == "a:1     down: no route")
    }

    @Test func codesOfColoursTakeNoRoom() {
        #expect(Screen.cut("\u{1B}[31mabc\u{1B}[0mdef", to: 4) == "\u{1B}[31mabc\u{1B}[0md")
        #expect(Screen.cut("abc", to: 9) == "abc")
    }
}
