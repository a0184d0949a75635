import MoonraftKVCodec

/// A few ranges that cover a set of keys, as it changes.
///
/// Permissions follow prefixes, so each range stays below one. A lease with keys below `/locks/` and `/services/` gets a range in
/// each, and a user who may write both needs no permission for the keys between them.
struct KeyBounds {
    private struct Group {
        let prefix: [UInt8]
        var first: [UInt8]
        var last: [UInt8]
    }

    private static let maxGroups = 8

    /// Ascending. No prefix begins with another one.
    private var groups: [Group] = []
    /// False once the first or the last key of a range has left the set. The other keys still lie in the ranges.
    private(set) var areExact = true

    init(_ keys: Set<HashedKey>) { for key in keys { add(key.bytes) } }

    /// The first and the last key of each range.
    var keys: [[UInt8]] { groups.flatMap { [$0.first, $0.last] } }

    mutating func add(_ key: [UInt8]) {
        if let place = groups.firstIndex(where: { key.starts(with: $0.prefix) }) {
            if key.precedes(groups[place].first) { groups[place].first = key }
            if groups[place].last.precedes(key) { groups[place].last = key }
            return
        }
        groups.insert(Group(prefix: key, first: key, last: key), at: groups.partitionPoint { $0.prefix.precedes(key) })
        join(below: key)
        if groups.count > Self.maxGroups { join(below: widestBranching) }
    }

    mutating func remove(_ key: [UInt8]) {
        if groups.contains(where: { $0.first == key || $0.last == key }) { areExact = false }
    }

    /// Of the innermost prefixes after which groups part, the one with the most groups. They are usually the items of one directory.
    private var widestBranching: [UInt8] {
        let common = zip(groups, groups.dropFirst()).map { zip($0.prefix, $1.prefix).prefix { $0 == $1 }.map(\.0) }
        let innermost = common.filter { outer in !common.contains { $0.count > outer.count && $0.starts(with: outer) } }
        func rank(_ prefix: [UInt8]) -> (Int, Int) { (common.count { $0 == prefix }, prefix.count) }
        return innermost.max { rank($0) < rank($1) } ?? []
    }

    private mutating func join(below prefix: [UInt8]) {
        guard let low = groups.firstIndex(where: { $0.prefix.starts(with: prefix) }),
            let high = groups.lastIndex(where: { $0.prefix.starts(with: prefix) })
        else { preconditionFailure("no group is below the prefix") }
        let joined = Group(prefix: prefix, first: groups[low].first, last: groups[high].last)
        groups.replaceSubrange(low...high, with: CollectionOfOne(joined))
    }
}
