// etcdserverpb.Lease without LeaseKeepAlive.

import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftReplica
import MoonraftStateMachine

/// The Lease service of one event loop.
final class LeaseService {
    private let context: LoopContext

    init(_ context: LoopContext) { self.context = context }

    func grant(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let (seconds, wanted) = try LeaseNumbers.decode(message)
        if wanted == Command.neverGrantedLease { throw ApplyError.leaseExists }
        // A collision of random ids is very unlikely, and the state machine rejects an id that exists.
        let id = wanted == 0 ? Int64.random(in: 1 ... .max) : wanted
        let ttl = max(seconds, context.options.minimumLeaseTTLSeconds)
        request.admit(.leaseGrant, message) { request, _ in
            request.trail?.name(lease: id)
            // An id that the client has chosen may be that of somebody else's lease.
            if wanted == 0 { request.context.leaseUses.note(id, ttlSeconds: ttl, LeaseUses.Use(request.call)) }
            request.propose(Command.leaseGrant(id: id, ttlSeconds: ttl, caller: request.caller))
        }
    }

    func revoke(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let (id, _) = try LeaseNumbers.decode(message)
        request.admit(.leaseRevoke, message) { request, _ in
            request.propose(Command.leaseRevoke(id: id, caller: request.caller))
        }
    }

    func timeToLive(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let (id, withKeys) = try LeaseNumbers.decode(message)
        request.admit(.leaseTimeToLive, message) { [context] request, _ in
            request.ask(
                isCostly: withKeys != 0,
                { context.node.leaseTimeToLive(id, withKeys: withKeys != 0, $0, context.turns) }
            ) { lease in
                Self.readable(lease?.keys ?? [], of: id, request) { keys in
                    var body = ByteWriter(capacity: 64)
                    body.int64(2, id)
                    // As in etcd, an unknown lease has TTL −1 and is not an error.
                    body.int64(3, lease?.remainingSeconds ?? -1)
                    body.int64(4, lease?.grantedTTLSeconds ?? 0)
                    for key in keys { body.message(5, key) }
                    request.respond(revision: context.node.store.currentRevision, term: context.term, body: body.bytes)
                }
            }
        }
    }

    /// Calls `body` with the keys of a lease that the user may see, or rejects the request. As in etcd, the user must be
    /// allowed to read all of them. Only those that scripts have attached are left out instead.
    private static func readable(
        _ keys: [[UInt8]], of id: Int64, _ request: Request, _ body: @escaping ([[UInt8]]) -> Void
    ) {
        let access = request.path.access
        guard let caller = request.caller, access.isAuthEnabled else { return body(keys) }
        // The user's current state, after the query to the leader.
        let user = access.user(caller)
        let readable = keys.filter { user?.mayRead($0, []) == true }
        if readable.count == keys.count { return body(keys) }
        request.context.keys(ofLease: id, for: caller.user.text, .keys(atMost: .max)) { result in
            guard let local = try? result.get(),
                Set(keys).subtracting(readable).isSubset(of: Set(local.attached.keys).subtracting(local.guarded.keys))
            else {
                request.reportRejection()
                return request.reject(.permissionDenied)
            }
            body(readable)
        }
    }

    func leases(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        _ = try LeaseNumbers.decode(message)
        request.admit(.leaseLeases, message) { [context] request, _ in
            request.ask(isCostly: true, { context.node.leases(for: request.caller?.principal, $0) }) { found in
                guard let ids = found else {
                    request.reportRejection()
                    throw RPCStatus.permissionDenied
                }
                var body = ByteWriter(capacity: 16 * ids.count)
                for id in ids { body.nested(2) { $0.int64(1, id) } }
                request.respond(revision: context.node.store.currentRevision, term: context.term, body: body.bytes)
            }
        }
    }
}
