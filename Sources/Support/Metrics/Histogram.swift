import Glibc

package struct Histogram: Sendable, Equatable {
    package let bounds: [Double]
    /// Not cumulative. The last count is for the values above all bounds.
    package private(set) var counts: [UInt64]
    package private(set) var sum: Double
    /// The same values in Prometheus's native buckets; nil if they were not counted so.
    package var native: NativeBuckets?

    package init(bounds: [Double], counts: [UInt64], sum: Double, native: NativeBuckets? = nil) {
        self.bounds = bounds
        self.counts = counts
        self.sum = sum
        self.native = native
    }

    package var count: UInt64 { counts.reduce(0, &+) }
    package var mean: Double { count == 0 ? 0 : sum / Double(count) }

    /// Each bound with the number of values up to it.
    package var cumulative: [(bound: Double, count: UInt64)] {
        var total: UInt64 = 0
        return zip(bounds, counts).map { bound, count in
            total &+= count
            return (bound, total)
        }
    }

    package mutating func observe(_ value: Double) {
        counts[bounds.firstIndex { value <= $0 } ?? bounds.count] &+= 1
        sum += value
        native?.observe(value)
    }

    /// The number of values in the buckets that begin at `bound` or above.
    package func count(above bound: Double) -> UInt64 {
        zip(bounds, counts.dropFirst()).reduce(0) { $0 &+ ($1.0 >= bound ? $1.1 : 0) }
    }

    /// Interpolates within a bucket, as Prometheus does. Nil without values.
    package func quantile(_ share: Double) -> Double? {
        var rank = share * Double(count)
        for (index, bound) in bounds.enumerated() where counts[index] > 0 {
            let start = index == 0 ? 0 : bounds[index - 1]
            if rank <= Double(counts[index]) { return start + (bound - start) * rank / Double(counts[index]) }
            rank -= Double(counts[index])
        }
        return count == 0 ? nil : bounds.last
    }

    /// The values of both. Members of different releases may have different bounds; a bucket of `right` then counts
    /// in the bucket of `left` that holds its upper bound.
    package static func + (left: Self, right: Self) -> Self {
        var total = left
        total.native = nil
        total.sum += right.sum
        var index = 0
        for (bound, count) in zip(right.bounds + [.infinity], right.counts) {
            while index < left.bounds.count, left.bounds[index] < bound { index += 1 }
            total.counts[index] &+= count
        }
        return total
    }

    /// What was counted after `old`. A histogram that has begun again counts from zero.
    package func increase(since old: Self?) -> Self {
        guard let old, old.bounds == bounds, zip(counts, old.counts).allSatisfy(>=) else { return self }
        return Self(bounds: bounds, counts: zip(counts, old.counts).map(-), sum: max(0, sum - old.sum))
    }
}

/// The buckets of a native histogram. Bucket `i` holds the magnitudes up to 2^(i / 2^schema), and only used ones exist.
package struct NativeBuckets: Sendable, Equatable {
    /// Each bound is 9 % above the one before.
    fileprivate static let finestSchema = 3
    /// Beyond this number, each two neighbours become one. Even the whole range of a double fits at Prometheus's schema −4.
    private static let maxBuckets = 270

    package private(set) var schema = finestSchema
    /// Values up to this magnitude count as zero. The default is that of Prometheus's libraries.
    package fileprivate(set) var zeroThreshold = 0x1p-128
    package fileprivate(set) var zeroCount: UInt64 = 0
    package fileprivate(set) var positive: [Int: UInt64] = [:]
    package private(set) var negative: [Int: UInt64] = [:]

    package init() {}

    package var count: UInt64 { positive.values.reduce(zeroCount, &+) &+ negative.values.reduce(0, &+) }

    @inline(__always) fileprivate static func finestIndex(of magnitude: Double) -> Int {
        Int((log2(magnitude) * Double(1 << finestSchema)).rounded(.up))
    }

    /// The value must be finite.
    fileprivate mutating func observe(_ value: Double) {
        guard value.magnitude > zeroThreshold else { return zeroCount &+= 1 }
        let index = Self.index(Self.finestIndex(of: value.magnitude), coarserBy: Self.finestSchema - schema)
        if value > 0 { positive[index, default: 0] &+= 1 } else { negative[index, default: 0] &+= 1 }
        while positive.count + negative.count > Self.maxBuckets {
            func halved(_ buckets: [Int: UInt64]) -> [Int: UInt64] {
                Dictionary(buckets.map { (Self.index($0, coarserBy: 1), $1) }, uniquingKeysWith: &+)
            }
            (schema, positive, negative) = (schema - 1, halved(positive), halved(negative))
        }
    }

    private static func index(_ index: Int, coarserBy steps: Int) -> Int { (index + 1 << steps - 1) >> steps }
}

/// Native buckets as a fixed row of counters, for the path of a request. They span more than nine powers of ten.
package struct NativeScale: Sendable {
    package static let cellCount = 256

    /// The bucket of the first cell, which holds the values that count as zero.
    private let lowest: Int

    /// - Parameter firstBound: of the classic buckets. The cells begin at a thousandth of it.
    package init(firstBound: Double) { lowest = NativeBuckets.finestIndex(of: firstBound / 1000) }

    /// The last cell also holds all larger values.
    package func cell(of value: Double) -> Int {
        value > 0 ? min(max(NativeBuckets.finestIndex(of: value) - lowest, 0), Self.cellCount - 1) : 0
    }

    package func buckets(_ cells: some Sequence<UInt64>) -> NativeBuckets {
        var buckets = NativeBuckets()
        buckets.zeroThreshold = exp2(Double(lowest) / Double(1 << NativeBuckets.finestSchema))
        for (cell, count) in cells.enumerated() where count > 0 {
            if cell == 0 { buckets.zeroCount = count } else { buckets.positive[lowest + cell] = count }
        }
        return buckets
    }
}
