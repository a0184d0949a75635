import MoonraftKVCodec

/// Finds the writes of one key in a list that only grows. Without it, a script that reads and writes for each key of a large
/// lease would need quadratic time.
struct WriteIndex {
    /// A shorter list is searched as it is.
    static let minWrites = 32

    private var byKey: [HashedKey: [Int]] = [:]
    private var ranges: [Int] = []
    private(set) var count = 0

    /// Adds the writes that are new in the list.
    mutating func update(_ writes: ArraySlice<PluginOp>) {
        guard writes.count > count else { return }
        for position in count..<writes.count {
            if writes[position].rangeEnd.isEmpty {
                byKey[HashedKey(bytes: writes[position].key), default: []].append(position)
            } else {
                ranges.append(position)
            }
        }
        count = writes.count
    }

    /// The positions of the writes that may change a key, in ascending order.
    func positions(of key: [UInt8]) -> [Int] {
        let own = byKey[HashedKey(bytes: key)] ?? []
        return ranges.isEmpty ? own : (own + ranges).sorted()
    }
}
