// Requests of one event loop that change the same key need not wait for each other. A script reads the values that
// earlier requests are about to write, and its entry says which values it has seen. So if an earlier write fails, or
// another one comes between them, the entry has a conflict and nothing wrong is written.

import MoonraftKVCodec

/// The writes that an event loop has admitted and whose results it does not know yet. Confined to that loop.
package final class PendingWrites {
    /// The writes of further requests stay invisible until they are applied.
    static let maxKeys = 10_000
    /// An entry repeats each pending value that its scripts have read, so they wait for a longer one.
    static let maxValueBytes = 4096

    enum Change {
        case put([UInt8])
        case delete
        /// It depends on a compare or on the old value, or it is too long.
        case unknown
    }

    /// The writes of one request.
    package final class Ticket {
        /// In their order.
        fileprivate var writes: [(key: HashedKey, change: Change)] = []
        /// Ranges that it deletes.
        fileprivate var ranges: [KeyInterval] = []
        fileprivate var dependencies: Set<UInt64> = []
        let number: UInt64

        fileprivate init(number: UInt64) { self.number = number }
    }

    /// In the order of admission.
    private var tickets: [Ticket] = []
    /// The last write of each key, and the number of its ticket.
    private var newest: [HashedKey: (change: Change, ticket: UInt64)] = [:]
    private var rangeDeletes: [Ticket] = []
    private var lastNumber: UInt64 = 0

    package init() {}

    /// Makes the writes of a request visible. Call ``remove(_:isApplied:)`` when its result is known.
    package func add(_ ops: [PluginOp], after reads: ReadSet) -> Ticket {
        lastNumber += 1
        let ticket = Ticket(number: lastNumber)
        guard newest.count + ops.count <= Self.maxKeys else { return ticket }
        ticket.writes.reserveCapacity(ops.count)
        ticket.dependencies = reads.dependencies
        let hasCompares = ops.contains { $0.kind == .compare }
        for op in ops where op.kind == .put || op.kind == .deleteRange {
            if !op.rangeEnd.isEmpty {
                ticket.ranges.append(KeyInterval(op.key, op.rangeEnd))
            } else if (hasCompares && !op.path.isEmpty) || op.ignoreValue || op.value.count > Self.maxValueBytes {
                ticket.writes.append((HashedKey(bytes: op.key), .unknown))
            } else if !op.isInFailureBranch {
                ticket.writes.append((HashedKey(bytes: op.key), op.kind == .put ? .put(op.value) : .delete))
            }
        }
        tickets.append(ticket)
        index(ticket)
        return ticket
    }

    private func index(_ ticket: Ticket) {
        for (key, change) in ticket.writes { newest[key] = (change, ticket.number) }
        if !ticket.ranges.isEmpty { rangeDeletes.append(ticket) }
    }

    /// - Parameter isApplied: if false, the writes that were computed from these are hidden too, because they will have
    ///   a conflict.
    package func remove(_ ticket: Ticket, isApplied: Bool) {
        guard let position = tickets.firstIndex(where: { $0 === ticket }) else { return }
        if isApplied {
            tickets.remove(at: position)
            for (key, _) in ticket.writes {
                guard let place = newest.index(forKey: key), newest.values[place].ticket == ticket.number else {
                    continue
                }
                newest.remove(at: place)
            }
            rangeDeletes.removeAll { $0 === ticket }
            return
        }
        var failed: Set = [ticket.number]
        for later in tickets[position...] where !later.dependencies.isDisjoint(with: failed) {
            failed.insert(later.number)
        }
        tickets.removeAll { failed.contains($0.number) }
        newest = [:]
        rangeDeletes = []
        tickets.forEach(index)
    }

    /// False if no pending write changes the key.
    func mayChange(_ key: [UInt8]) -> Bool { !rangeDeletes.isEmpty || newest[HashedKey(bytes: key)] != nil }

    /// Whether a pending write may change a key of the interval.
    package func touches(_ interval: KeyInterval) -> Bool {
        changes(in: interval).map { !$0.isEmpty } ?? true
    }

    /// The newest change of each key in the interval; nil if a range in it is being deleted.
    func changes(in interval: KeyInterval) -> [(key: [UInt8], change: Change, ticket: UInt64)]? {
        if tickets.isEmpty { return [] }
        if rangeDeletes.contains(where: { $0.ranges.contains(where: interval.overlaps) }) { return nil }
        let keys =
            interval == KeyInterval(interval.from)
            ? [HashedKey(bytes: interval.from)] : newest.keys.filter { interval.contains($0.bytes) }
        return keys.compactMap { key in newest[key].map { (key.bytes, $0.change, $0.ticket) } }
    }
}
