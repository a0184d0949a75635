import MoonraftStateMachine

extension PluginRequest {
    /// The write set for the request's entry, after the last hook; nil if it needs none. Puts with a lifetime get their
    /// lease.
    ///
    /// - Parameters:
    ///   - user: the caller.
    ///   - call: the key of the procedure whose writes these are.
    ///   - lease: chooses the lease for a lifetime in seconds and a number of keys. It is asked once for each lifetime, so a key
    ///     and its index entry expire in the same revision.
    package mutating func writeSet(
        reads: ReadSet?, preconditions: RequestPreconditions?, user: String = "", call: [UInt8]? = nil,
        lease: (Int64, _ keys: Int) -> SharedLease
    ) -> PluginWriteSet? {
        let reads = reads?.reads ?? []
        let isExtended = ops.contains { $0.author != nil || $0.ttl != 0 }
        guard isExtended || !reads.isEmpty || preconditions?.namesOperations == true else { return nil }
        var writeSet = PluginWriteSet()
        writeSet.reads = reads
        let expiring = ops.indices.filter { ops[$0].ttl != 0 }
        let byLifetime =
            expiring.isEmpty ? [] : Dictionary(grouping: expiring) { ops[$0].ttl }.sorted { $0.key < $1.key }
        for (seconds, positions) in byLifetime {
            let shared = lease(seconds, positions.count)
            for i in positions { ops[i].lease = shared.id }
            if let known = writeSet.leases.firstIndex(where: { $0.id == shared.id }) {
                writeSet.leases[known].lifetimeSeconds = seconds
            } else {
                writeSet.leases.append(shared)
            }
        }
        writeSet.writes = added.map { op in
            var write = AddedWrite(
                author: op.author?.id ?? "", path: op.path, key: op.key, rangeEnd: op.rangeEnd,
                value: op.kind == .put ? op.value : nil, lease: op.lease)
            if op.lease != 0, op.ttl == 0, let key = call ?? cause(of: op) {
                write.cause = AttachmentCause(user: user, key: key, isCall: call != nil)
            }
            return write
        }
        return writeSet
    }

    /// The key of the client's write to which a script has added this one; nil if there is no client.
    package func cause(of added: PluginOp) -> [UInt8]? {
        if isForced { return nil }
        let writes = ops.lazy.filter { $0.author == nil && $0.isWrite }
        return (writes.first { $0.path == added.path } ?? writes.first { $0.lease == added.lease } ?? writes.first)?.key
    }
}

/// Chooses leases for keys with a lifetime. Keys whose lives end at about the same time share one.
///
/// A key lives at least as long as the plugin has asked, counted from the hook. It lives at most two seconds and one
/// percent longer.
package struct LeasePool {
    /// A lease deletes all its keys in one revision, which must stay small for the members and for watchers.
    static let maxKeys = 1_000
    /// Beyond this number, the pool starts again. Its leases then get no further keys.
    static let maxLeases = 4_096

    /// By the second in which they end.
    private var open: [Int64: (id: Int64, keys: Int)] = [:]

    package init() {}

    /// - Parameters:
    ///   - seconds: the lifetime, from 1.
    ///   - keys: how many keys get the lease.
    ///   - now: seconds on a monotonic clock.
    ///   - newID: returns an id that no lease has.
    package mutating func lease(for seconds: Int64, keys: Int = 1, now: Double, newID: () -> Int64) -> SharedLease {
        // A power of two, so lifetimes of about the same length share their ends too.
        let step = Int64(1) << (Int64.bitWidth - 1 - max(1, seconds / 100).leadingZeroBitCount)
        let end = (Int64(now.rounded(.up)) + seconds + step - 1) / step * step
        if open.count >= Self.maxLeases { open.removeAll() }
        var lease = open[end].flatMap { $0.keys + keys <= Self.maxKeys ? $0 : nil } ?? (id: newID(), keys: 0)
        lease.keys += keys
        open[end] = lease
        return SharedLease(id: lease.id, ttlSeconds: end - Int64(now.rounded(.down)), lifetimeSeconds: seconds)
    }
}
