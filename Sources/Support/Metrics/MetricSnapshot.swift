/// The series of one scrape as values, for a member that reads its own metrics.
///
/// It leaves out counters and histograms that are still zero.
package struct MetricSnapshot: Sendable {
    package typealias Labels = [String: String]

    var values: [String: [Labels: Double]] = [:]
    var histograms: [String: [Labels: Histogram]] = [:]

    package init() {}

    package init(_ page: Exposition) {
        for family in page.families {
            for sample in family.samples {
                if var histogram = sample.histogram {
                    histogram.native = nil
                    if histogram.count > 0 {
                        histograms[family.name, default: [:]][Labels(labels: sample.labels)] = histogram
                    }
                } else if sample.value != 0 || family.metric.type != .counter {
                    values[family.name, default: [:]][Labels(labels: sample.labels)] = sample.value
                }
            }
        }
    }

    /// All series of a metric.
    package subscript(metric: Metric) -> [Labels: Double] { values[metric.name] ?? [:] }

    /// The sum of all series of a metric; nil if there are none.
    package func value(_ metric: Metric) -> Double? { values[metric.name]?.values.reduce(0, +) }

    /// The series of a counter that have grown since `old`, with their growth. A counter that has begun again counts from zero.
    package func increases(_ metric: Metric, since old: Self) -> [Labels: Double] {
        var increases: [Labels: Double] = [:]
        for (labels, value) in self[metric] {
            let before = old[metric][labels] ?? 0
            if value != before { increases[labels] = value > before ? value - before : value }
        }
        return increases
    }

    /// The series of a histogram that have counted something since `old`, with what they have counted.
    package func histograms(_ metric: Metric, since old: Self) -> [Labels: Histogram] {
        var increases: [Labels: Histogram] = [:]
        for (labels, histogram) in histograms[metric.name] ?? [:] {
            let increase = histogram.increase(since: old.histograms[metric.name]?[labels])
            if increase.count > 0 { increases[labels] = increase }
        }
        return increases
    }
}

/// What has happened between two snapshots.
package struct MetricWindow {
    package typealias Labels = MetricSnapshot.Labels

    package let old: MetricSnapshot
    package let new: MetricSnapshot
    package let seconds: Double

    package init(old: MetricSnapshot, new: MetricSnapshot, seconds: Double) {
        self.old = old
        self.new = new
        self.seconds = seconds
    }

    package func increase(_ metric: Metric) -> Double { new.increases(metric, since: old).values.reduce(0, +) }

    package func rate(_ metric: Metric) -> Double { seconds > 0 ? increase(metric) / seconds : 0 }

    /// The growth of a counter for each value of a label.
    package func increases(_ metric: Metric, by label: String, where isWanted: (Labels) -> Bool = { _ in true })
        -> [String:
        Double]
    {
        let series = new.increases(metric, since: old).filter { isWanted($0.key) }
        return Dictionary(series.map { ($0.key[label] ?? "", $0.value) }, uniquingKeysWith: +)
    }

    /// All series of a histogram together; nil if they have counted nothing.
    package func histogram(_ metric: Metric, where isWanted: (Labels) -> Bool = { _ in true }) -> Histogram? {
        histograms(metric, by: "", where: isWanted)[""]
    }

    package func histograms(_ metric: Metric, by label: String, where isWanted: (Labels) -> Bool = { _ in true })
        -> [String:
        Histogram]
    {
        let series = new.histograms(metric, since: old).filter { isWanted($0.key) }
        return Dictionary(series.map { ($0.key[label] ?? "", $0.value) }, uniquingKeysWith: +)
    }
}

extension MetricSnapshot.Labels {
    init(labels: MetricSample.Labels) { self.init(labels.map { ($0.name, $0.value) }) { _, last in last } }
}
