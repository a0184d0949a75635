import MoonraftMVCC
import MoonraftStateMachine

/// A store that plugins read through `kv`, and that evaluates preconditions as a member does.
package class EvaluatingStore: PolicyStoreView {
    let machine: StateMachine
    let reader: any RecordReader
    /// Far from the ids that tests choose.
    private var lastSharedLease: Int64 = 1 << 48

    package override init(
        store: MVCCStore, reader: any RecordReader, written: @escaping (Int64) -> (after: Double?, before: Double)
    ) {
        machine = StateMachine(store: store, reader: reader)
        self.reader = reader
        super.init(store: store, reader: reader, written: written)
    }

    /// Further writes are not assumed.
    private static let maxAssumedKeys = 1_000_000
    /// Nil for a deleted key.
    private var assumed: [[UInt8]: PluginKeyValue?] = [:]

    /// Lets reads of single keys see these writes, which are not made. So a scan notices that two stored values claim the
    /// same index entry.
    package func assume(_ writes: some Sequence<PluginOp>) {
        for write in writes where write.rangeEnd.isEmpty && assumed.count < Self.maxAssumedKeys {
            let pair = PluginKeyValue(
                key: write.key, value: write.value, createRevision: 0, modRevision: 0, version: 0, lease: write.lease)
            assumed[write.key] = .some(write.kind == .put ? pair : nil)
        }
    }

    package override func get(_ key: [UInt8]) -> PluginKeyValue? { assumed[key] ?? super.get(key) }

    package override func range(_ key: [UInt8], _ rangeEnd: [UInt8], limit: Int, maxBytes: Int, keysOnly: Bool)
        -> (keys: [PluginKeyValue], more: Bool)
    {
        if rangeEnd.isEmpty, let pair = assumed[key] { return (pair.map { [$0] } ?? [], false) }
        return super.range(key, rangeEnd, limit: limit, maxBytes: maxBytes, keysOnly: keysOnly)
    }

    /// A store without keys.
    package static func empty() -> EvaluatingStore {
        EvaluatingStore(store: MVCCStore(), reader: NoRecords(), written: { _ in (nil, PluginClock.system.now()) })
    }

    /// The preconditions that the request would not meet now, as in `ApplyResult.unmet`.
    package func unmet(_ preconditions: RequestPreconditions, by request: PluginRequest) -> [Int] {
        unmet(encoded: preconditions.encoded, of: preconditions, by: request)
    }

    /// Whether preconditions that the request meets with short leases could fail with the leases that it really had.
    package func dependsOnUnknownLease(_ preconditions: RequestPreconditions, _ request: PluginRequest) -> Bool {
        withKeptLeases(request).ops.contains { $0.kind == .put && $0.lease != 0 && lease($0.lease) == .unknown }
            && !unmet(encoded: preconditions.encodedAgainstLeases, of: preconditions, by: request).isEmpty
    }

    /// A placeholder for the lease of a key that this store lacks.
    private static let someLease = Int64.max

    /// The request with the leases that its puts keep (`ignore_lease`).
    private func withKeptLeases(_ original: PluginRequest) -> PluginRequest {
        var request = original
        for (i, op) in original.ops.enumerated() where op.kind == .put && op.ignoreLease {
            request.ops[i].lease = get(op.key)?.lease ?? Self.someLease
            request.ops[i].ignoreLease = false
        }
        return request
    }

    private func unmet(encoded: [UInt8], of preconditions: RequestPreconditions, by request: PluginRequest) -> [Int] {
        withCommand(for: request, preconditions) { command in
            let verdict = encoded.withUnsafeBytes { encoded in
                command.body.withUnsafeBytes { body in
                    (command.writeSet?.encoded ?? []).withUnsafeBytes {
                        try? machine.evaluate(encoded, of: command.kind, body, adding: $0)
                    }
                }
            }
            guard let verdict else { preconditionFailure("requirements that a hook made are malformed") }
            return verdict.unmet
        }
    }

    /// Runs `body` inside a batch of the store, in which the leases of the request exist.
    func withCommand<Result>(
        for original: PluginRequest, _ preconditions: RequestPreconditions?, _ body: (RequestCommand) -> Result
    ) -> Result {
        let request = withKeptLeases(original)
        let command = RequestCommand(request, preconditions) { seconds in
            lastSharedLease += 1
            return SharedLease(id: lastSharedLease, ttlSeconds: seconds, lifetimeSeconds: seconds)
        }
        machine.store.beginBatch()
        defer { machine.store.endBatch() }
        for op in request.ops where op.kind == .put && op.lease != 0 { grant(op.lease) }
        return body(command)
    }

    /// Makes a lease known to the state machine. History does not record the TTLs of leases, so they count as short
    /// there.
    private func grant(_ id: Int64) {
        let seconds: Int64
        switch lease(id) {
        case .found(let lease): seconds = lease.ttl
        case .unknown: seconds = 1
        case .absent: return
        }
        apply(Command.leaseGrant(id: id, ttlSeconds: seconds))
    }

    /// Call it inside a batch of the store.
    @discardableResult
    func apply(_ entry: [UInt8]) -> ApplyResult {
        machine.apply(
            index: machine.appliedIndex + 1, term: max(machine.appliedTerm, 1), data: entry,
            now: LeaseTime(milliseconds: 0))
    }
}

/// For a store that keeps all its records in memory, so there are none to read.
final class NoRecords: RecordReader {
    func begin() {}
    func end() {}
    func get(_ revision: Revision) -> UnsafeRawBufferPointer? { nil }
    func scan(from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool) {}
}
