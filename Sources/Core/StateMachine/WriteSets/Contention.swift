import MoonraftKVCodec

/// An entry has lost a conflict, or its retry has succeeded. Members use this to take turns at keys that many clients
/// write. It never influences what an entry does.
package struct Contention: Equatable, Sendable {
    static let maxRanges = 16

    package var proposer: UInt64
    package var isLost: Bool
    /// Whether the request has lost before. Writes without scripts then wait for it too.
    package var isRepeated = false
    /// Ranges that cover what the entry has read. The one that had changed is the first.
    package var ranges: [KeyInterval]
    package var reservationMilliseconds: UInt64
    /// A key that had changed, or else the start of the range in which one was deleted; empty unless `isLost`.
    package var changedKey: [UInt8] = []

    package init(proposer: UInt64, isLost: Bool, ranges: [KeyInterval], reservationMilliseconds: UInt64) {
        self.proposer = proposer
        self.isLost = isLost
        self.ranges = ranges
        self.reservationMilliseconds = reservationMilliseconds
    }

    /// At most `limit` intervals that cover all of these. Neighbours with the longest common prefix are joined first, so the
    /// keys between unrelated prefixes stay free.
    static func cover(_ intervals: [KeyInterval], limit: Int) -> [KeyInterval] {
        if intervals.count <= limit { return intervals }
        let sorted = intervals.sorted { $0.from.lexicographicallyPrecedes($1.from) }
        let gaps = sorted.indices.dropFirst().map { position in
            (
                common: zip(sorted[position - 1].from, sorted[position].from).prefix { $0 == $1 }.count,
                position: position
            )
        }
        let starts = [0] + gaps.sorted(by: <).prefix(limit - 1).map(\.position).sorted()
        return zip(starts, starts.dropFirst() + [sorted.count]).map { start, end in
            sorted[start..<end].reduce(sorted[start]) { $0.joined(with: $1) }
        }
    }
}

extension KeyInterval {
    /// Stands for a lease in reservations: a put with the lease counts as a write of this key.
    package init(lease: Int64) { self.init(Array("moonraft:lease/\(lease)".utf8)) }
}
