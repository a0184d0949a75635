import MoonraftBase
import MoonraftKVCodec
import MoonraftPluginRuntime
import MoonraftStateMachine

/// The keys of all leases that one request uses, for its hooks.
///
/// A lease deletes its keys when it ends. So, as in etcd, the permission to use a lease depends on its keys. This
/// applies to revoking, renewing and listing a lease. It also applies to attaching another key, because the owner of the
/// lease could then not delete it.
struct RequestLeases {
    private var found: [Int64: LeaseKeys] = [:]
    /// Leases that do not exist.
    private var unknown: Set<Int64> = []
    private let method: Method
    private let detail: LeaseKeys.Detail

    init(_ method: Method, _ detail: LeaseKeys.Detail) {
        self.method = method
        self.detail = detail
    }

    /// The leases that a request uses, without duplicates.
    static func ids(in request: PluginRequest) -> [Int64] {
        if request.ops.isEmpty { return request.usesLeases ? [request.lease] : [] }
        var seen: Set<Int64> = [0]
        return request.ops.filter { $0.kind == .put && seen.insert($0.lease).inserted }.map(\.lease)
    }

    mutating func add(_ lease: Int64, _ keys: LeaseKeys?) {
        if let keys { found[lease] = keys } else { unknown.insert(lease) }
    }

    subscript(lease: Int64) -> LeaseKeys? { found[lease] }

    func includes(_ lease: Int64) -> Bool { found[lease] != nil || unknown.contains(lease) }

    /// Adds the keys for which the caller needs permission, for `authz`. An unknown lease has no keys. If a client revokes an
    /// unknown lease, the hooks get no key information at all.
    func attachGuardedKeys(to request: inout PluginRequest) {
        if !unknown.isEmpty && request.endsLease { return }
        let lists = found.sorted { $0.key < $1.key }.map(\.value.guarded)
        let count = lists.reduce(0) { $0 + $1.count }
        let keys = lists.flatMap(\.keys)
        guard case .samples(let bounds) = detail else { return request.attach(leaseKeys: keys, count: count) }
        // If a hook has forgotten a prefix, a range makes it reject too much, whereas a single key would make it allow too much.
        let ranges = Set(keys.map(bounds.interval)).sorted { $0.from.precedes($1.from) }
        request.attach(leaseRanges: ranges, count: count)
    }

    /// Replaces these keys by what the other hooks see: the keys that the request deletes, or else only their number.
    func attachEndingKeys(to request: inout PluginRequest) {
        request.detachLeaseKeys()
        if !request.endsLease {
            request.leaseKeys = found.values.reduce(0) { $0 + $1.attached.count }
        } else if let keys = found[request.lease]?.attached {
            request.attach(leaseKeys: keys.keys, count: keys.count)
        }
    }

    /// Rejects the revocation of an unknown lease even if the hooks agree. When the request is applied, the lease may exist and
    /// hold keys of any client.
    var rejection: RPCStatus? {
        method == .leaseRevoke && !unknown.isEmpty ? RPCStatus(ApplyError.leaseNotFound) : nil
    }

    /// Replaces unknown leases in a write with a lease id that is never granted. Otherwise the write could attach keys
    /// to a lease that was granted after the check. The state machine still decides whether the unknown lease is an
    /// error, because the put may be in a transaction branch that does not run.
    ///
    /// - Returns: nil if the message needs no change.
    func replacingUnknownLeases(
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
