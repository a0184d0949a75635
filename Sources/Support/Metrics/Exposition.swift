// Prometheus text exposition, format 0.0.4.

/// The type line of a metric family.
package enum MetricType: String, Sendable { case counter, gauge, histogram }

/// Builds the text of one scrape. Families appear in the order in which they are written. The format requires all
/// samples of a family to be written together.
package struct Exposition: Sendable {
    /// The name and the labels of a sample, encoded once for many scrapes.
    package struct Series: Sendable {
        fileprivate let name: String
        fileprivate let labels: [(String, String)]
        fileprivate let bytes: [UInt8]

        package init(_ name: String, labels: [(String, String)]) {
            var out = Exposition(capacity: 0)
            out.append(series: name, labels)
            self.name = name
            self.labels = labels
            bytes = out.bytes
        }
    }

    /// The page in UTF-8.
    package private(set) var bytes: [UInt8] = []
    package var text: String { String(decoding: bytes, as: UTF8.self) }

    /// - Parameter capacity: the expected size of the page in bytes.
    package init(capacity: Int = 32 << 10) { bytes.reserveCapacity(capacity) }

    /// Set if the samples become values instead of text.
    private var snapshot: MetricSnapshot?
    private var isCounter = false

    /// The samples that `write` would put on a page.
    package static func snapshot(of write: (inout Exposition) -> Void) -> MetricSnapshot {
        var out = Exposition(capacity: 0)
        out.snapshot = MetricSnapshot()
        write(&out)
        return out.snapshot ?? MetricSnapshot()
    }

    /// Starts a metric family.
    package mutating func family(_ name: String, _ type: MetricType, _ help: String) {
        guard snapshot == nil else { return isCounter = type == .counter }
        append("# HELP ")
        append(name)
        append(" ")
        append(Self.escape(help, quotes: false))
        append("\n# TYPE ")
        append(name)
        append(" \(type.rawValue)\n")
    }

    /// Writes a sample of the current family.
    package mutating func sample(_ name: String, labels: [(String, String)] = [], _ value: Double) {
        guard snapshot == nil else {
            if value != 0 || !isCounter { snapshot?.values[name, default: [:]][.init(labels: labels)] = value }
            return
        }
        append(series: name, labels)
        append(value: value)
    }

    /// The same for a series that is always present.
    package mutating func sample(_ series: Series, _ value: Double) {
        guard snapshot == nil else { return sample(series.name, labels: series.labels, value) }
        bytes += series.bytes
        append(value: value)
    }

    /// Writes the samples of a histogram: cumulative buckets, sum and count.
    package mutating func histogram(
        _ name: String, labels: [(String, String)] = [], bounds: [Double], counts: [UInt64],
        sum: Double
    ) {
        guard snapshot == nil else {
            let histogram = MetricSnapshot.Histogram(bounds: bounds, counts: counts, sum: sum)
            if histogram.count > 0 { snapshot?.histograms[name, default: [:]][.init(labels: labels)] = histogram }
            return
        }
        var total: UInt64 = 0
        // Everything before the bound is the same for all buckets.
        let start = Series("\(name)_bucket", labels: labels + [("le", "")]).bytes.dropLast("\"}".utf8.count)
        for (index, count) in counts.enumerated() {
            total &+= count
            bytes += start
            append(index < bounds.count ? Self.number(bounds[index]) : "+Inf")
            append("\"}")
            append(value: Double(total))
        }
        sample("\(name)_sum", labels: labels, sum)
        sample("\(name)_count", labels: labels, Double(total))
    }

    /// Appends lines that are already in this format.
    package mutating func append(_ lines: String) {
        var lines = lines
        lines.withUTF8 { bytes.append(contentsOf: $0) }
    }

    private mutating func append(series name: String, _ labels: [(String, String)]) {
        append(name)
        for (index, label) in labels.enumerated() {
            append(index == 0 ? "{" : "\",")
            append(label.0)
            append("=\"")
            append(Self.escape(label.1, quotes: true))
        }
        if !labels.isEmpty { append("\"}") }
    }

    private mutating func append(value: Double) {
        bytes.append(UInt8(ascii: " "))
        if value == 0 { bytes.append(UInt8(ascii: "0")) } else { append(Self.number(value)) }
        bytes.append(UInt8(ascii: "\n"))
    }

    /// A number as Prometheus prints it: integers without a fraction.
    package static func number(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
        if value == value.rounded() && value.magnitude < 1e15 { return String(Int64(value)) }
        return "\(value)"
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

/// The declaration of a metric family.
///
/// A component declares a metric where it writes it: `out.write(.gauge(name, help), value)`. If others read the metric, the
/// declaration becomes a static property in the same file. It prints as its name, so PromQL can interpolate it.
package struct Metric: Sendable, Hashable, CustomStringConvertible {
    package let name: String
    package let type: MetricType
    package let help: String

    package static func counter(_ name: String, _ help: String) -> Self { Self(name: name, type: .counter, help: help) }
    package static func gauge(_ name: String, _ help: String) -> Self { Self(name: name, type: .gauge, help: help) }
    package static func histogram(_ name: String, _ help: String) -> Self {
        Self(name: name, type: .histogram, help: help)
    }

    package var description: String { name }
}

// moonctl reads these from the page, and cannot import their component.
extension Metric {
    package static let databaseBytesInUse = gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.")
    package static let defragmentedBytes = gauge(
        "moonraft_defragmented_bytes",
        "Bytes of records that the defragmentation has copied, or the last one if none is active.")
}

// Each of these writes a whole family.
extension Exposition {
    package typealias Labels = [(String, String)]

    package mutating func write(_ metric: Metric, labels: Labels = [], _ value: Double) {
        family(metric)
        sample(metric.name, labels: labels, value)
    }

    package mutating func write(_ metric: Metric, _ value: some BinaryInteger) { write(metric, Double(value)) }

    package mutating func write(_ metric: Metric, _ isSet: Bool) { write(metric, isSet ? 1.0 : 0.0) }

    /// - Parameter unitsPerSecond: 1,000 for a series in milliseconds.
    package mutating func write(_ metric: Metric, _ durations: DurationHistogram, unitsPerSecond: Double = 1) {
        family(metric)
        let (counts, sum) = durations.snapshot
        let bounds = durations.buckets.upperBounds.map { $0 * unitsPerSecond }
        histogram(metric.name, bounds: bounds, counts: counts, sum: sum * unitsPerSecond)
    }

    /// One sample for each row.
    package mutating func write<Rows: Sequence>(
        _ metric: Metric, _ rows: Rows, _ sample: (Rows.Element) -> (labels: Labels, value: Double)
    ) {
        family(metric)
        for row in rows {
            let (labels, value) = sample(row)
            self.sample(metric.name, labels: labels, value)
        }
    }

    /// Starts a family whose samples follow one by one.
    package mutating func family(_ metric: Metric) { family(metric.name, metric.type, metric.help) }
}
