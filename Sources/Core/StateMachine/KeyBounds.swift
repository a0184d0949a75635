import MoonraftKVCodec

/// The first and the last key of a set, as it changes.
struct KeyBounds {
    private var first: [UInt8]
    private var last: [UInt8]
    /// False once one of the two has left the set. The other keys still lie between them.
    private(set) var areExact = true

    /// Nil for an empty set.
    init?(_ keys: Set<HashedKey>) {
        guard let some = keys.first?.bytes else { return nil }
        first = some
        last = some
        for key in keys { add(key.bytes) }
    }

    var keys: [[UInt8]] { [first, last] }

    mutating func add(_ key: [UInt8]) {
        if key.precedes(first) { first = key }
        if last.precedes(key) { last = key }
    }

    mutating func remove(_ key: [UInt8]) { if key == first || key == last { areExact = false } }
}
