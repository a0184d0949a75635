import MoonraftKVCodec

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
