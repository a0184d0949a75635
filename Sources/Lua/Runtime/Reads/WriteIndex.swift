import MoonraftKVCodec
import MoonraftMVCC

/// Finds the writes of one key in a list that only grows. Without it, a script that reads and writes for each key of a large
/// lease would need quadratic time.
struct WriteIndex {
    /// A shorter list is searched as it is.
    static let minWrites = 32

    private var byKey: [HashedKey: [Int]] = [:]
    private(set) var ranges = OverlapIndex()
    private(set) var count = 0

    /// Adds the writes that are new in the list.
    mutating func update(_ writes: ArraySlice<PluginOp>) {
        guard writes.count > count else { return }
        for position in count..<writes.count {
            if writes[position].rangeEnd.isEmpty {
                byKey[HashedKey(bytes: writes[position].key), default: []].append(position)
            } else {
                ranges.add(position, of: writes)
            }
        }
        count = writes.count
    }

    /// The writes that may change a key, in their order.
    func entries(of key: [UInt8]) -> [OverlapIndex.Entry] {
        let own = (byKey[HashedKey(bytes: key)] ?? []).map { OverlapIndex.Entry(position: $0) }
        return ranges.isEmpty ? own : (own + ranges.entries(in: KeyInterval(key))).sorted { $0.position < $1.position }
    }
}

/// Finds the writes that may touch an interval. Writes that overlap form a group, which is found as a whole.
///
/// Overlapping deletes in one branch of a client's transaction become one. That changes no result, because a transaction that
/// puts a key between two such deletes is rejected.
struct OverlapIndex {
    struct Entry {
        let position: Int
        /// What a delete covers together with the earlier ones that it stands for.
        var joined: KeyInterval?

        func write(in ops: ArraySlice<PluginOp>) -> PluginOp {
            var op = ops[position]
            if let joined { (op.key, op.rangeEnd) = (joined.from, joined.rangeEnd) }
            return op
        }
    }

    /// Disjoint and ascending.
    private var groups: [(interval: KeyInterval, entries: [Entry])] = []
    /// The position of the last delete that stands for earlier ones. The index cannot describe the writes before it any more.
    private(set) var lastJoin = -1

    var isEmpty: Bool { groups.isEmpty }

    mutating func add(_ position: Int, of ops: ArraySlice<PluginOp>) {
        let op = ops[position]
        let interval = op.interval
        if interval.isEmpty { return }
        let met = places(of: interval)
        var entry = Entry(position: position)
        var entries = groups[met].flatMap(\.entries)
        entries.removeAll { other in
            let earlier = other.write(in: ops)
            guard op.isClientsDelete, earlier.isClientsDelete, earlier.touches(interval),
                OperationIndex.parent(of: earlier.path) == OperationIndex.parent(of: op.path)
            else { return false }
            entry.joined = (entry.joined ?? interval).joined(with: earlier.interval)
            return true
        }
        if entry.joined != nil { lastJoin = position }
        groups[met] = [(groups[met].reduce(interval) { $0.joined(with: $1.interval) }, entries + [entry])]
    }

    /// In no particular order.
    func entries(in interval: KeyInterval) -> [Entry] { groups[places(of: interval)].flatMap(\.entries) }

    private func places(of interval: KeyInterval) -> Range<Int> {
        let first = groups.partitionPoint { $0.interval.ends(before: interval) }
        return first..<groups[first...].prefix { $0.interval.overlaps(interval) }.endIndex
    }
}

extension PluginOp { fileprivate var isClientsDelete: Bool { kind == .deleteRange && author == nil } }

extension KeyInterval {
    func ends(before other: KeyInterval) -> Bool { to.map { !other.from.precedes($0) } ?? false }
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
        let found = candidates(key, rangeEnd, in: ops).filter { $0.position < ops.count }
        if found.isEmpty { return [] }
        let interval = KeyInterval(key, rangeEnd)
        return found.map { $0.write(in: ops) }.filter { $0.changesKeys && $0.touches(interval) }
    }

    private func candidates(_ key: [UInt8], _ rangeEnd: [UInt8], in ops: ArraySlice<PluginOp>) -> [OverlapIndex.Entry] {
        if rangeEnd.isEmpty {
            if byKey.ranges.lastJoin >= ops.count { byKey = WriteIndex() }
            byKey.update(ops)
            return byKey.entries(of: key)
        }
        if byRange.index.lastJoin >= ops.count { byRange = (OverlapIndex(), 0) }
        for position in ops.indices.dropFirst(byRange.count) where ops[position].changesKeys {
            byRange.index.add(position, of: ops)
        }
        byRange.count = max(byRange.count, ops.count)
        return byRange.index.entries(in: KeyInterval(key, rangeEnd)).sorted { $0.position < $1.position }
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
        for position in writes where !ops[position].rangeEnd.isEmpty { ranges.add(position, of: ops[...]) }
    }

    /// Those that touch an interval, in the order of the request. They include the branches that do not run.
    func writes(in interval: KeyInterval) -> [PluginOp] {
        let start = singles.partitionPoint { ops[$0].key.precedes(interval.from) }
        let inside = singles[start...].prefix { interval.contains(ops[$0].key) }
        let entries = inside.map { OverlapIndex.Entry(position: $0) } + ranges.entries(in: interval)
        return entries.sorted { $0.position < $1.position }.map { $0.write(in: ops[...]) }.filter {
            $0.touches(interval)
        }
    }

    /// Call it when a rule has edited the value of a put.
    ///
    /// - Parameter distance: of the put from the end of the operations.
    func replace(_ put: PluginOp, distance: Int) {
        ops[ops.count - distance] = put
        totals = [:]
    }
}
