// Counters and histograms with one writing thread and any number of readers.
//
// A single writer needs no atomic read-modify-write. A relaxed load and store compile to plain moves, so counting
// on the hot path is as cheap as an ordinary increment, without a data race.

import MoonraftBase
import Synchronization

/// A fixed number of 64-bit counters with one writing thread.
@usableFromInline package final class CounterArray: Sendable {
    // Unsafe: the pointer is set once, and its memory is only accessed through atomics.
    @usableFromInline nonisolated(unsafe) let cells: UnsafeMutablePointer<Atomic<UInt64>>
    @usableFromInline package let count: Int

    package init(count: Int) {
        self.count = count
        cells = .allocate(capacity: count)
        for index in 0..<count { (cells + index).initialize(to: Atomic(0)) }
    }

    deinit {
        cells.deinitialize(count: count)
        cells.deallocate()
    }

    /// Adds to a counter. Only the owning thread may call this.
    @inlinable @inline(__always)
    package func add(_ index: Int, _ amount: UInt64 = 1) {
        precondition(index >= 0 && index < count, "counter \(index) of \(count)")
        let value = cells[index].load(ordering: .relaxed)
        cells[index].store(value &+ amount, ordering: .relaxed)
    }

    /// Sets a gauge. Only the owning thread may call this.
    package func set(_ index: Int, _ value: UInt64) {
        precondition(index >= 0 && index < count, "counter \(index) of \(count)")
        cells[index].store(value, ordering: .relaxed)
    }

    /// The current value. Any thread.
    package subscript(index: Int) -> UInt64 {
        precondition(index >= 0 && index < count, "counter \(index) of \(count)")
        return cells[index].load(ordering: .relaxed)
    }
}

/// Exponential buckets as etcd declares them: `count` bounds that begin at `start` and grow by `factor`.
package struct HistogramBuckets: Sendable, Equatable {
    package let upperBounds: [Double]

    package init(start: Double, factor: Double, count: Int) {
        var bounds: [Double] = []
        var bound = start
        for _ in 0..<count {
            bounds.append(bound)
            bound *= factor
        }
        upperBounds = bounds
    }
}

/// A histogram of durations with one writing thread.
package final class DurationHistogram: Sendable {
    private let bounds: [Double]
    private let boundsNanoseconds: [UInt64]
    private let unitsPerSecond: Double
    // One cell per bucket, one for +Inf, and one for the sum in nanoseconds.
    private let cells: CounterArray
    private let scale: NativeScale
    private let nativeCells = CounterArray(count: NativeScale.cellCount)

    /// - Parameters:
    ///   - buckets: in seconds.
    ///   - unitsPerSecond: 1,000 for a series in milliseconds.
    package init(_ buckets: HistogramBuckets, unitsPerSecond: Double = 1) {
        self.unitsPerSecond = unitsPerSecond
        bounds = buckets.upperBounds.map { $0 * unitsPerSecond }
        boundsNanoseconds = buckets.upperBounds.map { UInt64($0 * 1e9) }
        cells = CounterArray(count: buckets.upperBounds.count + 2)
        scale = NativeScale(firstBound: bounds[0])
    }

    /// Counts one duration. Only the owning thread may call this.
    package func observe(_ duration: Duration) {
        let nanoseconds = UInt64(clamping: duration.wholeNanoseconds)
        var index = 0
        while index < boundsNanoseconds.count && nanoseconds > boundsNanoseconds[index] {
            index += 1
        }
        nativeCells.add(scale.cell(of: Double(nanoseconds) / 1e9 * unitsPerSecond))
        cells.add(index)
        cells.add(boundsNanoseconds.count + 1, nanoseconds)
    }

    /// A copy for the exposition. Its counts and its sum may differ slightly, because the writer continues.
    package var snapshot: Histogram {
        let counts = (0...bounds.count).map { cells[$0] }
        let isEmpty = counts.allSatisfy { $0 == 0 }
        return Histogram(
            bounds: bounds, counts: counts, sum: Double(cells[bounds.count + 1]) / 1e9 * unitsPerSecond,
            native: isEmpty ? nil : scale.buckets((0..<nativeCells.count).lazy.map { self.nativeCells[$0] }))
    }
}
