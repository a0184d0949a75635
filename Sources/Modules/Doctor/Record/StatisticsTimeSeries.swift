import DequeModule
import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics

/// The main statistics of a member over the last hours.
struct StatisticsTimeSeries {
    typealias Point = Moonraftpb_MemberFigures

    static let stepSeconds: Int64 = 10
    /// Six hours.
    static let maxPoints = 2160
    /// The most points in a response.
    private static let maxShownPoints: Int64 = 360

    private var points: Deque<Point> = []

    /// Whether a period has ended since the last point. Periods end at the same times on all members.
    func isDue(at time: Int64) -> Bool { points.last?.time != time - time % Self.stepSeconds }

    mutating func add(_ statistics: Point) {
        var point = statistics
        point.time -= point.time % Self.stepSeconds
        // The clock may have been set back.
        while let last = points.last, last.time >= point.time { points.removeLast() }
        if points.count == Self.maxPoints { points.removeFirst() }
        points.append(point)
    }

    /// The points of the last `seconds`. If there are too many, neighbours become one, which keeps their peaks.
    func points(last seconds: Int64, until now: Int64) -> (points: [Point], stepSeconds: Int64) {
        let span = min(seconds, Int64(Self.maxPoints) * Self.stepSeconds)
        let unit = Self.maxShownPoints * Self.stepSeconds
        let step = max(1, (span + unit - 1) / unit) * Self.stepSeconds
        let groups = Dictionary(grouping: points.filter { $0.time > now - span }) { ($0.time + step - 1) / step * step }
        return (groups.sorted { $0.key < $1.key }.suffix(Int(Self.maxShownPoints)).map(Self.merged), step)
    }

    private static func merged(time: Int64, _ group: [Point]) -> Point {
        func mean(_ statistic: KeyPath<Point, Float>) -> Float {
            group.reduce(0) { $0 + $1[keyPath: statistic] } / Float(group.count)
        }
        var point = group[group.count - 1]
        point.time = time
        point.requestsPerSecond = mean(\.requestsPerSecond)
        point.failuresPerSecond = mean(\.failuresPerSecond)
        point.cpuCores = mean(\.cpuCores)
        if let peak = group.filter(\.hasLatencySeconds).map(\.latencySeconds).max() { point.latencySeconds = peak }
        if let peak = group.filter(\.hasSyncSeconds).map(\.syncSeconds).max() { point.syncSeconds = peak }
        if let peak = group.filter(\.hasFollowerLagEntries).map(\.followerLagEntries).max() {
            point.followerLagEntries = peak
        }
        return point
    }

    // MARK: Forecasts

    struct Forecast: Equatable {
        var seconds: Double
        var bytesPerSecond: Double
    }

    /// A short trend predicts only the near future: pairs of the observed and the predicted time, in seconds.
    private static let horizons: [(observed: Int64, predicted: Double)] = [
        (10, 600), (60, 1800), (300, 4 * 3600), (3600, 24 * 3600),
    ]
    private static let peakSeconds: Int64 = 3600
    /// A trend survives a pause of this length, such as that between two runs of a job.
    private static let pauseSeconds: Int64 = 90

    /// When the room that is left will be used up; nil if that is not to be expected soon.
    ///
    /// Compactions free room again and again. So a trend counts only while there is less room than at any time in the last hour.
    func forecast(now: Point, freeBytes: (Point) -> Float) -> Forecast? {
        let left = freeBytes(now)
        let isLowest = points.allSatisfy { point in
            let age = now.time - point.time
            return age < Self.stepSeconds || age > Self.peakSeconds || freeBytes(point) > left
                || (age < Self.pauseSeconds && freeBytes(point) == left)
        }
        guard isLowest else { return nil }
        for (observed, predicted) in Self.horizons {
            guard let start = points.last(where: { now.time - $0.time >= observed }) else { break }
            let rate = Double(freeBytes(start) - left) / Double(now.time - start.time)
            if rate > 0, Double(left) / rate < predicted {
                return Forecast(seconds: max(0, Double(left) / rate), bytesPerSecond: rate)
            }
        }
        return nil
    }
}

extension Moonraftpb_MemberFigures {
    init(_ window: MetricWindow, time: Int64) {
        self.init()
        func gauge(_ metric: Metric) -> Float { Float(window.new.value(metric) ?? 0) }
        self.time = time
        requestsPerSecond = Float(window.rate(.messagesReceived))
        let failed = window.histogram(.requestDuration) { $0["success"] == "false" }
        if let failed, window.seconds > 0 { failuresPerSecond = Float(Double(failed.count) / window.seconds) }
        if let seconds = window.requestDurations?.quantile(0.99) { latencySeconds = Float(seconds) }
        if let seconds = window.histogram(.logSyncDuration)?.quantile(0.99) {
            syncSeconds = Float(seconds)
        }
        if let lag = window.new.ofConnectedFollowers(.followerLagEntries).values.max() {
            followerLagEntries = Float(lag)
        }
        cpuCores = Float(window.rate(.cpuSeconds))
        memoryBytes = gauge(.residentMemoryBytes)
        databaseBytes = gauge(.databaseBytesInUse)
        watchers = gauge(.watchers)
        diskFreeBytes = gauge(.diskFreeBytes)
    }
}

/// The member's own metrics now, and at a few earlier times.
struct MetricTimeSeries {
    private struct Entry {
        let time: Instant
        let metrics: MetricSnapshot
    }

    /// Snapshots at a fixed distance.
    private struct Tier {
        let distance: Duration
        let count: Int
        var entries: Deque<Entry> = []
    }

    private var tiers = [
        Tier(distance: .seconds(1), count: 7), Tier(distance: .seconds(10), count: 7),
        Tier(distance: .seconds(300), count: 13),
    ]
    private var newest = Entry(time: .distantPast, metrics: MetricSnapshot())

    var now: MetricSnapshot { newest.metrics }

    mutating func add(_ metrics: MetricSnapshot, at time: Instant) {
        newest = Entry(time: time, metrics: metrics)
        for index in tiers.indices {
            if let last = tiers[index].entries.last, time - last.time < tiers[index].distance { continue }
            if tiers[index].entries.count == tiers[index].count { tiers[index].entries.removeFirst() }
            tiers[index].entries.append(newest)
        }
    }

    /// The shortest window that has at least this length, or else the longest one.
    func window(_ length: Duration) -> MetricWindow {
        let entries = tiers.flatMap(\.entries).sorted { $0.time < $1.time }
        let start = entries.last { newest.time - $0.time >= length } ?? entries.first ?? newest
        return MetricWindow(old: start.metrics, new: newest.metrics, seconds: (newest.time - start.time).inSeconds)
    }
}

extension MetricWindow {
    /// The durations of the calls that should be quick.
    var requestDurations: Histogram? {
        let methods = ["Range", "Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Call"]
        return histogram(.requestDuration) { methods.contains($0["type"] ?? "") }
    }
}

extension MetricSnapshot {
    /// The values of a gauge about followers, by their ids, for those that are connected.
    func ofConnectedFollowers(_ metric: Metric) -> [String: Double] {
        let connected = self[.activePeers].filter { $0.value == 1 }.compactMap { $0.key["Remote"] }
        let series = self[metric].map { ($0.key["To"] ?? "", $0.value) }
        return Dictionary(series.filter { connected.contains($0.0) }, uniquingKeysWith: max)
    }
}
