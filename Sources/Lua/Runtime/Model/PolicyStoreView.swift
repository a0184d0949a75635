// Gives plugins read access to the local store.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine

/// Reads for the plugins of one thread.
package class PolicyStoreView: PluginStoreView {
    private let store: MVCCStore
    private let reader: any RecordReader
    private let times: (Int64) -> (after: Double?, before: Double)
    private var hasReadDamage = false
    /// The replicated state of jobs. Without a cluster, derived prefixes count as ready.
    package var timers: (() -> TimerTable)?

    /// - Parameter written: when a revision was written, as in ``written(_:)``.
    package init(
        store: MVCCStore, reader: any RecordReader, written: @escaping (Int64) -> (after: Double?, before: Double)
    ) {
        self.store = store
        times = written
        self.reader = reader
    }

    package var revision: Int64 { store.currentRevision }
    package var compactRevision: Int64 { store.compactRevision }
    package var pinnedRevision: Int64 = 0

    package func takeDamage() -> Bool {
        defer { hasReadDamage = false }
        return hasReadDamage
    }

    package func get(_ key: [UInt8]) -> PluginKeyValue? {
        var pair: PluginKeyValue?
        noteDamage { () throws(MVCCError) in
            try store.withSnapshot(reader: reader) { snapshot throws(MVCCError) in
                guard !snapshot.isSealed, let record = try snapshot.record(of: key, at: pinnedRevision) else { return }
                pair = (try? KeyValueView(record)).map { PluginKeyValue(key: key, $0) }
            }
        }
        return pair
    }

    package func range(
        _ key: [UInt8], _ rangeEnd: [UInt8], limit: Int, maxBytes: Int, keysOnly: Bool
    ) -> (keys: [PluginKeyValue], more: Bool) {
        var writer = ByteWriter(capacity: 1024)
        guard
            let result = read(
                key, rangeEnd, into: &writer,
                { query in
                    query.limit = Int64(limit)
                    query.keysOnly = keysOnly
                })
        else { return ([], false) }
        let found = Self.pairs(writer.bytes, maxBytes: maxBytes)
        return (found.keys, found.more || result.more)
    }

    /// Decodes pairs until they have too many bytes. The first pair always counts, or a reader could never get past it.
    package static func pairs(_ encoded: [UInt8], maxBytes: Int) -> (keys: [PluginKeyValue], more: Bool) {
        var keys: [PluginKeyValue] = []
        var bytes = 0
        var more = false
        encoded.withUnsafeBytes { raw in
            var fields = ProtoReader(raw)
            while let tag = try? fields.next(), let record = try? fields.slice(tag),
                let view = try? KeyValueView(record)
            {
                bytes += view.key.count + view.value.count
                if bytes > maxBytes && !keys.isEmpty {
                    more = true
                    return
                }
                keys.append(PluginKeyValue(key: view.key.array, view))
            }
        }
        return (keys, more)
    }

    package func count(_ key: [UInt8], _ rangeEnd: [UInt8], limit: Int) -> Int {
        var unused = ByteWriter(reusing: [])
        let result = read(key, rangeEnd, into: &unused) { $0.countOnly = true }
        return min(limit, Int(clamping: result?.count ?? 0))
    }

    package func total(_ key: [UInt8], _ rangeEnd: [UInt8]) -> LiveTotal {
        key.withUnsafeBytes { key in rangeEnd.withUnsafeBytes { store.total(key: key, rangeEnd: $0) } }
    }

    package func first(
        _ key: [UInt8], _ rangeEnd: [UInt8], by order: PluginOrder, descending: Bool
    ) -> PluginKeyValue? {
        var writer = ByteWriter(capacity: 256)
        _ = read(key, rangeEnd, into: &writer) { query in
            query.limit = 1
            query.keysOnly = true
            query.sortOrder = descending ? SortOrder.descend : SortOrder.ascend
            query.sortTarget =
                switch order {
                case .createRevision: SortTarget.create
                case .modRevision: SortTarget.mod
                case .version: SortTarget.version
                }
        }
        return Self.pairs(writer.bytes, maxBytes: .max).keys.first
    }

    package func written(_ revision: Int64) -> (after: Double?, before: Double) { times(revision) }

    /// Only the leader knows the remaining time.
    package func lease(_ id: Int64) -> PluginLease.Lookup { .unknown }

    package func state(of derived: DerivedPrefix, plugin: String) -> DerivedState {
        timers.map { derived.state(in: $0(), plugin: plugin) } ?? .ready
    }

    package func unclaimedPrefixes(of derivation: Derivation) -> [[UInt8]] {
        timers.map { derivation.unclaimedPrefixes(in: $0()) } ?? []
    }

    private func read(
        _ key: [UInt8], _ rangeEnd: [UInt8], into writer: inout ByteWriter,
        _ adjust: (inout RangeQuery) -> Void
    ) -> RangeResult? {
        key.withUnsafeBytes { key in
            rangeEnd.withUnsafeBytes { rangeEnd in
                var query = RangeQuery(key: key, rangeEnd: rangeEnd)
                query.revision = pinnedRevision
                adjust(&query)
                return noteDamage { () throws(MVCCError) in try store.range(query, reader: reader, into: &writer) }
            }
        }
    }

    /// Nil if the read fails.
    @discardableResult private func noteDamage<Result>(_ read: () throws(MVCCError) -> Result) -> Result? {
        do throws(MVCCError) {
            return try read()
        } catch {
            if case .corruptRecord = error { hasReadDamage = true }
            return nil
        }
    }
}

extension PluginKeyValue {
    fileprivate init(key: [UInt8], _ record: KeyValueView) {
        self.init(
            key: key, value: record.value.array, createRevision: record.createRevision, modRevision: record.modRevision,
            version: record.version, lease: record.lease)
    }
}
