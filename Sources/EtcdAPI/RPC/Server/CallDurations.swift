import MoonraftMetrics

/// The durations of one loop's calls, by method and by whether the status was OK.
///
/// One count serves two sets of buckets: etcd's, which double from 1 ms to 8192 ms
/// (`etcd_server_request_duration_seconds`), and those of gRPC's Prometheus library, from 5 ms to 10 s
/// (`grpc_server_handling_seconds`). Each bucket of the first set contains at most one bound of the second, so two
/// cells per bucket are enough.
package struct CallDurations: Sendable {
    /// Buckets of the first set: up to 2^0, 2^1 … 2^13 ms, and one for longer calls.
    private static var bucketCount: Int { 15 }
    /// Two cells per bucket, and the sum in nanoseconds.
    private static var rowWidth: Int { bucketCount * 2 + 1 }

    private var cells: [UInt64]
    private let scale = NativeScale(firstBound: 0.001)
    /// The native buckets of each row; empty until it has counted a call.
    private var native: [[UInt64]]

    /// The bound of the second set inside a bucket of the first, in milliseconds.
    @inline(__always)
    private static func innerBound(_ bucket: Int) -> UInt64? {
        switch bucket {
        case 3: 5
        case 4: 10
        case 5: 25
        case 6: 50
        case 7: 100
        case 8: 250
        case 9: 500
        case 10: 1000
        case 12: 2500
        case 13: 5000
        case 14: 10_000
        default: nil
        }
    }

    init(methodCount: Int) {
        cells = Array(repeating: 0, count: methodCount * 2 * Self.rowWidth)
        native = Array(repeating: [], count: methodCount * 2)
    }

    @inline(__always)
    mutating func observe(_ method: MethodID, isOK: Bool, nanoseconds: UInt64) {
        let rounded = nanoseconds == 0 ? 0 : (nanoseconds - 1) / 1_000_000
        let bucket = min(Self.bucketCount - 1, UInt64.bitWidth - rounded.leadingZeroBitCount)
        let isAbove = Self.innerBound(bucket).map { rounded >= $0 } ?? false
        let number = method.rawValue * 2 + (isOK ? 1 : 0)
        if native[number].isEmpty { native[number] = Array(repeating: 0, count: NativeScale.cellCount) }
        native[number][scale.cell(of: Double(nanoseconds) / 1e9)] &+= 1
        let row = number * Self.rowWidth
        cells[row + bucket * 2 + (isAbove ? 1 : 0)] &+= 1
        cells[row + Self.rowWidth - 1] &+= nanoseconds
    }

    /// Sums the durations of two loops.
    package mutating func add(_ other: CallDurations) {
        while cells.count < other.cells.count { cells.append(0) }
        for index in other.cells.indices { cells[index] &+= other.cells[index] }
        while native.count < other.native.count { native.append([]) }
        for index in other.native.indices { native[index] = Self.sum(native[index], other.native[index]) }
    }

    private static func sum(_ left: [UInt64], _ right: [UInt64]) -> [UInt64] {
        left.isEmpty ? right : right.isEmpty ? left : zip(left, right).map(&+)
    }

    /// Whether a call of this method has ended. Most methods are never called, and their histograms need not be built.
    package func hasCalls(_ method: MethodID) -> Bool {
        cells.dropFirst(method.rawValue * 2 * Self.rowWidth).prefix(2 * Self.rowWidth).contains { $0 != 0 }
    }

    /// The histogram with etcd's buckets.
    package func doubling(_ method: MethodID, isOK: Bool) -> Histogram {
        let row = row(method, isOK: isOK)
        let bounds: [Double] = (0..<Self.bucketCount - 1).map { Double(1 << $0) / 1000 }
        let counts: [UInt64] = (0..<Self.bucketCount).map { (bucket: Int) in row[bucket * 2] &+ row[bucket * 2 + 1] }
        return Histogram(
            bounds: bounds, counts: counts,
            sum: Double(row[Self.rowWidth - 1]) / 1e9, native: scale.buckets(nativeRow(method, isOK: isOK)))
    }

    /// The histogram with the buckets of gRPC's library, for all statuses.
    package func decimal(_ method: MethodID) -> Histogram {
        let failed = row(method, isOK: false)
        let succeeded = row(method, isOK: true)
        let sum = failed[Self.rowWidth - 1] &+ succeeded[Self.rowWidth - 1]
        var bounds: [Double] = []
        var counts: [UInt64] = [0]
        for cell in 0..<Self.rowWidth - 1 {
            // An odd cell is above the inner bound of its bucket. The next bucket of this set begins there.
            if !cell.isMultiple(of: 2), let bound = Self.innerBound(cell / 2) {
                bounds.append(Double(bound) / 1000)
                counts.append(0)
            }
            counts[counts.count - 1] &+= failed[cell] &+ succeeded[cell]
        }
        let both = Self.sum(nativeRow(method, isOK: false), nativeRow(method, isOK: true))
        return Histogram(bounds: bounds, counts: counts, sum: Double(sum) / 1e9, native: scale.buckets(both))
    }

    private func nativeRow(_ method: MethodID, isOK: Bool) -> [UInt64] {
        native.dropFirst(method.rawValue * 2 + (isOK ? 1 : 0)).first ?? []
    }

    private func row(_ method: MethodID, isOK: Bool) -> [UInt64] {
        let start = (method.rawValue * 2 + (isOK ? 1 : 0)) * Self.rowWidth
        guard start + Self.rowWidth <= cells.count else { return Array(repeating: 0, count: Self.rowWidth) }
        return Array(cells[start..<start + Self.rowWidth])
    }
}

/// A part of the time of a call.
package enum CallStep: Int, CaseIterable, Sendable {
    /// Waiting for the event loop, for room in the log, or for other writes.
    case queue
    case plugins
    /// Waiting for a required audit record.
    case audit
    /// Waiting until the leader has confirmed a read.
    case readIndex
    /// The write and the sync of this member's log. It is a part of the replication.
    case sync
    /// From the proposal until the member knows that the entry is committed.
    case replication
    case apply

    package var name: String {
        switch self {
        case .queue: "queue"
        case .plugins: "plugins"
        case .audit: "audit"
        case .readIndex: "read index"
        case .sync: "sync"
        case .replication: "replication"
        case .apply: "apply"
        }
    }
}

/// Where the time of a call went, as far as its services have said so.
package struct CallSteps {
    private var nanoseconds = SIMD8<Int64>.zero

    package init() {}

    package mutating func add(_ other: CallSteps) { nanoseconds &+= other.nanoseconds }

    package subscript(step: CallStep) -> Duration { .nanoseconds(nanoseconds[step.rawValue]) }

    /// The time of all steps that follow each other.
    package var total: Duration { .nanoseconds(nanoseconds.wrappedSum() &- nanoseconds[CallStep.sync.rawValue]) }

    package mutating func add(_ step: CallStep, nanoseconds more: Int64) { nanoseconds[step.rawValue] &+= max(0, more) }
}
