// Lists the past changes of some keys with their authors. Any thread that may wait for the disk.

import MoonraftKVCodec

/// One change that the store remembers.
package struct PastChange: Equatable, Sendable {
    package var key: [UInt8]
    package var version: KeyVersion
    package var isCreation: Bool
    package var author: Author
}

extension MVCCStore {
    /// The newest changes of a range among some revisions. The index selects them, so only their own records are read.
    ///
    /// - Parameter rangeEnd: as in a request.
    /// - Throws: `.corruptRecord`; `.compacted` if the store has been restored meanwhile.
    package func changes(
        key: [UInt8], rangeEnd: [UInt8], in revisions: Range<Revision>, limit: Int, reader: RecordReader
    ) throws(MVCCError) -> [PastChange] {
        let pinned = PinnedRevision(oldestIn: self)
        var newest = NewestVersions(in: revisions, upTo: currentRevision, limit: limit, compacted: pinned.revision)
        visitEntries(key: key, rangeEnd: rangeEnd) { newest.add(at: $0) }
        let versions = newest.finish()
        var changes: [PastChange] = []
        for start in stride(from: 0, to: versions.count, by: configuration.rangeChunkKeys) {
            let chunk = versions[start...].prefix(configuration.rangeChunkKeys)
            if reader.isCold { reader.prefetch(chunk.map(\.revision), waits: true) }
            try withSnapshot(reader: reader) { snapshot throws(MVCCError) in
                try pinned.checkEpoch()
                for version in chunk { changes.append(try change(version, &snapshot.session)) }
            }
        }
        return changes
    }

    private func change(_ version: KeyVersion, _ session: inout ReaderSession) throws(MVCCError) -> PastChange {
        var change: PastChange?
        let reader = session.reader
        // Only a scan finds a tombstone.
        try scanRecords(from: version.revision, valuesOf: { _ in false }, &session) { revision, _, record in
            guard revision == version.revision, let view = try? KeyValueView(record) else { return false }
            let author = Author(stored: author(ofVisited: revision, reader))
            change = PastChange(key: Array(view.key), version: version, isCreation: view.version == 1, author: author)
            return false
        }
        guard let change else { throw .corruptRecord(version.revision) }
        return change
    }

    /// The record of a key as a read at this revision finds it; nil if the key did not exist then.
    package func record(of key: [UInt8], at revision: Int64, reader: RecordReader) throws(MVCCError) -> [UInt8]? {
        try withSnapshot(reader: reader) { snapshot throws(MVCCError) in
            try snapshot.record(of: key, at: revision).map { Array($0) }
        }
    }
}

/// Collects the newest versions of many keys, in memory for twice their number.
private struct NewestVersions {
    private let end: Revision
    /// Later writes must not appear for some keys and be missing for others.
    private let current: Int64
    private let limit: Int
    private let compacted: Int64
    private var found: [KeyVersion] = []
    /// No older version can be among the newest.
    private var oldest: Revision

    init(in revisions: Range<Revision>, upTo current: Int64, limit: Int, compacted: Int64) {
        oldest = revisions.lowerBound
        end = revisions.upperBound
        self.current = current
        self.limit = limit
        self.compacted = compacted
    }

    /// Returns the number of versions that it has looked at.
    mutating func add(at place: LeafPlace) -> Int {
        let entry = place.entry
        var work = 1
        guard entry.modMain >= oldest.main else { return work }
        entry.visitVersions(upTo: min(end.main, current), keyLength: place.withKey(\.count), compacted: compacted) {
            guard $0.revision >= oldest else { return false }
            if $0.revision < end { found.append($0) }
            if found.count >= 2 * limit { keepNewest() }
            work += 1
            return true
        }
        return work
    }

    /// Newest first.
    mutating func finish() -> [KeyVersion] {
        keepNewest()
        return found
    }

    private mutating func keepNewest() {
        found.sort { $0.revision > $1.revision }
        guard found.count >= limit else { return }
        found.removeLast(found.count - limit)
        oldest = found.last?.revision ?? oldest
    }
}
