// Tells from the index which records an operation will read, so that they can be loaded from the disk before it takes the lock.

import MoonraftKVCodec

extension MVCCStore {
    /// The records that a range returns or sorts. Any thread.
    ///
    /// - Returns: false if the range has more than `maxKeys` keys. It then adds only the first records.
    package func addRecords(of query: RangeQuery, maxKeys: Int, to revisions: inout [Revision]) -> Bool {
        if query.countOnly { return true }
        let readsNewest = !query.keysOnly || query.sortTarget == SortTarget.value
        if !readsNewest && query.revision <= 0 { return true }
        var left = query.fetchLimit ?? .max
        let paused = reading {
            index.walk(
                query.key, query.rangeEnd, after: nil, revision: query.revision > 0 ? query.revision : .max,
                isCurrent: query.revision <= 0, maxEntries: maxKeys
            ) { place, version in
                if version.main < records.oldestMain, readsNewest || version != place.entry.revision {
                    revisions.append(version)
                }
                left &-= 1
                return left > 0
            }
        }
        return paused == nil || left == 0
    }

    /// Waits until the records of a range's next step are in memory. The caller must not hold the lock.
    func load(for read: RangeRead, maxBytes: Int, _ reader: RecordReader) {
        let revisions = reading {
            read.upcomingRecords(
                self, maxKeys: configuration.rangeChunkKeys, maxBytes: min(maxBytes, configuration.rangeChunkBytes)
            ).filter { $0.main < records.oldestMain }
        }
        reader.prefetch(revisions, waits: true)
    }
}
