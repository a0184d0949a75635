import MoonraftKVCodec

/// Writes that lie over the keys of a range, and the result of reading through them.
struct Overlay {
    typealias Page = (keys: [PluginKeyValue], more: Bool)

    /// Nil for a deleted key.
    private(set) var pairs: [[UInt8]: PluginKeyValue?] = [:]
    private var deleted: [KeyInterval] = []

    var isEmpty: Bool { pairs.isEmpty && deleted.isEmpty }

    /// No two of these overlap.
    var deletedRanges: [KeyInterval] {
        deleted.filter { !$0.isEmpty }.sorted { $0.from.precedes($1.from) }.reduce(into: []) {
            ranges, next in
            guard let last = ranges.last, last.overlaps(next) else { return ranges.append(next) }
            ranges[ranges.count - 1] = last.joined(with: next)
        }
    }

    mutating func put(_ pair: PluginKeyValue) { pairs[pair.key] = pair }

    mutating func delete(_ key: [UInt8], _ rangeEnd: [UInt8] = []) {
        if rangeEnd.isEmpty { return pairs[key] = .some(nil) }
        let interval = KeyInterval(key, rangeEnd)
        pairs = pairs.filter { !interval.contains($0.key) }
        deleted.append(interval)
    }

    private func hides(_ key: [UInt8]) -> Bool { pairs[key] != nil || deleted.contains { $0.contains(key) } }

    /// The first pairs of a range. The overlay must have no put outside of it.
    ///
    /// - Parameter source: reads at most `limit` pairs below the overlay, from a key to the end of the range.
    func read<Failure>(
        from start: [UInt8], limit: Int, maxBytes: Int, source: ([UInt8], _ limit: Int) throws(Failure) -> Page
    ) throws(Failure) -> Page {
        if isEmpty { return try source(start, limit) }
        var found = [PluginKeyValue]()
        var bytes = 0
        // The first key that the source has not covered; nil at the end of the range.
        var next: [UInt8]? = start
        while let from = next, found.count < limit, bytes < maxBytes {
            if let gone = deleted.first(where: { $0.contains(from) }) {
                next = gone.to
                continue
            }
            let page = try source(from, limit - found.count + pairs.count)
            for pair in page.keys where !hides(pair.key) {
                found.append(pair)
                bytes += pair.key.count + pair.value.count
            }
            guard page.more else {
                next = nil
                break
            }
            guard let last = page.keys.last else { break }
            next = last.key + [0]
        }
        found += pairs.values.compactMap(\.self).filter { pair in next.map(pair.key.precedes) ?? true }
        found.sort { $0.key.precedes($1.key) }
        return (Array(found.prefix(limit)), next != nil || found.count > limit)
    }
}
