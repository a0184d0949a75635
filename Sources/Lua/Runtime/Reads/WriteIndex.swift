import MoonraftKVCodec
import MoonraftMVCC

/// Finds the writes of one key in a list that only grows. Without it, a script that reads and writes for each key of a large
/// lease would need quadratic time.
struct WriteIndex {
    /// A shorter list is searched as it is.
    static let minWrites = 32

    private var byKey: [HashedKey: [Int]] = [:]
    private var ranges = OverlapIndex()
    private(set) var count = 0

    /// Adds the writes that are new in the list.
    mutating func update(_ writes: ArraySlice<PluginOp>) {
        guard writes.count > count else { return }
        for position in count..<writes.count {
            if writes[position].rangeEnd.isEmpty {
                byKey[HashedKey(bytes: writes[position].key), default: []].append(position)
            } else {
                ranges.add(writes[position].interval, at: position)
            }
        }
        count = writes.count
    }

    /// The positions of the writes that may change a key, in ascending order.
    func positions(of key: [UInt8]) -> [Int] {
        let own = byKey[HashedKey(bytes: key)] ?? []
        return ranges.isEmpty ? own : (own + ranges.positions(in: KeyInterval(key))).sorted()
    }
}

/// Finds the writes that may touch an interval. Writes that overlap form a group, which is found as a whole.
struct OverlapIndex {
    /// Disjoint and ascending.
    private var groups: [(interval: KeyInterval, positions: [Int])] = []

    var isEmpty: Bool { groups.isEmpty }

    mutating func add(_ interval: KeyInterval, at position: Int) {
        if interval.isEmpty { return }
        let met = places(of: interval)
        let joined = groups[met].reduce(interval) { $0.joined(with: $1.interval) }
        groups[met] = [(joined, groups[met].flatMap(\.positions) + [position])]
    }

    /// In no particular order.
    func positions(in interval: KeyInterval) -> [Int] { groups[places(of: interval)].flatMap(\.positions) }

    private func places(of interval: KeyInterval) -> Range<Int> {
        let first = groups.partitionPoint { $0.interval.to.map { !interval.from.precedes($0) } ?? false }
        return first..<groups[first...].prefix { $0.interval.overlaps(interval) }.endIndex
    }
}

/// What a hook has found out about the operations of its request. Without it, a hook that asks about each of them would take
/// quadratic time. It does not hold the operations, because each edit would then copy them.
final class OperationIndex {
    /// Whether a branch runs, by its path. The hook's reads have the compares that lead there.
    var branches: [String: Bool] = [:]
    private var compares: [String: [PluginOp]]?
    /// Of the first operations, as far as the hook has come.
    private var byKey = WriteIndex()
    private var byRange = (index: OverlapIndex(), count: 0)

    /// A path without its last part; nil if it has only one.
    static func parent(of path: String) -> String? {
        path.utf8.lastIndex(of: UInt8(ascii: ".")).map { String(decoding: path.utf8[..<$0], as: UTF8.self) }
    }

    /// - Parameter transaction: its path, which is empty for the outermost one.
    func compares(of transaction: String, in ops: [PluginOp]) -> [PluginOp] {
        if compares == nil {
            compares = Dictionary(grouping: ops.filter { $0.kind == .compare }) {
                Self.parent(of: $0.path).flatMap(Self.parent) ?? ""
            }
        }
        return compares?[transaction] ?? []
    }

    /// The writes to a key or a range among the first operations, also in branches that do not run.
    func writes(to key: [UInt8], _ rangeEnd: [UInt8], in ops: ArraySlice<PluginOp>) -> [PluginOp] {
        let found = candidates(key, rangeEnd, in: ops).filter { $0 < ops.count }
        if found.isEmpty { return [] }
        let interval = KeyInterval(key, rangeEnd)
        return found.filter { ops[$0].changesKeys && ops[$0].touches(interval) }.map { ops[$0] }
    }

    private func candidates(_ key: [UInt8], _ rangeEnd: [UInt8], in ops: ArraySlice<PluginOp>) -> [Int] {
        if rangeEnd.isEmpty {
            byKey.update(ops)
            return byKey.positions(of: key)
        }
        for position in ops.indices.dropFirst(byRange.count) where ops[position].changesKeys {
            byRange.index.add(ops[position].interval, at: position)
        }
        byRange.count = max(byRange.count, ops.count)
        return byRange.index.positions(in: KeyInterval(key, rangeEnd)).sorted()
    }

    /// The operation may have another key now.
    func noteEdit(at position: Int) {
        if position < byKey.count { byKey = WriteIndex() }
        if position < byRange.count { byRange = (OverlapIndex(), 0) }
    }
}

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
