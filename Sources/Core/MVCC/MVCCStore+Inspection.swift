// Operators' queries that the index answers alone, without reading a record. Any thread.

import MoonraftKVCodec

extension MVCCStore {
    /// The newest version of a key that can still be read or watched. It may be a tombstone.
    package func newestVersion(of key: UnsafeRawBufferPointer) -> KeyVersion? {
        reading {
            var newest: KeyVersion?
            index.find(key)?.visitVersions(upTo: .max, keyLength: key.count, compacted: compactRevision) {
                newest = $0
                return false
            }
            return newest
        }
    }

    /// Adds all keys of a range to `tree`, also those that exist only in history. Releases the lock every
    /// `rangeChunkKeys` keys and pins nothing, so the sums include some of the writes that happen meanwhile.
    ///
    /// - Parameter rangeEnd: as in a request.
    package func measure(key: [UInt8], rangeEnd: [UInt8], into tree: inout UsageTree) {
        visitEntries(key: key, rangeEnd: rangeEnd) { place in
            let entry = place.entry
            place.withKey { tree.add($0, entry.usage(keyLength: $0.count, compacted: compactRevision)) }
            // A key costs about as much as 64 of its versions.
            return 1 &+ entry.older.count / 64
        }
    }

    /// Visits all keys of a range under the lock, which it releases after the work of `rangeChunkKeys` keys.
    ///
    /// - Parameter body: returns its work.
    func visitEntries(key: [UInt8], rangeEnd: [UInt8], _ body: (LeafPlace) -> Int) {
        let end = rangeEnd.isEmpty ? key + [0] : rangeEnd
        var next: [UInt8]? = key
        while let start = next {
            next = start.withUnsafeBytes { start in
                end.withUnsafeBytes { end in reading { visitChunk(start, end, body) } }
            }
        }
    }

    /// - Returns: the key at which the next chunk begins; nil at the end of the range.
    private func visitChunk(
        _ start: UnsafeRawBufferPointer, _ end: UnsafeRawBufferPointer, _ body: (LeafPlace) -> Int
    ) -> [UInt8]? {
        let isOpen = KeyRange.isOpenEnd(end)
        if !isOpen && KeyRange.compare(end, start) <= 0 { return nil }
        var place = index.lowerBound(start).place
        var budget = configuration.rangeChunkKeys
        while true {
            let stop = isOpen ? place.leaf.count : place.leaf.lowerBound(end).place.position
            while place.position < stop {
                if budget <= 0 { return place.key }
                budget &-= body(place)
                place.position &+= 1
            }
            guard stop == place.leaf.count, let leaf = place.leaf.next else { return nil }
            place = LeafPlace(leaf: leaf, position: 0)
        }
    }
}

extension KeyEntry {
    /// Visits the versions up to a main revision that can still be read or watched, newest first, until `body` returns false.
    func visitVersions(upTo main: Int64, keyLength: Int, compacted: Int64, _ body: (KeyVersion) -> Bool) {
        var next = older.count(upTo: main) - (modMain <= main ? 0 : 1)
        while next >= 0 {
            let found = next == older.count ? newest(keyLength: keyLength) : older[next]
            next -= 1
            // The physical compaction may not have removed a version yet. No read can see it, and none sees a version
            // that its own transaction has replaced.
            let seen = version(at: max(compacted, found.revision.main))
            if seen?.revision == found.revision, !found.isTombstone || found.revision.main >= compacted {
                guard body(found) else { return }
            }
            if found.revision.main < compacted { return }
        }
    }

    fileprivate func usage(keyLength: Int, compacted: Int64) -> Usage {
        let live = total(keyLength: keyLength)
        var historyBytes = (older.count &+ (isLive ? 0 : 1)) &* keyLength
        for position in 0..<older.count { historyBytes &+= older[position].valueLength }
        return Usage(
            keys: live.keys, liveBytes: live.bytes, historyBytes: historyBytes,
            changes: older.count &- older.count(upTo: compacted) &+ (modMain > compacted ? 1 : 0))
    }
}

/// The number of live keys in some part of the store, and the bytes of these keys and their values.
package struct LiveTotal: Equatable, Sendable {
    package var keys: Int
    package var bytes: Int

    @inline(__always) package init(keys: Int = 0, bytes: Int = 0) {
        self.keys = keys
        self.bytes = bytes
    }

    @inline(__always) package static func &+ (left: Self, right: Self) -> Self {
        Self(keys: left.keys &+ right.keys, bytes: left.bytes &+ right.bytes)
    }

    @inline(__always) package static func &- (left: Self, right: Self) -> Self {
        Self(keys: left.keys &- right.keys, bytes: left.bytes &- right.bytes)
    }

    @inline(__always) package static func &+= (left: inout Self, right: Self) { left = left &+ right }
    @inline(__always) package static func &-= (left: inout Self, right: Self) { left = left &- right }
}

extension KeyMetadata {
    /// The length of the value. It follows from the size of the record, whose other fields are known.
    @inline(__always) package func valueLength(keyLength: Int) -> Int {
        let field =
            recordSize &- dataFieldSize(keyLength) &- int64FieldSize(createRevision) &- int64FieldSize(modRevision)
            &- int64FieldSize(version) &- int64FieldSize(lease)
        if field <= 0 { return 0 }
        // The field is a tag, the length as a varint, and the value. An empty value has no field.
        let length = field &- 1 &- varintSize(UInt64(truncatingIfNeeded: field &- 1 &- varintSize(UInt64(field))))
        return max(0, length)
    }
}
