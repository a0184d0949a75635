import MoonraftMetrics
import Synchronization

/// A metric that a plugin declares.
package struct MetricDeclaration: Sendable, Equatable {
    package typealias Kind = MetricType

    package let name: String
    package let kind: Kind
    package let help: String
    package let labels: [String]
    /// Histogram: upper bounds, ascending; the last bucket is unbounded.
    package let buckets: [Double]
    package let maxSeries: Int
}

/// One series of a metric as it is exposed.
package struct MetricSample: Sendable, Equatable {
    /// Label names and values in declared order.
    package var labels: [(name: String, value: String)]
    package var value: Double
    /// Histogram: cumulative counts per bucket (the last is all), with `value` the sum.
    package var buckets: [UInt64]

    package init(labels: [(name: String, value: String)], value: Double, buckets: [UInt64] = []) {
        self.labels = labels
        self.value = value
        self.buckets = buckets
    }

    package static func == (a: MetricSample, b: MetricSample) -> Bool {
        a.value == b.value && a.buckets == b.buckets && a.labels.elementsEqual(b.labels, by: ==)
    }
}

/// A metric with its series, ready to be exposed.
package struct MetricFamily: Sendable, Equatable {
    package var name: String
    package var kind: MetricDeclaration.Kind
    package var help: String
    /// Histogram: upper bounds of the buckets except the last.
    package var bounds: [Double]
    package var samples: [MetricSample]

    package init(
        name: String, kind: MetricDeclaration.Kind, help: String, bounds: [Double] = [], samples: [MetricSample]
    ) {
        self.name = name
        self.kind = kind
        self.help = help
        self.bounds = bounds
        self.samples = samples
    }

    package init(_ metric: Metric, samples: [MetricSample] = []) {
        self.init(name: metric.name, kind: metric.type, help: metric.help, samples: samples)
    }
}

/// The metrics that one plugin declares, shared by the VMs of a binding.
package final class MetricRegistry: Sendable {
    static let maxLabelBytes = 128

    package let declarations: [MetricDeclaration]
    private let tables: Mutex<[SeriesTable]>

    package init(_ declarations: [MetricDeclaration]) {
        self.declarations = declarations
        tables = Mutex(
            declarations.map { declaration in
                var table = SeriesTable(declaration)
                // A metric without labels exists from the start, as 0.
                if declaration.labels.isEmpty { _ = table.place([]) }
                return table
            })
    }

    enum Update: Sendable { case add, set, observe }

    /// A series, and where it was when ``place(_:key:)`` found it.
    struct Place: Sendable {
        let key: [UInt8]
        let position: Int
    }

    struct Change: Sendable {
        let metric: Int
        let place: Place
        let update: Update
        let value: Double
    }

    func apply(_ changes: [Change]) {
        tables.withLock { tables in
            for change in changes {
                tables[change.metric].update(
                    change.update, change.value, key: change.place.key, hint: change.place.position)
            }
        }
    }

    /// Changes one series. ``key(_:)`` makes the key.
    func update(_ metric: Int, _ update: Update, _ value: Double, key: [UInt8]) {
        tables.withLock { $0[metric].update(update, value, key: key) }
    }

    func remove(_ metric: Int, key: [UInt8]) { tables.withLock { $0[metric].remove(key) } }

    /// Publishes what a `metrics_collect` hook has computed, with one table for each metric. A reader sees all of it or none.
    func replaceCollected(with collected: [SeriesTable]) {
        tables.withLock { tables in
            for metric in tables.indices where declarations[metric].kind == .gauge {
                tables[metric].replaceCollected(with: collected[metric])
            }
        }
    }

    /// Nil if the metric has too many series; an update by key then counts in the overflow series.
    func place(_ metric: Int, key: [UInt8]) -> Place? {
        tables.withLock { $0[metric].place(key) }.map { Place(key: key, position: $0) }
    }

    package static func key(_ labels: [String]) -> [UInt8] {
        var key: [UInt8] = []
        for label in labels {
            key.append(contentsOf: label.utf8)
            key.append(0xFF)
        }
        return key
    }

    /// How many updates went to an overflow series.
    package var dropped: UInt64 { tables.withLock { $0.reduce(0) { $0 &+ $1.dropped } } }

    /// The value of a series (histogram: its sum and count), nil when there is none.
    package func value(_ metric: Int, key: [UInt8]) -> (value: Double, count: UInt64)? {
        tables.withLock { $0[metric][key].map { ($0.value, $0.count) } }
    }

    /// All series, with the label `plugin` first; families in declared order.
    package func families(plugin: String) -> [MetricFamily] {
        zip(declarations, tables.withLock { $0.map(\.series) }).map { declaration, series in
            let samples = series.map { series in
                var running: UInt64 = 0
                let cumulative = series.counts.map { count in
                    running &+= count
                    return running
                }
                let labels = [("plugin", plugin)] + Array(zip(declaration.labels, series.labels))
                return MetricSample(labels: labels, value: series.value, buckets: cumulative)
            }
            return MetricFamily(
                name: "moonraft_\(declaration.name)", kind: declaration.kind, help: declaration.help,
                bounds: declaration.buckets, samples: samples)
        }
    }
}

/// The series of one metric of a plugin.
///
/// It has at most `max_series` series. Values of further series are counted in one more, whose labels are all `other`.
struct SeriesTable {
    struct Series {
        /// The labels' bytes, each ended by 0xff (which UTF-8 does not contain).
        let key: [UInt8]
        var value = 0.0
        var counts: [UInt64] = []
        var count: UInt64 = 0
        /// Whether `metrics_collect` has written it last. It then lasts only until the next scrape.
        var isCollected = false
        /// It takes none of the `max_series` places.
        var isOverflow = false

        var labels: [String] {
            key.split(separator: 0xFF, omittingEmptySubsequences: false).dropLast().map {
                String(decoding: $0, as: UTF8.self)
            }
        }
    }

    private let declaration: MetricDeclaration
    private(set) var series: [Series] = []
    /// How many updates went to the overflow series.
    private(set) var dropped: UInt64 = 0
    /// Positions in `series`, by key.
    private var index: [[UInt8]: Int] = [:]
    /// The last changed series. Scripts often change the same series again.
    private var latest = 0
    private var hasOverflow = false

    init(_ declaration: MetricDeclaration) { self.declaration = declaration }

    subscript(key: [UInt8]) -> Series? { index[key].map { series[$0] } }

    /// The position of a series, which is created if there is room. It holds until a series is removed.
    mutating func place(_ key: [UInt8]) -> Int? {
        index[key] ?? (series.count - (hasOverflow ? 1 : 0) < declaration.maxSeries ? append(key) : nil)
    }

    /// - Parameter hint: where the series probably is, which saves hashing its key.
    mutating func update(_ update: MetricRegistry.Update, _ value: Double, key: [UInt8], hint: Int? = nil) {
        let hint = hint ?? latest
        latest = hint < series.count && series[hint].key == key ? hint : place(key) ?? overflow()
        series[latest].isCollected = false
        switch update {
        case .add: series[latest].value += value
        case .set: series[latest].value = value
        case .observe:
            let bucket = declaration.buckets.firstIndex { value <= $0 } ?? declaration.buckets.count
            series[latest].counts[bucket] &+= 1
            series[latest].count &+= 1
            series[latest].value += value
        }
    }

    mutating func remove(_ key: [UInt8]) {
        guard let place = index.removeValue(forKey: key) else { return }
        if series[place].isOverflow { hasOverflow = false }
        series.swapAt(place, series.count - 1)
        series.removeLast()
        if place < series.count { index[series[place].key] = place }
    }

    /// Replaces the series of the previous scrape.
    mutating func replaceCollected(with collected: SeriesTable) {
        for old in series.reversed() where old.isCollected { remove(old.key) }
        for new in collected.series {
            update(.set, new.value, key: new.key)
            series[latest].isCollected = true
        }
        dropped &+= collected.dropped
    }

    private mutating func append(_ key: [UInt8]) -> Int {
        let buckets = declaration.kind == .histogram ? declaration.buckets.count + 1 : 0
        index[key] = series.count
        series.append(Series(key: key, counts: [UInt64](repeating: 0, count: buckets)))
        return series.count - 1
    }

    private mutating func overflow() -> Int {
        dropped &+= 1
        let key = MetricRegistry.key(declaration.labels.map { _ in "other" })
        if let known = index[key] { return known }
        let place = append(key)
        series[place].isOverflow = true
        hasOverflow = true
        return place
    }
}
