// Prometheus's protobuf format (io.prometheus.client.MetricFamily), the only one that has native histograms.

import MoonraftKVCodec
import MoonraftMetrics

extension Exposition {
    var protobuf: [UInt8] {
        var page = ByteWriter()
        for family in families where !family.samples.isEmpty {
            let message = ByteWriter.encode(family.encode)
            page.varint(UInt64(message.count))
            page.raw(message)
        }
        return page.bytes
    }
}

extension MetricFamily {
    fileprivate func encode(into writer: inout ByteWriter) {
        let (type, field): (UInt64, UInt32) =
            switch metric.type {
            case .counter: (0, 3)
            case .gauge: (1, 2)
            case .histogram: (4, 7)
            }
        writer.string(1, name)
        writer.string(2, metric.help)
        writer.present(3, type)
        for sample in samples {
            writer.nested(4) { writer in
                for label in sample.labels {
                    writer.nested(1) {
                        $0.string(1, label.name)
                        $0.string(2, label.value)
                    }
                }
                writer.nested(field) { sample.histogram?.encode(into: &$0) ?? $0.double(1, sample.value) }
            }
        }
    }
}

extension Histogram {
    fileprivate func encode(into writer: inout ByteWriter) {
        // Prometheus rejects a histogram whose buckets do not add up, and a writer may have gone on between the two kinds.
        let total = native?.count ?? count
        writer.present(1, total)
        writer.double(2, sum)
        for (bound, count) in cumulative {
            writer.nested(3) {
                $0.present(1, min(count, total))
                $0.double(2, bound)
            }
        }
        guard let native else { return }
        writer.signed(5, native.schema)
        writer.double(6, native.zeroThreshold)
        writer.present(7, native.zeroCount)
        writer.buckets(native.negative, spans: 9, deltas: 10)
        writer.buckets(native.positive, spans: 12, deltas: 13)
    }
}

extension ByteWriter {
    /// Also writes 0, because the schema is proto2.
    fileprivate mutating func present(_ field: UInt32, _ value: UInt64) {
        tag(field, 0)
        varint(value)
    }

    fileprivate mutating func signed(_ field: UInt32, _ value: Int) {
        present(field, UInt64(bitPattern: Int64((value << 1) ^ (value >> 63))))
    }

    fileprivate mutating func double(_ field: UInt32, _ value: Double) {
        tag(field, 1)
        withUnsafeBytes(of: value.bitPattern.littleEndian) { raw($0) }
    }

    /// A span is a run of used buckets after a gap. Each count is the difference to the one before.
    fileprivate mutating func buckets(_ counts: [Int: UInt64], spans spanField: UInt32, deltas deltaField: UInt32) {
        var spans: [(gap: Int, length: UInt64)] = []
        var (next, before) = (0, UInt64(0))
        for (index, count) in counts.sorted(by: { $0.key < $1.key }) {
            if spans.isEmpty || index != next { spans.append((index - next, 0)) }
            spans[spans.count - 1].length += 1
            signed(deltaField, Int(truncatingIfNeeded: count &- before))
            (next, before) = (index + 1, count)
        }
        for span in spans {
            nested(spanField) {
                $0.signed(1, span.gap)
                $0.present(2, span.length)
            }
        }
    }
}
