// The metrics of one scrape, and Prometheus's text format 0.0.4.

/// The type line of a metric family.
package enum MetricType: String, Sendable { case counter, gauge, histogram }

/// The declaration of a metric family.
///
/// A component declares a metric where it writes it: `out.write(.gauge(name, help), value)`. If others read the metric, the
/// declaration becomes a static property in the same file. It prints as its name, so PromQL can interpolate it.
package struct Metric: Sendable, Hashable, CustomStringConvertible {
    package let name: String
    package let type: MetricType
    package let help: String

    package init(name: String, type: MetricType, help: String) {
        self.name = name
        self.type = type
        self.help = help
    }

    package static func counter(_ name: String, _ help: String) -> Self { Self(name: name, type: .counter, help: help) }
    package static func gauge(_ name: String, _ help: String) -> Self { Self(name: name, type: .gauge, help: help) }
    package static func histogram(_ name: String, _ help: String) -> Self {
        Self(name: name, type: .histogram, help: help)
    }

    package var description: String { name }

    /// The names that it takes on a page.
    package var seriesNames: [String] {
        [name] + (type == .histogram ? ["_bucket", "_sum", "_count"].map { name + $0 } : [])
    }
}

// moonctl reads these from the page, and cannot import their component.
extension Metric {
    package static let databaseBytesInUse = gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.")
    package static let defragmentedBytes = gauge(
        "moonraft_defragmented_bytes",
        "Bytes of records that the defragmentation has copied, or the last one if none is active.")
}

/// One series of a metric.
package struct MetricSample: Sendable {
    package typealias Labels = [(name: String, value: String)]

    package let labels: Labels
    /// Of a histogram, the sum.
    package let value: Double
    package let histogram: Histogram?

    package init(labels: Labels, value: Double) {
        self.labels = labels
        self.value = value
        histogram = nil
    }

    package init(labels: Labels, _ histogram: Histogram) {
        self.labels = labels
        value = histogram.sum
        self.histogram = histogram
    }
}

/// A metric with its series.
package struct MetricFamily: Sendable {
    package let metric: Metric
    package var samples: [MetricSample]

    package init(_ metric: Metric, samples: [MetricSample] = []) {
        self.metric = metric
        self.samples = samples
    }

    package var name: String { metric.name }
}

/// The families of one scrape, in the order in which they are written.
package struct Exposition: Sendable {
    package typealias Labels = MetricSample.Labels

    package private(set) var families: [MetricFamily] = []

    package init() {}

    package mutating func write(_ family: MetricFamily) { families.append(family) }

    package mutating func write(_ metric: Metric, labels: Labels = [], _ value: Double) {
        write(MetricFamily(metric, samples: [MetricSample(labels: labels, value: value)]))
    }

    package mutating func write(_ metric: Metric, _ value: some BinaryInteger) { write(metric, Double(value)) }

    package mutating func write(_ metric: Metric, _ isSet: Bool) { write(metric, isSet ? 1.0 : 0.0) }

    /// One sample for each row.
    package mutating func write<Rows: Sequence>(
        _ metric: Metric, _ rows: Rows, _ sample: (Rows.Element) -> (labels: Labels, value: Double)
    ) {
        write(MetricFamily(metric, samples: rows.map(sample).map(MetricSample.init)))
    }

    /// A histogram has a series for each bucket, so it appears only after its first value.
    package mutating func write(_ metric: Metric, histograms rows: [(labels: Labels, histogram: Histogram)]) {
        let samples = rows.filter { $0.histogram.count > 0 }.map { MetricSample(labels: $0.labels, $0.histogram) }
        if !samples.isEmpty { write(MetricFamily(metric, samples: samples)) }
    }

    package mutating func write(_ metric: Metric, _ durations: DurationHistogram) {
        write(metric, histograms: [([], durations.snapshot)])
    }

    /// The page in UTF-8.
    package var bytes: [UInt8] {
        var page = TextPage()
        for family in families { page.append(family) }
        return page.bytes
    }

    package var text: String { String(decoding: bytes, as: UTF8.self) }

    /// A number as Prometheus prints it: integers without a fraction.
    package static func number(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
        if value == value.rounded() && value.magnitude < 1e15 { return String(Int64(value)) }
        return "\(value)"
    }
}

private struct TextPage {
    private(set) var bytes: [UInt8] = []

    mutating func append(_ family: MetricFamily) {
        let (name, help) = (family.name, Self.escape(family.metric.help, quotes: false))
        append("# HELP \(name) \(help)\n# TYPE \(name) \(family.metric.type.rawValue)\n")
        for sample in family.samples {
            guard let histogram = sample.histogram else {
                append(name, sample.labels, sample.value)
                continue
            }
            let bucket = name + "_bucket"
            for (bound, count) in histogram.cumulative + [(.infinity, histogram.count)] {
                append(bucket, sample.labels + [("le", Exposition.number(bound))], Double(count))
            }
            append(name + "_sum", sample.labels, histogram.sum)
            append(name + "_count", sample.labels, Double(histogram.count))
        }
    }

    private mutating func append(_ name: String, _ labels: MetricSample.Labels, _ value: Double) {
        append(name)
        for (index, label) in labels.enumerated() {
            append(index == 0 ? "{" : "\",")
            append(label.name)
            append("=\"")
            append(Self.escape(label.value, quotes: true))
        }
        append(labels.isEmpty ? " " : "\"} ")
        append(Exposition.number(value))
        bytes.append(UInt8(ascii: "\n"))
    }

    private mutating func append(_ text: String) {
        var text = text
        text.withUTF8 { bytes.append(contentsOf: $0) }
    }

    /// Label values escape quotes too; help texts do not.
    private static func escape(_ value: String, quotes: Bool) -> String {
        var value = value
        guard value.withUTF8({ $0.contains { $0 == 0x5C || $0 == 0x22 || $0 == 0x0A } }) else { return value }
        var out = ""
        for character in value.unicodeScalars {
            switch character {
            case "\\": out += "\\\\"
            case "\"" where quotes: out += "\\\""
            case "\n": out += "\\n"
            default: out.unicodeScalars.append(character)
            }
        }
        return out
    }
}
