import MoonraftKVCodec
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftStateMachine

/// The store as plugins would have read it at an earlier revision. The keys that they would have derived are kept in memory.
final class PastStore {
    private static let maxTotals = 1024
    private static let maxChunkBytes = 256 << 10

    private let store: MVCCStore
    private let reader: any RecordReader
    private let view: PolicyStoreView
    /// Prefixes below which plugins would have written something that they do not derive.
    private let unknownPrefixes: [KeyInterval]
    /// The index has totals only for the present. These are counted once, and then follow the revisions.
    private var totals: [KeyInterval: LiveTotal] = [:]

    private(set) var revision: Int64 = 0
    var pinnedRevision: Int64 = 0
    var derived: DerivedKeys
    /// A key that seems not to exist yet.
    var hidden: PluginKeyValue?
    /// Whether a read has needed keys that plugins would have written, and that are unknown.
    var hasReadUnknownKeys = false
    /// Whether a read has failed, so that what has been concluded from it does not count.
    var hasFailed = false

    init(_ store: MVCCStore, reader: any RecordReader, plugins: [LoadedPlugin]) {
        self.store = store
        self.reader = reader
        view = PolicyStoreView(store: store, reader: reader) { _ in (nil, 0) }
        let writers = plugins.filter { $0.hooks.contains(.admitMutate) }
        unknownPrefixes = writers.flatMap(\.manifest.writes).map(KeyInterval.init(prefix:))
        derived = DerivedKeys(prefixes: writers.flatMap(\.derived).map(\.prefix))
    }

    /// Goes to a revision, and forgets all derived keys.
    func jump(to revision: Int64) {
        self.revision = revision
        totals = [:]
        derived = DerivedKeys(prefixes: derived.prefixes)
    }

    /// Goes to the revision that these writes of single keys have made.
    func advance(to next: Int64, by writes: [PluginOp]) {
        for write in writes {
            let intervals = totals.keys.filter { $0.contains(write.key) }
            guard !intervals.isEmpty else { continue }
            let growth = write.total &- (stored(write.key)?.total ?? LiveTotal())
            for interval in intervals { totals[interval]? &+= growth }
        }
        if hasFailed { totals = [:] }
        revision = next
    }

    /// Visits the stored pairs in order until `body` returns false. Unlike a range, this does not count the rest.
    func forEachPair(in interval: KeyInterval, at revision: Int64, keysOnly: Bool, _ body: (PluginKeyValue) -> Bool) {
        if interval.isEmpty { return }
        do {
            let cursor = try interval.from.withUnsafeBytes { key in
                try interval.rangeEnd.withUnsafeBytes { rangeEnd in
                    var query = RangeQuery(key: key, rangeEnd: rangeEnd)
                    query.revision = revision
                    query.keysOnly = keysOnly
                    return try RangeCursor(query, in: store)
                }
            }
            var bytes = 1
            while !cursor.isAtEnd {
                var writer = ByteWriter()
                try cursor.read(upTo: bytes, reader: reader, into: &writer)
                guard PolicyStoreView.pairs(writer.bytes, maxBytes: .max).keys.allSatisfy(body) else { return }
                bytes = min(2 * writer.count + 1, Self.maxChunkBytes)
            }
        } catch {
            hasFailed = true
        }
    }

    func hasKeys(in interval: KeyInterval, at revision: Int64) -> Bool {
        var hasKeys = false
        forEachPair(in: interval, at: revision, keysOnly: true) { _ in
            hasKeys = true
            return false
        }
        return hasKeys
    }

    private func stored(_ key: [UInt8]) -> PluginKeyValue? {
        var found: PluginKeyValue?
        forEachPair(in: KeyInterval(key), at: revision, keysOnly: false) { pair in
            found = pair
            return false
        }
        return found
    }

    private var readRevision: Int64 { pinnedRevision == 0 ? revision : pinnedRevision }

    /// Visits the pairs that a plugin sees.
    private func visit(_ interval: KeyInterval, keysOnly: Bool, _ body: (PluginKeyValue) -> Bool) {
        noteRead(of: interval)
        if derived.covers(interval.from) { return derived.forEachPair(in: interval, body) }
        forEachPair(in: interval, at: readRevision, keysOnly: keysOnly) { $0.key == hidden?.key || body($0) }
    }

    private func noteRead(of interval: KeyInterval) {
        if unknownPrefixes.contains(where: interval.overlaps) || (derived.isLost && derived.covers(interval.from)) {
            hasReadUnknownKeys = true
        }
    }
}

extension PastStore: PluginStoreView {
    var compactRevision: Int64 { store.compactRevision }

    func get(_ key: [UInt8]) -> PluginKeyValue? { range(key, [], limit: 1, maxBytes: .max, keysOnly: false).keys.first }

    func range(_ key: [UInt8], _ rangeEnd: [UInt8], limit: Int, maxBytes: Int, keysOnly: Bool)
        -> (keys: [PluginKeyValue], more: Bool)
    {
        var page = (keys: [PluginKeyValue](), more: false)
        var bytes = 0
        visit(KeyInterval(key, rangeEnd), keysOnly: keysOnly) { pair in
            bytes += pair.total.bytes
            page.more = page.keys.count >= limit || (bytes > maxBytes && !page.keys.isEmpty)
            if !page.more { page.keys.append(pair) }
            return !page.more
        }
        return page
    }

    func count(_ key: [UInt8], _ rangeEnd: [UInt8], limit: Int) -> Int {
        var count = 0
        visit(KeyInterval(key, rangeEnd), keysOnly: true) { _ in
            count += 1
            return count < limit
        }
        return min(count, limit)
    }

    func total(_ key: [UInt8], _ rangeEnd: [UInt8]) -> LiveTotal {
        let interval = KeyInterval(key, rangeEnd)
        var total = LiveTotal()
        func add(_ pair: PluginKeyValue) -> Bool {
            total &+= pair.total
            return true
        }
        guard !derived.covers(key), !rangeEnd.isEmpty else {
            visit(interval, keysOnly: false, add)
            return total
        }
        noteRead(of: interval)
        if let known = totals[interval] {
            total = known
        } else {
            forEachPair(in: interval, at: revision, keysOnly: false, add)
            if totals.count == Self.maxTotals { totals = [:] }
            if !hasFailed { totals[interval] = total }
        }
        if let hidden, interval.contains(hidden.key) { total &-= hidden.total }
        return total
    }

    func first(_ key: [UInt8], _ rangeEnd: [UInt8], by order: PluginOrder, descending: Bool) -> PluginKeyValue? {
        noteRead(of: KeyInterval(key, rangeEnd))
        // Derived keys have no revisions.
        if derived.covers(key) { hasReadUnknownKeys = true }
        view.pinnedRevision = readRevision
        let pair = view.first(key, rangeEnd, by: order, descending: descending)
        if pair == nil, hasKeys(in: KeyInterval(key, rangeEnd), at: readRevision) { hasFailed = true }
        return pair
    }

    func written(_ revision: Int64) -> (after: Double?, before: Double) { view.written(revision) }
    func lease(_ id: Int64) -> PluginLease.Lookup { .unknown }
    func state(of derived: DerivedPrefix, plugin: String) -> DerivedState { .ready }
}

extension PluginKeyValue {
    var total: LiveTotal { LiveTotal(keys: 1, bytes: key.count + value.count) }
}

extension PluginOp {
    /// What its key takes after this write.
    var total: LiveTotal { kind == .put ? LiveTotal(keys: 1, bytes: key.count + value.count) : LiveTotal() }
}

// The state machine evaluates preconditions on the present state only. These are its rules (ApplyPreconditions.swift) for a
// revision of the past.

extension PastStore {
    enum Answer: Equatable {
        case known(Bool)
        case unknown(Finding.Unknown)
    }

    private static let maxComparedKeys = 10_000

    /// - Parameter writes: of single keys, in their order, and then those that plugins have added.
    func holds(_ precondition: Precondition, for writes: [PluginOp]) -> Answer {
        let own = writes.count { $0.author == nil }
        let position: Int? =
            switch precondition.operation {
            case .own(let path)?: writes.prefix(own).firstIndex { $0.path == path }
            case .added(let index)?: own + index
            case nil: nil
            }
        let answers = precondition.alternatives.map { holds($0, for: writes, after: writes.prefix(position ?? 0)) }
        return answers.first { $0 == .known(true) } ?? answers.first { $0 != .known(false) } ?? .known(false)
    }

    private func holds(_ condition: Condition, for writes: [PluginOp], after earlier: ArraySlice<PluginOp>) -> Answer {
        let interval = KeyInterval(condition.key, condition.rangeEnd)
        let inside = writes.lazy.filter { interval.contains($0.key) }
        switch condition.kind {
        case .compare: return condition.operand.withUnsafeBytes { holds(comparison: $0, after: earlier) }
        case .present, .absent:
            let pairs = pairs(in: interval, after: earlier, limit: earlier.count + 1, keysOnly: true).keys
            return .known(pairs.isEmpty == (condition.kind == .absent))
        case .oldest:
            guard let holder = get(condition.operand) else { return .known(false) }
            let oldest = first(condition.key, condition.rangeEnd, by: .createRevision, descending: false)
            return .known(holder.createRevision <= oldest?.createRevision ?? .max)
        case .deletesAtMost: return .known(inside.count { $0.kind == .deleteRange } <= condition.limit)
        case .leaseAtMost:
            let puts = inside.filter { $0.kind == .put }
            if puts.contains(where: { $0.ttl > condition.limit || ($0.ttl == 0 && $0.lease == 0) }) {
                return .known(false)
            }
            return puts.allSatisfy { $0.ttl > 0 } ? .known(true) : .unknown(.lease)
        case .keysAtMost, .keysAtLeast, .bytesAtMost:
            // A key that exists already is not to blame for the size of its range.
            if hidden != nil { return .known(true) }
            let growth = inside.reduce(LiveTotal()) { $0 &+ $1.total &- (get($1.key)?.total ?? LiveTotal()) }
            let sign = condition.kind == .keysAtLeast ? -1 : 1
            let measure: KeyPath<LiveTotal, Int> = condition.kind == .bytesAtMost ? \.bytes : \.keys
            if sign * growth[keyPath: measure] <= 0 { return .known(true) }
            let after = (total(condition.key, condition.rangeEnd) &+ growth)[keyPath: measure]
            return .known(sign > 0 ? after <= condition.limit : after >= condition.limit)
        }
    }

    private func holds(comparison: UnsafeRawBufferPointer, after earlier: ArraySlice<PluginOp>) -> Answer {
        guard let compare = try? CompareView(comparison) else { return .known(false) }
        let (pairs, more) = pairs(
            in: KeyInterval(compare.key.array, compare.rangeEnd.array), after: earlier, limit: Self.maxComparedKeys,
            keysOnly: compare.target != CompareTarget.value)
        let holds = pairs.allSatisfy { pair in
            var record = KeyValueView()
            record.createRevision = pair.createRevision
            record.modRevision = pair.modRevision
            record.version = pair.version
            record.lease = pair.lease
            return pair.value.withUnsafeBytes {
                record.value = $0
                return Comparison.holds(compare, record)
            }
        }
        if holds && more { return .unknown(.wideRange) }
        return .known(pairs.isEmpty ? Comparison.holdsForNothing(compare) : holds)
    }

    /// The first pairs of an interval, changed by the earlier writes of the same revision. They are in no order.
    private func pairs(in interval: KeyInterval, after earlier: ArraySlice<PluginOp>, limit: Int, keysOnly: Bool)
        -> (keys: [PluginKeyValue], more: Bool)
    {
        var page = range(interval.from, interval.rangeEnd, limit: limit, maxBytes: 16 << 20, keysOnly: keysOnly)
        for write in earlier where write.interval.overlaps(interval) {
            let old = page.keys.first { $0.key == write.key }
            page.keys.removeAll { write.interval.contains($0.key) }
            guard write.kind == .put else { continue }
            page.keys.append(
                PluginKeyValue(
                    key: write.key, value: write.value, createRevision: old?.createRevision ?? revision + 1,
                    modRevision: revision + 1, version: (old?.version ?? 0) + 1, lease: write.lease))
        }
        return page
    }
}
