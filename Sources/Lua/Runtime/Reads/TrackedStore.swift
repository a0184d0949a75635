import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine

/// The store as one script reads it: at the revision of its request, below the pending writes of other requests and the
/// script's own writes. It records what the script has seen.
struct TrackedStore {
    enum Failure: Error {
        /// The script must run again, on applied writes only and at a new revision.
        case needsAppliedState
        case tooManyReads
        case rangeTooWide
        case compareTooWide
        /// The script needs the revisions of keys that its request writes.
        case hasNoRevisions
        /// The script has asked for a revision that the store does not have.
        case noSuchRevision
    }

    static let maxRangeKeys = 100
    static let maxRangeBytes = 1 << 20

    let store: any PluginStoreView
    /// Nil if the script reads the newest revision, and nothing is recorded.
    let reads: ReadSet?
    /// An earlier revision that the script has asked for.
    var pastRevision: Int64?
    /// The id of the plugin; nil if its decisions have no effect, so its reads must not cause conflicts.
    var reader: String?
    var pending: PendingWrites?
    /// The operations of the request.
    let ops: [PluginOp]
    let operations: OperationIndex
    /// For a rule: the writes of the request, which lie below ``ownWrites``.
    var requestWrites: RequestWrites?
    /// The writes of this request that the script sees, in their order.
    var ownWrites: [PluginOp] = [] { didSet { ownIndex = nil } }
    /// Nil if there are few of them.
    var ownIndex: WriteIndex?
    /// Whether it comes from ``untracked``. Its results must not stand in for those of the hook's other reads.
    var isUntracked = false

    var revision: Int64 { reads?.revision ?? store.revision }

    /// The same store for a read that may be outdated at apply. It sees only applied writes.
    var untracked: TrackedStore {
        var store = self
        store.reader = nil
        store.pending = nil
        store.isUntracked = true
        return store
    }

    /// The store as it was at a revision. The past cannot change, so nothing is tracked.
    func at(_ revision: Int64) -> TrackedStore {
        var store = untracked
        store.pastRevision = revision
        store.ownWrites = []
        store.requestWrites = nil
        return store
    }

    /// The store as the operation at this position finds it, in a key or a range.
    func before(operation position: Int, _ key: [UInt8], _ end: [UInt8], endsLease: Bool) -> TrackedStore {
        // The keys of a lease differ from each other.
        if endsLease && ops[position].author == nil { return self }
        var store = self
        store.ownWrites = operations.writes(to: key, end, in: ops[..<position])
        return store
    }

    // MARK: Pairs

    func get(_ key: [UInt8]) throws(Failure) -> PluginKeyValue? {
        if !ownWrites.isEmpty || requestWrites != nil,
            let write = try writes(in: KeyInterval(key), isOneKey: true).last
        {
            return write.kind == .put ? try pair(after: write) : nil
        }
        if pending?.mayChange(key) == true {
            return try before(key, [], limit: 1, keysOnly: false, maxBytes: .max).keys.first
        }
        let pair = try pinned { store.get(key) }
        try track(key, [], .unchanged(keys: pair == nil ? 0 : 1, since: revision))
        return pair
    }

    func range(_ key: [UInt8], _ end: [UInt8], limit: Int, keysOnly: Bool, maxBytes: Int = maxRangeBytes)
        throws(Failure) -> Overlay.Page
    {
        let interval = KeyInterval(key, end)
        return try overlay(of: interval, isOneKey: end.isEmpty).read(from: key, limit: limit, maxBytes: maxBytes) {
            from, limit throws(Failure) in
            guard interval.contains(from) else { return ([], false) }
            return try before(from, end, limit: limit, keysOnly: keysOnly, maxBytes: maxBytes)
        }
    }

    /// All keys of an interval before the request, as one tracked read.
    func allKeys(in interval: KeyInterval, limit: Int) throws(Failure) -> [[UInt8]] {
        let key = interval.from
        let end = interval.rangeEnd
        let pairs = try settled(key, end) {
            store.range(key, end, limit: limit + 1, maxBytes: .max, keysOnly: true).keys
        }
        guard pairs.count <= limit else { throw .rangeTooWide }
        try track(key, end, .unchanged(keys: pairs.count, since: revision))
        return pairs.map(\.key)
    }

    private func overlay(of interval: KeyInterval, isOneKey: Bool) throws(Failure) -> Overlay {
        var overlay = Overlay()
        for op in try writes(in: interval, isOneKey: isOneKey) {
            if op.kind == .put {
                overlay.put(try pair(after: op))
            } else {
                overlay.delete(op.key, op.rangeEnd)
            }
        }
        return overlay
    }

    /// The writes of the request that the script sees in an interval, in their order.
    private func writes(in interval: KeyInterval, isOneKey: Bool) throws(Failure) -> [PluginOp] {
        var writes: [PluginOp] = []
        for op in requestWrites?.writes(in: interval) ?? [] where try runs(op.path) { writes.append(op) }
        return try writes + ownWrites(in: interval, isOneKey: isOneKey)
    }

    /// The own writes that run and touch an interval. For one key, only the last one counts.
    private func ownWrites(in interval: KeyInterval, isOneKey: Bool) throws(Failure) -> [PluginOp] {
        var found: [PluginOp] = []
        let indexed = isOneKey ? ownIndex?.entries(of: interval.from) : nil
        for entry in (indexed ?? ownWrites.indices.map { OverlapIndex.Entry(position: $0) }).reversed() {
            let write = entry.write(in: ownWrites[...])
            guard write.touches(interval), try runs(write.path) else { continue }
            found.append(write)
            if isOneKey { break }
        }
        return found.reversed()
    }

    private func pair(after put: PluginOp) throws(Failure) -> PluginKeyValue {
        var pair = PluginKeyValue(
            key: put.key, value: put.value, createRevision: 0, modRevision: 0, version: 0, lease: put.lease)
        guard put.ignoreValue || put.ignoreLease,
            let old = try before(put.key, [], limit: 1, keysOnly: false, maxBytes: .max).keys.first
        else { return pair }
        if put.ignoreLease && old.isPending { throw .needsAppliedState }
        if put.ignoreValue { pair.value = old.value }
        if put.ignoreLease { pair.lease = old.lease }
        return pair
    }

    /// A range as it is before the request.
    private func before(_ key: [UInt8], _ end: [UInt8], limit: Int, keysOnly: Bool, maxBytes: Int)
        throws(Failure) -> Overlay.Page
    {
        let changes = try pendingChanges(key, end)
        var overlay = Overlay()
        for (key, change, _) in changes {
            guard case .put(let value) = change else {
                overlay.delete(key)
                continue
            }
            var pair = PluginKeyValue(key: key, value: value, createRevision: 0, modRevision: 0, version: 0)
            pair.isPending = true
            overlay.put(pair)
        }
        let page = try overlay.read(from: key, limit: limit, maxBytes: maxBytes) {
            from, limit throws(Failure) in
            try pinned { store.range(from, end, limit: limit, maxBytes: maxBytes, keysOnly: keysOnly) }
        }
        // Keys behind the last one that the script has got may change.
        guard let seenEnd = page.more ? page.keys.last.map({ $0.key + [0] }) : end else { return page }
        let seen = KeyInterval(key, seenEnd)
        let relevant = changes.filter { seen.contains($0.key) }
        for (_, change, ticket) in relevant {
            if case .unknown = change { throw .needsAppliedState }
            if reader != nil { reads?.dependencies.insert(ticket) }
        }
        if relevant.isEmpty {
            try track(key, seenEnd, .unchanged(keys: page.keys.count, since: revision))
            return page
        }
        if !end.isEmpty || page.keys.isEmpty { try track(key, seenEnd, .keys(page.keys.count)) }
        for pair in page.keys {
            try track(pair.key, [], pair.isPending ? .value(pair.value) : .unchanged(keys: 1, since: revision))
        }
        return page
    }

    // MARK: Whole ranges. For a hook, these describe the store before the request.

    func count(_ key: [UInt8], _ end: [UInt8], limit: Int) throws(Failure) -> Int {
        if let after = try totalAfterRequest(KeyInterval(key, end), countsBytes: false) {
            return min(after.keys, limit)
        }
        return try countBefore(key, end, limit: limit)
    }

    func total(_ key: [UInt8], _ end: [UInt8]) throws(Failure) -> LiveTotal {
        if let after = try totalAfterRequest(KeyInterval(key, end), countsBytes: true) { return after }
        return try totalBefore(key, end)
    }

    /// Nil unless a rule asks, and the request writes there.
    private func totalAfterRequest(_ interval: KeyInterval, countsBytes: Bool) throws(Failure) -> LiveTotal? {
        guard let requestWrites else { return nil }
        // The own writes change from one call of a rule to the next, but the total below them is found once.
        let question = RequestWrites.Question(interval: interval, countsBytes: countsBytes, isUntracked: isUntracked)
        var layer = self
        var below = self
        if ownWrites.isEmpty {
            if let known = requestWrites.totals[question] { return known }
            below.requestWrites = nil
        } else {
            layer.requestWrites = nil
            below.ownWrites = []
        }
        let overlay = try layer.overlay(of: interval, isOneKey: false)
        if overlay.isEmpty { return try below.totalAfterRequest(interval, countsBytes: countsBytes) }
        let total = try below.total(of: interval, under: overlay, countsBytes: countsBytes)
        if ownWrites.isEmpty { requestWrites.totals[question] = total }
        return total
    }

    private func total(of interval: KeyInterval, under overlay: Overlay, countsBytes: Bool) throws(Failure) -> LiveTotal
    {
        var sum = LiveTotal()
        func add(_ sign: Int, range: KeyInterval) throws(Failure) {
            let key = range.from
            let end = range.rangeEnd
            let part = try countsBytes ? total(key, end) : LiveTotal(keys: count(key, end, limit: .max))
            sum.keys += sign * part.keys
            sum.bytes += sign * part.bytes
        }
        func add(_ sign: Int, pair: PluginKeyValue) {
            sum.keys += sign
            sum.bytes += sign * (pair.key.count + pair.value.count)
        }
        try add(1, range: interval)
        let gone = overlay.deletedRanges.compactMap(interval.intersection)
        for range in gone { try add(-1, range: range) }
        for (key, new) in overlay.pairs {
            if let new { add(1, pair: new) }
            if gone.contains(where: { $0.contains(key) }) { continue }
            for old in try range(key, [], limit: 1, keysOnly: !countsBytes, maxBytes: .max).keys { add(-1, pair: old) }
        }
        return sum
    }

    private func countBefore(_ key: [UInt8], _ end: [UInt8], limit: Int) throws(Failure) -> Int {
        let count = try settled(key, end) { store.count(key, end, limit: limit) }
        try track(key, end, count < limit ? .keys(count) : .keysAtLeast(count))
        return count
    }

    private func totalBefore(_ key: [UInt8], _ end: [UInt8]) throws(Failure) -> LiveTotal {
        let total = try settled(key, end) { store.total(key, end) }
        try track(key, end, .size(keys: total.keys, bytes: total.bytes))
        return total
    }

    /// - Parameter keys: the result of ``count(_:_:limit:)``.
    func first(_ key: [UInt8], _ end: [UInt8], of keys: Int, by order: PluginOrder, descending: Bool)
        throws(Failure) -> PluginKeyValue?
    {
        if requestWrites != nil, try !overlay(of: KeyInterval(key, end), isOneKey: false).isEmpty {
            throw .hasNoRevisions
        }
        try track(key, end, .unchanged(keys: keys, since: revision))
        return try settled(key, end) { store.first(key, end, by: order, descending: descending) }
    }

    // MARK: Branches

    /// Whether the operation with this path runs. The compares on its way become reads of the script.
    func runs(_ path: String) throws(Failure) -> Bool {
        guard let branch = OperationIndex.parent(of: path) else { return true }
        if !isUntracked, let known = operations.branches[branch] { return known }
        let transaction = OperationIndex.parent(of: branch) ?? ""
        var result = try runs(transaction)
        if result, !branch.hasSuffix("compare") {
            var succeeds = true
            for compare in operations.compares(of: transaction, in: ops) where succeeds {
                succeeds = try holds(compare)
            }
            result = succeeds == branch.hasSuffix("success")
        }
        if !isUntracked { operations.branches[branch] = result }
        return result
    }

    private func holds(_ compare: PluginOp) throws(Failure) -> Bool {
        let (pairs, more) = try before(
            compare.key, compare.rangeEnd, limit: Self.maxRangeKeys, keysOnly: compare.target != .value,
            maxBytes: .max)
        if more { throw .compareTooWide }
        if compare.target != .value && pairs.contains(where: \.isPending) { throw .needsAppliedState }
        if pairs.isEmpty && compare.target == .value { return false }
        let missing = PluginKeyValue(key: [], value: [], createRevision: 0, modRevision: 0, version: 0)
        return (pairs.isEmpty ? [missing] : pairs).allSatisfy(compare.holds)
    }

    // MARK: Tracking

    private func pendingChanges(_ key: [UInt8], _ end: [UInt8]) throws(Failure)
        -> [(key: [UInt8], change: PendingWrites.Change, ticket: UInt64)]
    {
        guard let pending else { return [] }
        guard let changes = pending.changes(in: KeyInterval(key, end)) else { throw .needsAppliedState }
        return changes
    }

    /// Reads a range that no pending write changes.
    private func settled<Result>(_ key: [UInt8], _ end: [UInt8], _ read: () -> Result) throws(Failure) -> Result {
        guard try pendingChanges(key, end).isEmpty else { throw .needsAppliedState }
        return try pinned(read)
    }

    private func pinned<Result>(_ read: () -> Result) throws(Failure) -> Result {
        guard let revision = pastRevision ?? reads?.revision else { return read() }
        if revision > self.revision { throw .noSuchRevision }
        store.pinnedRevision = revision
        defer { store.pinnedRevision = 0 }
        let result = read()
        if store.compactRevision > revision { throw pastRevision == nil ? .needsAppliedState : .noSuchRevision }
        return result
    }

    private func track(_ key: [UInt8], _ end: [UInt8], _ expectation: TrackedRead.Expectation) throws(Failure) {
        guard let reads, let reader else { return }
        guard reads.add(TrackedRead(key, end, expectation), by: reader) else { throw .tooManyReads }
    }
}

extension PluginOp {
    /// Whether a pair passes this compare.
    fileprivate func holds(for pair: PluginKeyValue) -> Bool {
        let found: Int64
        switch target {
        case .value:
            return result.holds(isEqual: pair.value == value, isLess: pair.value.lexicographicallyPrecedes(value))
        case .version: found = pair.version
        case .create: found = pair.createRevision
        case .mod: found = pair.modRevision
        case .lease: found = pair.lease
        }
        return result.holds(isEqual: found == number, isLess: found < number)
    }
}

extension PluginOp.Result {
    fileprivate func holds(isEqual: Bool, isLess: Bool) -> Bool {
        switch self {
        case .equal: isEqual
        case .notEqual: !isEqual
        case .less: isLess
        case .greater: !isEqual && !isLess
        }
    }
}

/// Writes that lie over the keys of a range, and the result of reading through them.
struct Overlay {
    typealias Page = (keys: [PluginKeyValue], more: Bool)

    /// Nil for a deleted key.
    private(set) var pairs: [[UInt8]: PluginKeyValue?] = [:]
    private var deleted: [KeyInterval] = []

    var isEmpty: Bool { pairs.isEmpty && deleted.isEmpty }

    /// No two of these overlap.
    var deletedRanges: [KeyInterval] {
        deleted.filter { !$0.isEmpty }.sorted { $0.from.precedes($1.from) }.reduce(into: []) {
            ranges, next in
            guard let last = ranges.last, last.overlaps(next) else { return ranges.append(next) }
            ranges[ranges.count - 1] = last.joined(with: next)
        }
    }

    mutating func put(_ pair: PluginKeyValue) { pairs[pair.key] = pair }

    mutating func delete(_ key: [UInt8], _ rangeEnd: [UInt8] = []) {
        if rangeEnd.isEmpty { return pairs[key] = .some(nil) }
        let interval = KeyInterval(key, rangeEnd)
        pairs = pairs.filter { !interval.contains($0.key) }
        deleted.append(interval)
    }

    private func hides(_ key: [UInt8]) -> Bool { pairs[key] != nil || deleted.contains { $0.contains(key) } }

    /// The first pairs of a range. The overlay must have no put outside of it.
    ///
    /// - Parameter source: reads at most `limit` pairs below the overlay, from a key to the end of the range.
    func read<Failure>(
        from start: [UInt8], limit: Int, maxBytes: Int, source: ([UInt8], _ limit: Int) throws(Failure) -> Page
    ) throws(Failure) -> Page {
        if isEmpty { return try source(start, limit) }
        var found = [PluginKeyValue]()
        var bytes = 0
        // The first key that the source has not covered; nil at the end of the range.
        var next: [UInt8]? = start
        while let from = next, found.count < limit, bytes < maxBytes {
            if let gone = deleted.first(where: { $0.contains(from) }) {
                next = gone.to
                continue
            }
            let page = try source(from, limit - found.count + pairs.count)
            for pair in page.keys where !hides(pair.key) {
                found.append(pair)
                bytes += pair.key.count + pair.value.count
            }
            guard page.more else {
                next = nil
                break
            }
            guard let last = page.keys.last else { break }
            next = last.key + [0]
        }
        found += pairs.values.compactMap(\.self).filter { pair in next.map(pair.key.precedes) ?? true }
        found.sort { $0.key.precedes($1.key) }
        return (Array(found.prefix(limit)), next != nil || found.count > limit)
    }
}
