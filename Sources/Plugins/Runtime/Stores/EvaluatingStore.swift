import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine

/// A store that plugins read through `kv`, and that evaluates requirements as a member does.
package class EvaluatingStore: PolicyStoreView {
    let machine: StateMachine
    let reader: any RecordReader

    package override init(
        store: MVCCStore, reader: any RecordReader, written: @escaping (Int64) -> (after: Double?, before: Double)
    ) {
        machine = StateMachine(store: store, reader: reader)
        self.reader = reader
        super.init(store: store, reader: reader, written: written)
    }

    /// A store without keys.
    package static func empty() -> EvaluatingStore {
        EvaluatingStore(store: MVCCStore(), reader: NoRecords(), written: { _ in (nil, PluginClock.system.now()) })
    }

    /// The requirements that the request would not meet now, as in `ApplyResult.unmet`.
    package func unmet(_ requirements: RequestRequirements, by request: PluginRequest) -> [Int] {
        unmet(encoded: requirements.encoded, by: request)
    }

    /// Whether requirements that the request meets with short leases could fail with the leases that it really had.
    package func dependsOnUnknownLease(_ requirements: RequestRequirements, _ request: PluginRequest) -> Bool {
        withKeptLeases(request).ops.contains { $0.kind == .put && $0.lease != 0 && lease($0.lease) == .unknown }
            && !unmet(encoded: requirements.encodedAgainstLeases, by: request).isEmpty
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

    private func unmet(encoded requirements: [UInt8], by original: PluginRequest) -> [Int] {
        let request = withKeptLeases(original)
        let txn = Self.txn(request)
        machine.store.beginBatch()
        defer { machine.store.endBatch() }
        for op in request.ops where op.kind == .put && op.lease != 0 { grant(op.lease) }
        return requirements.withUnsafeBytes { requirements in
            txn.withUnsafeBytes { txn in
                guard let verdict = try? machine.evaluate(requirements, of: .txn, txn) else {
                    preconditionFailure("requirements that a hook made are malformed")
                }
                return verdict.unmet
            }
        }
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
        _ = machine.apply(
            index: machine.appliedIndex + 1, term: max(machine.appliedTerm, 1),
            data: Command.leaseGrant(id: id, ttlSeconds: seconds), now: LeaseTime(milliseconds: 0))
    }

    /// All writes of a request as one transaction. The compares of a test's transaction count, nested ones do not.
    private static func txn(_ request: PluginRequest) -> [UInt8] {
        var txn = ByteWriter()
        for op in request.ops {
            switch op.kind {
            case .put:
                txn.nested(op.path.hasPrefix("failure") ? 3 : 2) { operation in
                    operation.nested(2) { put in
                        put.data(1, op.key)
                        put.data(2, op.value)
                        put.int64(3, op.lease)
                        put.bool(5, op.ignoreValue)
                    }
                }
            case .deleteRange:
                txn.nested(op.path.hasPrefix("failure") ? 3 : 2) { operation in
                    operation.nested(3) { delete in
                        delete.data(1, op.key)
                        delete.data(2, op.rangeEnd)
                    }
                }
            case .compare:
                txn.nested(1) { compare in
                    compare.int64(1, Int64(op.result.rawValue))
                    compare.int64(2, Int64(op.target.rawValue))
                    compare.data(3, op.key)
                    if op.target == .value {
                        compare.message(7, op.value)
                    } else {
                        compare.int64(op.target == .lease ? 8 : 4 + UInt32(op.target.rawValue), op.number)
                    }
                    compare.data(64, op.rangeEnd)
                }
            case .range, .watch, .leaseKey: break
            }
        }
        return txn.bytes
    }
}

/// For a store that keeps all its records in memory, so there are none to read.
final class NoRecords: RecordReader {
    func begin() {}
    func end() {}
    func get(_ revision: Revision) -> UnsafeRawBufferPointer? { nil }
    func scan(from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool) {}
}
