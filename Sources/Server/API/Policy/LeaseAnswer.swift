// The keys of the leases that a request uses, for its hooks.

import KVCodec
import Plugins
import RPC
import Replica
import StateMachine

/// A query for the keys of leases. The hooks need them to decide about a request that uses these leases.
struct LeaseQuestion {
    let method: Method
    /// The client's identity. It is stored here, because a closed call no longer has it.
    let caller: PluginIdentity
    /// Whether the request continues after its call has ended.
    let outlivesCall: Bool
    let leases: [Int64]

    init(_ method: Method, _ request: PluginRequest, _ caller: PluginIdentity, outlivesCall: Bool) {
        var leases = request.lease == 0 && !request.ops.isEmpty ? [] : [request.lease]
        var seen = Set(leases)
        for op in request.ops where op.kind == .put && op.lease != 0 {
            if seen.insert(op.lease).inserted { leases.append(op.lease) }
        }
        self.method = method
        self.caller = caller
        self.outlivesCall = outlivesCall
        self.leases = leases
    }

    /// Whether the query must wait for a read index. Renewals need not: they are frequent, and slightly outdated keys
    /// do no harm.
    var needsRound: Bool { method != .leaseKeepAlive }
}

/// The keys of all leases of one request.
struct LeaseAnswer {
    private(set) var count = 0
    /// All keys, or at least the first and the last of each lease.
    private(set) var keys: [[UInt8]] = []
    /// Leases that do not exist.
    private var unknown: Set<Int64> = []
    private let method: Method

    init(_ method: Method) { self.method = method }

    mutating func add(_ lease: Int64, _ found: LeaseKeys?) {
        guard let found else { return _ = unknown.insert(lease) }
        count += found.count
        keys += found.keys
    }

    /// Adds the keys to the request for its hooks. An unknown lease has no keys. If a client revokes an unknown lease,
    /// the hooks get no key information at all.
    func attach(to request: inout PluginRequest) {
        if !unknown.isEmpty && request.rpc == .leaseRevoke { return }
        request.attach(leaseKeys: keys, count: count)
    }

    /// Refuses to revoke an unknown lease even if the hooks agree. When the request is applied, the lease may exist and
    /// hold keys of any client.
    var refusal: RPCStatus? {
        method == .leaseRevoke && !unknown.isEmpty ? RPCStatus(ApplyError.leaseNotFound) : nil
    }

    /// Replaces unknown leases in a write with a lease id that is never granted. Otherwise the write could attach keys
    /// to a lease that was granted after the check. The state machine still decides whether the unknown lease is an
    /// error, because the put may be in a transaction branch that does not run.
    ///
    /// - Returns: nil if the message needs no change.
    func withoutUnknown(
        _ request: PluginRequest, _ message: UnsafeRawBufferPointer
    ) throws(DecodeError) -> [UInt8]? {
        guard method == .txn || method == .put, !unknown.isEmpty else { return nil }
        var request = request
        for i in request.ops.indices where unknown.contains(request.ops[i].lease) {
            request.ops[i].lease = Command.neverGrantedLease
        }
        return try RequestOps.message(method, request, original: message.array)
    }
}
