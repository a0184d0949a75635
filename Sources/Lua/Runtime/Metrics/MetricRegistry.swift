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
    /// Whether followers also show a gauge that is computed from stored keys.
    package var isOnEveryMember = false

    var metric: Metric { Metric(name: "moonraft_\(name)", type: kind, help: help) }
}

/// The metrics that one plugin declares, shared by the VMs of a binding.
package final class MetricRegistry: Sendable {
    static let maxLabelBytes = 128

    package let declarations: [MetricDeclaration]
    private let tables: Mutex<[SeriesTable]>

    /// The id of the binding, which is the first label of each series.
    private let plugin: String

    package init(_ declarations: [MetricDeclaration], of plugin: String) {
        self.declarations = declarations
        self.plugin = plugin
        tables = Mutex(
            declarations.map { declaration in
                var table = SeriesTable(declaration, of: plugin)
                // Without labels, what counts exists from the start, as 0. The value of a gauge is unknown until it is set.
                if declaration.labels.isEmpty, declaration.kind != .gauge { _ = table.place([]) }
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
    func update(_ metric: Int, _ update: Update, _ value: Double, key: [UInt8], isOfStore: Bool = false) {
        tables.withLock { $0[metric].update(update, value, key: key, isOfStore: isOfStore) }
    }

    /// One for each metric, without series.
    var emptyTables: [SeriesTable] { declarations.map { SeriesTable($0, of: plugin) } }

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
        tables.withLock { $0[metric][key].map { ($0.histogram?.sum ?? $0.value, $0.histogram?.count ?? 0) } }
    }

    /// - Parameter isLeader: if not, a gauge that is computed from stored keys has no series.
    package func samples(of name: String, isLeader: Bool = true) -> [MetricSample] {
        guard let metric = declarations.firstIndex(where: { $0.name == name }) else { return [] }
        let (series, isOfStore) = tables.withLock { ($0[metric].series, $0[metric].isOfStore) }
        guard isLeader || !isOfStore || declarations[metric].isOnEveryMember else { return [] }
        return series.map { series in
            series.histogram.map { MetricSample(labels: series.labels, $0) }
                ?? MetricSample(labels: series.labels, value: series.value)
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
        let labels: MetricSample.Labels
        var value = 0.0
        var histogram: Histogram?
        /// Whether `metrics_collect` has written it last. It then lasts only until the next scrape.
        var isCollected = false
        /// It takes none of the `max_series` places.
        var isOverflow = false
    }

    private let declaration: MetricDeclaration
    private let plugin: String
    /// Whether a hook that runs alike on all members has set a series after it had read the store.
    private(set) var isOfStore = false
    private(set) var series: [Series] = []
    /// How many updates went to the overflow series.
    private(set) var dropped: UInt64 = 0
    /// Positions in `series`, by key.
    private var index: [[UInt8]: Int] = [:]
    /// The last changed series. Scripts often change the same series again.
    private var latest = 0
    private var hasOverflow = false

    init(_ declaration: MetricDeclaration, of plugin: String) {
        self.declaration = declaration
        self.plugin = plugin
    }

    subscript(key: [UInt8]) -> Series? { index[key].map { series[$0] } }

    /// The position of a series, which is created if there is room. It holds until a series is removed.
    mutating func place(_ key: [UInt8]) -> Int? {
        index[key] ?? (series.count - (hasOverflow ? 1 : 0) < declaration.maxSeries ? append(key) : nil)
    }

    /// - Parameter hint: where the series probably is, which saves hashing its key.
    mutating func update(
        _ update: MetricRegistry.Update, _ value: Double, key: [UInt8], hint: Int? = nil, isOfStore: Bool = false
    ) {
        if isOfStore { self.isOfStore = true }
        let hint = hint ?? latest
        latest = hint < series.count && series[hint].key == key ? hint : place(key) ?? overflow()
        series[latest].isCollected = false
        switch update {
        case .add: series[latest].value += value
        case .set: series[latest].value = value
        case .observe: series[latest].histogram?.observe(value)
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
            update(.set, new.value, key: new.key, isOfStore: collected.isOfStore)
            series[latest].isCollected = true
        }
        dropped &+= collected.dropped
    }

    private mutating func append(_ key: [UInt8]) -> Int {
        let values = key.split(separator: 0xFF, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        var new = Series(key: key, labels: [("plugin", plugin)] + Array(zip(declaration.labels, values)))
        if declaration.kind == .histogram {
            let counts = [UInt64](repeating: 0, count: declaration.buckets.count + 1)
            new.histogram = Histogram(bounds: declaration.buckets, counts: counts, sum: 0, native: NativeBuckets())
        }
        index[key] = series.count
        series.append(new)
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
