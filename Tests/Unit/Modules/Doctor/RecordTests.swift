import MoonraftBase
import MoonraftMetrics
import MoonraftWire
import Testing

@testable import MoonraftDoctor

@Suite struct RecordTests {
    private static let used = "etcd_mvcc_db_total_size_in_use_in_bytes"

    @Test func sixHoursAreKeptAndAResponseHasAtMost360Points() {
        var timeSeries = StatisticsTimeSeries()
        for time in stride(from: Int64(0), through: 8 * 3600, by: 10) {
            timeSeries.add(.with { $0.time = time })
        }
        let (points, step) = timeSeries.points(last: 24 * 3600, until: 8 * 3600)
        #expect(points.count == 360 && step == 60)
        #expect(points.first?.time == 7260)
    }

    @Test func mergedPointsKeepThePeakOfTheLatency() {
        var timeSeries = StatisticsTimeSeries()
        for time in stride(from: Int64(10), through: 60, by: 10) {
            timeSeries.add(
                .with {
                    $0.time = time
                    $0.requestsPerSecond = Float(time)
                    if time == 20 { $0.latencySeconds = 2 }
                })
        }
        let points = timeSeries.points(last: 6 * 3600, until: 60).points
        #expect(points.map(\.latencySeconds) == [2] && points.map(\.requestsPerSecond) == [35])
    }

    @Test func aClockThatIsSetBackLeavesTheHistoryInOrder() {
        var timeSeries = StatisticsTimeSeries()
        for time: Int64 in [100, 110, 120, 105, 110] { timeSeries.add(.with { $0.time = time }) }
        #expect(timeSeries.points(last: 900, until: 120).points.map(\.time) == [100, 110])
    }

    @Test func aQuantileIsInterpolatedWithinItsBucket() {
        let histogram = Histogram(bounds: [1, 2, 4], counts: [0, 50, 50, 0], sum: 200)
        #expect(histogram.quantile(0.75) == 3)
        #expect(histogram.count(above: 2) == 50)
    }

    @Test func aGrowingDatabaseSaysWhenItWillBeFull() throws {
        var patient = Patient()
        patient.gauges["etcd_server_quota_backend_bytes"] = 1e9
        patient.run(seconds: 400) { $0.gauges[Self.used, default: 0] += 1e6 }
        let text = try #require(patient.record.findings.first?.text)
        #expect(
            text
                == "The quota of the database is 20 % used: 200 MB of 1.0 GB. At 30 MB a minute, it will be full in 27 min."
        )
        patient.run(seconds: 60)
        #expect(patient.failing == ["near-limit"])
        patient.run(seconds: 60)
        #expect(patient.failing.isEmpty)
    }

    @Test(arguments: [69, 71]) func theKeyIndexWarnsBeforeItLimitsWrites(percent: Int) {
        var patient = Patient()
        patient.gauges["moonraft_index_quota_bytes"] = 1e8
        patient.gauges["moonraft_index_size_in_use_bytes"] = Double(percent) * 1e6
        patient.run(seconds: 60)
        #expect(patient.failing == (percent > 70 ? ["near-limit"] : []))
    }

    @Test func theGrowthBetweenTwoCompactionsIsNoTrend() {
        var patient = Patient()
        patient.gauges["etcd_server_quota_backend_bytes"] = 1e9
        patient.run(seconds: 310) { $0.gauges[Self.used, default: 0] += 3e6 }
        patient.gauges[Self.used] = 0
        patient.run(seconds: 200) { $0.gauges[Self.used, default: 0] += 3e6 }
        #expect(patient.failing.isEmpty)
    }

    @Test func aClientThatIsAlwaysBusyIsNoFloodButOneThatMultipliesItsLoadIs() throws {
        var patient = Patient()
        patient.serve(["kubernetes": 3000])
        patient.isAudited = true
        patient.run(seconds: 300)
        #expect(patient.failing.isEmpty)
        patient.serve(["kubernetes": 3000, "o'hara": 9000], prefixes: ["jobs/": 9000])
        patient.run(seconds: 12)
        let finding = try #require(patient.record.findings.first)
        #expect(finding.text.hasPrefix("The user o'hara floods the member with 9000 requests"))
        #expect(finding.key.elementsEqual("jobs/".utf8))
        #expect(finding.command == #"moonctl audit --by 'o'\''hara' --since 5m"#)
        patient.run(seconds: 3000)
        #expect(patient.failing == ["client-floods"])
        patient.run(seconds: 700)
        #expect(patient.failing.isEmpty)
    }

    @Test func manySmallClientsNeitherHideALargeOneNorChangeTheSum() {
        var patient = Patient()
        patient.run(seconds: 2)
        patient.run(seconds: 130) { patient in
            var users = Dictionary(uniqueKeysWithValues: (0..<300).map { ("\(patient.seconds)-\($0)", UInt64(1)) })
            users["large"] = 100
            patient.serve(users)
        }
        let hour = patient.record.load.hour
        #expect(hour.rows.count < 500)
        #expect(hour.total(.user).requests == 400 * 130)
        #expect(hour.rows[.init(kind: .user, name: Array("large".utf8))]?.requests == 13_000)
    }

    @Test func aWatcherThatCatchesUpIsNotStuck() {
        var patient = Patient()
        patient.sample.watchers = [.with { $0.behind = 1000 }]
        patient.run(seconds: 20) { $0.sample.watchers[0].behind -= 10 }
        #expect(patient.failing.isEmpty)
        patient.run(seconds: 6)
        #expect(patient.failing == ["watcher-stuck"])
    }

    @Test func aWatcherThatReadsInPartsButFallsBehindIsStuck() {
        var patient = Patient()
        patient.sample.watchers = [.with { $0.behind = 1000 }]
        patient.run(seconds: 2)
        patient.run(seconds: 12) { $0.sample.watchers[0].behind = $0.sample.watchers[0].behind == 1500 ? 1400 : 1500 }
        #expect(patient.failing == ["watcher-stuck"])
    }

    @Test func aClientThatCompactsIsAsGoodAsTheSetting() {
        var patient = Patient()
        patient.gauges["etcd_debugging_mvcc_current_revision"] = 100_000
        patient.run(seconds: 2)
        #expect(patient.record.findings.map(\.command) == ["moonctl compaction --physical 90000"])
        patient.gauges["etcd_debugging_mvcc_compact_revision"] = 10
        patient.run(seconds: 2)
        #expect(patient.failing.isEmpty)
        patient.run(seconds: 4000)
        #expect(patient.failing == ["never-compacted"])
    }

    @Test func aDiskThatIsNearlyFullIsFound() {
        var patient = Patient()
        patient.gauges["moonraft_disk_size_bytes"] = 20e9
        patient.gauges["moonraft_disk_free_bytes"] = 5e9
        patient.run(seconds: 2)
        #expect(patient.failing.isEmpty)
        patient.gauges["moonraft_disk_free_bytes"] = 0.9e9
        patient.run(seconds: 2)
        #expect(patient.failing == ["near-limit"])
    }
}
