import MoonraftKVCodec

/// Keeps a lease so small that the members have the memory for its end. Unlike a large delete, an expiry cannot be rejected, and
/// it would get each member killed again at every start.
///
/// A member checks this before it proposes a write. It never decides how an entry is applied.
package struct LeaseLimit: Sendable {
    /// Compared with ``Lease/deleteBytes``.
    private let maxBytes: Int

    package init(maxBytes: Int) { self.maxBytes = maxBytes }

    /// Whether the entry has a put, of a client or a script, that adds a key to a lease which has reached the limit.
    package func rejects(_ entry: [UInt8], in machine: StateMachine) -> Bool {
        guard machine.lessor.largestDeleteBytes >= maxBytes else { return false }
        let lessor = machine.lessor
        return entry.withUnsafeBytes { entry in
            // The end of another lease has no such operation, so it is never rejected for what its scripts add.
            guard let operation = RequestOpView(entry: entry) else { return false }
            let added = (try? WriteSetView(Command.parse(entry).writeSet))?.writes ?? []
            return rejects(operation, lessor) || added.contains { rejects($0.key, on: $0.lease, lessor) }
        }
    }

    private func rejects(_ key: UnsafeRawBufferPointer, on id: Int64, _ lessor: Lessor) -> Bool {
        guard let lease = lessor.lease(id), lease.deleteBytes >= maxBytes else { return false }
        return !lease.keys.contains(HashedKey(key))
    }

    private func rejects(_ operation: RequestOpView, _ lessor: Lessor) -> Bool {
        switch operation {
        case .put(let put): return rejects(put.key, on: put.lease, lessor)
        case .txn(let txn): return (txn.success + txn.failure).contains { rejects($0, lessor) }
        case .range, .deleteRange, .none: return false
        }
    }
}
