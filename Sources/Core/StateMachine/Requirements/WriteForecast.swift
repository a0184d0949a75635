// What a command will do to the number and the bytes of keys. Requirements need it before the first write, because
// nothing can be rolled back afterwards.

import MoonraftKVCodec
import MoonraftMVCC

/// The keys that a command puts and deletes, computed inside an open transaction of the store before its first write.
struct WriteForecast {
    /// Half-open; without an end it has every key from `from` on.
    private struct Span {
        var from: [UInt8]
        var to: [UInt8]?

        func contains(_ key: [UInt8]) -> Bool {
            !key.lexicographicallyPrecedes(from) && (to.map { key.lexicographicallyPrecedes($0) } ?? true)
        }
    }

    private struct Put {
        var key: [UInt8]
        /// Nil if the key keeps its value.
        var valueLength: Int?
        /// Nil if the key keeps its lease.
        var lease: Int64?
    }

    /// Disjoint and ascending after `settle`.
    private var deleted: [Span] = []
    /// In any order, each key once.
    private var puts: [Put] = []

    mutating func put(_ request: PutRequestView) {
        let key = [UInt8](request.key)
        puts.append(
            Put(
                key: key, valueLength: request.ignoreValue ? nil : request.value.count,
                lease: request.ignoreLease ? nil : request.lease))
    }

    /// Deletes what exists at this point of the command, also its own puts.
    mutating func delete(_ key: [UInt8], _ rangeEnd: [UInt8]) {
        let span = Span(from: key, to: rangeEnd == [0] ? nil : rangeEnd.isEmpty ? key + [0] : rangeEnd)
        if let to = span.to, !key.lexicographicallyPrecedes(to) { return }
        if !puts.isEmpty { puts.removeAll { span.contains($0.key) } }
        deleted.append(span)
    }

    /// Joins overlapping deletes. Call it after the last operation.
    mutating func settle() {
        guard deleted.count > 1 else { return }
        deleted.sort { $0.from.lexicographicallyPrecedes($1.from) }
        var joined: [Span] = []
        for span in deleted {
            guard let last = joined.last, last.to.map({ !$0.lexicographicallyPrecedes(span.from) }) ?? true else {
                joined.append(span)
                continue
            }
            if let end = last.to, span.to.map({ end.lexicographicallyPrecedes($0) }) ?? true {
                joined[joined.count - 1].to = span.to
            }
        }
        deleted = joined
    }

    /// What the command deletes in a range.
    func deletions(in store: MVCCStore, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> LiveTotal
    {
        if deleted.isEmpty { return LiveTotal() }
        let from = [UInt8](key)
        let to = KeyRange.isOpenEnd(rangeEnd) ? nil : rangeEnd.isEmpty ? from + [0] : [UInt8](rangeEnd)
        return deleted.reduce(LiveTotal()) { total, span in
            let start = span.from.lexicographicallyPrecedes(from) ? from : span.from
            var end = span.to
            if let to, end.map({ to.lexicographicallyPrecedes($0) }) ?? true { end = to }
            return total &+ Self.total(of: store, start, end ?? [0])
        }
    }

    /// How much the range has before and after the command.
    func totals(
        in store: MVCCStore, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> (before: LiveTotal, after: LiveTotal) {
        let before = store.total(inTransaction: key, rangeEnd: rangeEnd)
        var after = before &- deletions(in: store, key, rangeEnd)
        for put in puts {
            put.key.withUnsafeBytes { name in
                guard KeyRange.contains(name, from: key, rangeEnd: rangeEnd) else { return }
                var length = put.valueLength ?? 0
                if let old = store.metadata(inTransaction: name), !deleted.contains(where: { $0.contains(put.key) }) {
                    let oldLength = old.valueLength(keyLength: name.count)
                    after &-= LiveTotal(keys: 1, bytes: name.count + oldLength)
                    if put.valueLength == nil { length = oldLength }
                }
                after &+= LiveTotal(keys: 1, bytes: name.count + length)
            }
        }
        return (before, after)
    }

    /// The lease of each key of the range that the command puts; 0 for none.
    func leases(
        in store: MVCCStore, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> [Int64] {
        puts.compactMap { put in
            put.key.withUnsafeBytes { name in
                guard KeyRange.contains(name, from: key, rangeEnd: rangeEnd) else { return nil }
                return put.lease ?? store.metadata(inTransaction: name)?.lease ?? 0
            }
        }
    }

    private static func total(of store: MVCCStore, _ key: [UInt8], _ rangeEnd: [UInt8]) -> LiveTotal {
        key.withUnsafeBytes { key in
            rangeEnd.withUnsafeBytes { store.total(inTransaction: key, rangeEnd: $0) }
        }
    }
}
