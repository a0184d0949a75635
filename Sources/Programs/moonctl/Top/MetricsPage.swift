import MoonraftGoText
import MoonraftMetrics

/// The series of a `/metrics` page, in the text format of Prometheus.
struct MetricsPage: Sendable {
    struct Series: Sendable, Equatable {
        var labels: [String: String] = [:]
        var value: Double
    }

    private var families: [String: [Series]] = [:]

    /// Skips lines that are malformed, so that a future format cannot hide everything else.
    /// - Parameter names: the series that are wanted. The page has many others.
    init(_ bytes: [UInt8], names: Set<String>) {
        for line in bytes.split(separator: UInt8(ascii: "\n")) where line.first != UInt8(ascii: "#") {
            let end = line.firstIndex { $0 == UInt8(ascii: "{") || $0 == UInt8(ascii: " ") } ?? line.endIndex
            let name = String(decoding: line[..<end], as: UTF8.self)
            guard names.contains(name), let series = Self.series(line[end...]) else { continue }
            families[name, default: []].append(series)
        }
    }

    /// All series with this name.
    subscript(name: String) -> [Series] { families[name] ?? [] }

    /// The sum of all series with this name. Nil if there are none.
    func sum(_ name: String) -> Double? { families[name].map { $0.reduce(0) { $0 + $1.value } } }

    /// The sum as a whole number. Nil also if it cannot be one.
    func count(_ name: String) -> UInt64? { sum(name).flatMap { UInt64(exactly: $0.rounded()) } }

    /// The sum of the series of a histogram that have these labels.
    func histogram(_ name: String, _ labels: [String: String] = [:]) -> MetricSnapshot.Histogram {
        func matching(_ suffix: String) -> [Series] {
            self[name + suffix].filter { series in labels.allSatisfy { series.labels[$0.key] == $0.value } }
        }
        var cumulative: [Double: UInt64] = [.infinity: 0]
        for series in matching("_bucket") {
            guard let bound = series.labels["le"].flatMap(Double.init), !bound.isNaN else { continue }
            cumulative[bound, default: 0] &+= UInt64(exactly: series.value.rounded()) ?? 0
        }
        let buckets = cumulative.sorted { $0.key < $1.key }
        let totals = buckets.map(\.value)
        return MetricSnapshot.Histogram(
            bounds: buckets.dropLast().map(\.key), counts: zip(totals, [0] + totals).map { $0 - min($0, $1) },
            sum: matching("_sum").reduce(0) { $0 + $1.value })
    }

    /// Reads `{a="b",…} 1.5`, or only the number.
    private static func series(_ line: ArraySlice<UInt8>) -> Series? {
        var rest = line
        var series = Series(value: 0)
        if rest.first == UInt8(ascii: "{") {
            rest.removeFirst()
            while let first = rest.first, first != UInt8(ascii: "}") {
                if first == UInt8(ascii: ",") { rest.removeFirst() }
                guard let equals = rest.firstIndex(of: UInt8(ascii: "=")) else { return nil }
                let label = String(decoding: rest[..<equals], as: UTF8.self)
                rest = rest[(equals + 1)...]
                // Labels have the escapes of Go's strings.
                guard let value = QuotedText.take(&rest) else { return nil }
                series.labels[label] = String(decoding: value, as: UTF8.self)
            }
            if rest.popFirst() == nil { return nil }
        }
        let words = rest.split(separator: UInt8(ascii: " "))
        guard let text = words.first, let value = Double(String(decoding: text, as: UTF8.self)) else { return nil }
        series.value = value
        return series
    }
}
