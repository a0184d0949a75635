import MoonraftKVCodec
import MoonraftMVCC

/// All writes of a request. The reads of a rule see the store through them.
final class RequestWrites {
    /// The result of `kv.count` or `kv.stats`.
    struct Question: Hashable {
        let interval: KeyInterval
        let countsBytes: Bool
        let isUntracked: Bool
    }

    private var ops: [PluginOp]
    /// The positions of the writes of single keys, in the order of their keys, and those of the deletes of ranges.
    private let singles: [Int]
    private var ranges = OverlapIndex()
    /// A rule may ask the same for each key of a large delete.
    var totals: [Question: LiveTotal] = [:]

    init(_ ops: [PluginOp]) {
        self.ops = ops
        let writes = ops.indices.filter { ops[$0].changesKeys }
        singles = writes.filter { ops[$0].rangeEnd.isEmpty }.sorted { ops[$0].key.precedes(ops[$1].key) }
        for position in writes where !ops[position].rangeEnd.isEmpty {
            ranges.add(ops[position].interval, at: position)
        }
    }

    /// Those that touch an interval, in the order of the request. They include the branches that do not run.
    func writes(in interval: KeyInterval) -> [PluginOp] {
        let start = singles.partitionPoint { ops[$0].key.precedes(interval.from) }
        let inside = singles[start...].prefix { interval.contains(ops[$0].key) }
        return (inside + ranges.positions(in: interval).filter { ops[$0].touches(interval) }).sorted().map { ops[$0] }
    }

    /// Call it when a rule has edited the value of a put.
    ///
    /// - Parameter distance: of the put from the end of the operations.
    func replace(_ put: PluginOp, distance: Int) {
        ops[ops.count - distance] = put
        totals = [:]
    }
}
