// etcdserverpb.Lease without LeaseKeepAlive.

import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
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

// etcdserverpb.Lease.LeaseKeepAlive.

/// One LeaseKeepAlive stream. Every message renews a lease, and the responses keep the order of the messages.
final class KeepAliveStream: CallHandler {
    private let path: RequestPath
    private var context: LoopContext { path.context }
    /// Renewals in progress. At ``maxOutstanding`` the stream stops reading.
    private var outstanding = 0
    private var isHalfClosed = false
    private let order = RequestOrder()
    /// Keeps the responses in order. A renewal that must be logged takes longer than one that need not.
    private let responses = RequestOrder()
    private static let maxOutstanding = 1024

    init(_ path: RequestPath) { self.path = path }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        let id: Int64
        do throws(DecodeError) {
            id = try LeaseNumbers.decode(message).0
        } catch {
            return call.finish(.undecodableMessage(error))
        }
        // Count before the plugins run. They may read the store or have to write an audit record first.
        outstanding += 1
        if outstanding >= Self.maxOutstanding || !call.isWritable { call.pauseReceiving() }
        guard path.needsAdmission(.leaseKeepAlive) else { return renew(id, call, nil) }
        let place = order.enter()
        func reject(_ status: RPCStatus, _ trail: AuditTrail?) {
            // The responses to earlier renewals are sent first.
            order.evaluated(place) { [self] in responses.next { [self] in end(call, status, trail) } }
        }
        path.admit(call, .leaseKeepAlive, message) { [self] request, rejection, _ in
            if let rejection { return reject(rejection, request.trail) }
            path.checkLease(id, path.needsUser(.leaseKeepAlive) ? request.user : nil, call) { [self] denial in
                if let denial { return reject(denial, request.trail) }
                order.evaluated(place) { [self] in renew(id, call, request.trail) }
            }
        }
    }

    private func renew(_ id: Int64, _ call: ServerCall, _ trail: AuditTrail?) {
        _ = call.proveIdentity()
        let place = responses.enter()
        if context.isReadOnlyCopy { return responses.evaluated(place) { [self] in end(call, .readOnly, trail) } }
        let query = PendingQuery<Int64?>(loopIndex: context.loop.index) { [self] response in
            responses.evaluated(place) { [self] in responded(id, response, call, trail) }
        }
        if !context.node.leaseRenew(id, query, context.turns) {
            responses.evaluated(place) { [self] in end(call, .tooManyRequests, trail) }
        }
    }

    /// A rejected renewal ends the stream, as in etcd.
    private func end(_ call: ServerCall, _ status: RPCStatus, _ trail: AuditTrail?) {
        call.finish(trail?.shown(status, on: call) ?? status)
        trail?.completed(status)
    }

    private func responded(
        _ id: Int64, _ response: Result<Int64?, NodeError>, _ call: ServerCall, _ trail: AuditTrail?
    ) {
        outstanding -= 1
        switch response {
        case .success(let seconds):
            if let seconds {
                var use = LeaseUses.Use(call)
                use.renewals = (context.leaseUses[id]?.renewals ?? 0) + 1
                context.leaseUses.note(id, ttlSeconds: seconds, use)
            } else {
                context.observer.trouble?.renewedTooLate(call, lease: id)
            }
            // An unknown lease gets TTL 0, not an error.
            var message = ByteWriter(capacity: 64)
            context.header.append(
                to: &message, revision: context.node.store.currentRevision, term: context.term)
            message.int64(2, id)
            message.int64(3, seconds ?? 0)
            message.bytes.withUnsafeBytes { call.send($0) }
            trail?.completed(.ok)
        case .failure(let error): end(call, RPCStatus(error), trail)
        }
        if outstanding == Self.maxOutstanding / 2, call.isWritable { call.resumeReceiving() }
        if isHalfClosed && outstanding == 0 { call.finish(.ok) }
    }

    func writable(_ call: ServerCall) {
        if outstanding < Self.maxOutstanding { call.resumeReceiving() }
    }

    func halfClosed(_ call: ServerCall) {
        isHalfClosed = true
        if outstanding == 0 { call.finish(.ok) }
    }

    func draining(_ call: ServerCall) {
        call.finish(.serverStopped)
    }

    func closed(_ call: ServerCall) {}
}
