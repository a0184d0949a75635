import MoonraftKVCodec

extension KeyIndex {
    /// Visits the keys of a range that exist at `revision`, in key order.
    ///
    /// - Parameters:
    ///   - after: where an earlier walk paused. Only greater keys are visited.
    ///   - isCurrent: whether `revision` is the newest one. The live bits are then sufficient.
    ///   - maxEntries: pause after examining this many entries.
    ///   - expected: about how many entries the body will use before it pauses.
    ///   - upcoming: gets the total record size of the next entries before they are visited; only when
    ///     `isCurrent`.
    ///   - body: gets the place and the revision of the version that `revision` sees. Returning false pauses the
    ///     walk after this entry.
    /// - Returns: the place after which to resume; nil at the end of the range.
    @inline(__always)
    func walk(
        _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer, after: [UInt8]?,
        revision: Int64, isCurrent: Bool, maxEntries: Int, expected: Int = 0,
        upcoming: (Int) -> Void = { _ in }, _ body: (LeafPlace, Revision) -> Bool
    ) -> LeafPlace? {
        if rangeEnd.isEmpty {
            let (place, found) = lowerBound(key)
            guard after == nil, found, let version = place.entry.version(at: revision), !version.isTombstone
            else { return nil }
            _ = body(place, version.revision)
            return nil
        }
        let isOpen = KeyRange.isOpenEnd(rangeEnd)
        if !isOpen && KeyRange.compare(rangeEnd, key) <= 0 { return nil }
        var place: LeafPlace
        if let after {
            let (next, found) = after.withUnsafeBytes { lowerBound($0) }
            place = next
            if found { place.position &+= 1 }
        } else {
            place = lowerBound(key).place
        }
        var budget = maxEntries
        var expected = isCurrent ? min(expected, maxEntries) : 0
        while true {
            let leaf = place.leaf
            let count = leaf.count
            let end = isOpen ? count : leaf.lowerBound(rangeEnd).place.position
            var bits = isCurrent ? leaf.live : IndexLeaf.lowBits(count)
            bits &= IndexLeaf.lowBits(end) & ~IndexLeaf.lowBits(place.position)
            if expected > 0 { upcoming(Self.recordBytes(leaf, bits, &expected)) }
            while bits != 0 {
                place.position = bits.trailingZeroBitCount
                bits &= bits &- 1
                budget &-= 1
                var goesOn = true
                if isCurrent {
                    goesOn = body(place, place.entry.revision)
                } else if let version = place.entry.version(at: revision), !version.isTombstone {
                    goesOn = body(place, version.revision)
                }
                if !goesOn || budget <= 0 { return place }
            }
            guard end == count, let next = leaf.next else { return nil }
            place = LeafPlace(leaf: next, position: 0)
        }
    }

    /// The total record size of the chosen entries of a leaf, for at most `limit` of them. Reduces `limit` by their
    /// number.
    private static func recordBytes(_ leaf: IndexLeaf, _ chosen: UInt64, _ limit: inout Int) -> Int {
        var bits = chosen
        var bytes = 0
        while bits != 0 && limit > 0 {
            bytes &+= Int(leaf.entry(bits.trailingZeroBitCount).recordSize)
            bits &= bits &- 1
            limit &-= 1
        }
        return bytes
    }
}
