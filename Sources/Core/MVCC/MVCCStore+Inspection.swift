// Operators' queries that the index answers alone, without reading a record. Any thread.

import MoonraftKVCodec

extension MVCCStore {
    /// The versions of a key that can still be read or watched, newest first. They include tombstones.
    ///
    /// - Parameter before: only versions with a lower main revision.
    package func versions(of key: UnsafeRawBufferPointer, before: Int64, limit: Int) -> [KeyVersion] {
        reading {
            guard let entry = index.find(key) else { return [] }
            let compacted = compactRevision
            var found: [KeyVersion] = []
            var next = entry.older.count(upTo: before - 1) - (entry.modMain < before ? 0 : 1)
            while next >= 0, found.count < limit {
                let version = next == entry.older.count ? entry.newest(keyLength: key.count) : entry.older[next]
                next -= 1
                // The physical compaction may not have removed a version yet. No read can see it, and none sees a version
                // that its own transaction has replaced.
                let seen = entry.version(at: max(compacted, version.revision.main))
                if seen?.revision == version.revision, !version.isTombstone || version.revision.main >= compacted {
                    found.append(version)
                }
                if version.revision.main < compacted { break }
            }
            return found
        }
    }

    /// Adds all keys of a range to `tree`, also those that exist only in history. Releases the lock every
    /// `rangeChunkKeys` keys and pins nothing, so the sums include some of the writes that happen meanwhile.
    ///
    /// - Parameter rangeEnd: as in a request.
    package func measure(key: [UInt8], rangeEnd: [UInt8], into tree: inout UsageTree) {
        let end = rangeEnd.isEmpty ? key + [0] : rangeEnd
        var next: [UInt8]? = key
        while let start = next {
            next = start.withUnsafeBytes { start in
                end.withUnsafeBytes { end in reading { measureChunk(start, end, &tree) } }
            }
        }
    }

    /// - Returns: the key at which the next chunk begins; nil at the end of the range.
    private func measureChunk(
        _ start: UnsafeRawBufferPointer, _ end: UnsafeRawBufferPointer, _ tree: inout UsageTree
    ) -> [UInt8]? {
        let isOpen = KeyRange.isOpenEnd(end)
        let compacted = compactRevision
        if !isOpen && KeyRange.compare(end, start) <= 0 { return nil }
        var place = index.lowerBound(start).place
        var budget = configuration.rangeChunkKeys
        while true {
            let stop = isOpen ? place.leaf.count : place.leaf.lowerBound(end).place.position
            while place.position < stop {
                if budget <= 0 { return place.key }
                let entry = place.entry
                place.withKey { tree.add($0, entry.usage(keyLength: $0.count, compacted: compacted)) }
                // A key costs about as much as 64 of its versions.
                budget &-= 1 &+ entry.older.count / 64
                place.position &+= 1
            }
            guard stop == place.leaf.count, let leaf = place.leaf.next else { return nil }
            place = LeafPlace(leaf: leaf, position: 0)
        }
    }
}

extension KeyEntry {
    fileprivate func usage(keyLength: Int, compacted: Int64) -> Usage {
        let live = total(keyLength: keyLength)
        var historyBytes = (older.count &+ (isLive ? 0 : 1)) &* keyLength
        for position in 0..<older.count { historyBytes &+= older[position].valueLength }
        return Usage(
            keys: live.keys, liveBytes: live.bytes, historyBytes: historyBytes,
            changes: older.count &- older.count(upTo: compacted) &+ (modMain > compacted ? 1 : 0))
    }
}
