// Users and roles decide about a request first, then the plugins (ARCHITECTURE.md, "Users and roles").

import KVCodec
import NIOCore
import RPC
import Replica
import StateMachine

/// The decision of users and roles about a request.
enum AccessDecision {
    /// Nil if the request needs no user.
    case allowed(SignedInUser?, hasReadPoint: Bool)
    case refused(RPCStatus, SignedInUser?)
}

extension RequestPath {
    /// Whether users and roles must decide about a request.
    @inline(__always)
    func needsUser(_ method: Method) -> Bool { access.isOn && method.needsUser }

    /// Serves a unary request if its user may make it.
    func authorize(
        _ request: Request, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ serve: @escaping (Request, UnsafeRawBufferPointer) throws -> Void
    ) {
        if method.needsUser,
            case .allowed(let user) = access.judge(
                request.call, method, message, isCurrent: context.isReadable(serializable: false))
        {
            var request = request
            request.user = user
            return run(request, message, serve)
        }
        decide(request.call, method, message) { [self] decision, message in
            switch decision {
            case .allowed(let user, let hasReadPoint):
                var request = request
                request.user = user
                request.hasReadPoint = hasReadPoint
                run(request, message, serve)
            case .refused(let status, let user):
                report(request.call, method, message, status, user)
                // As in etcd, every user gets the same error for an invalid request. Without a user it is not checked.
                let error = user == nil ? nil : requestError(method, message)
                refuse(request, error ?? status, message, user)
            }
        }
    }

    /// Decides about one request. `body` gets the decision on this loop: at once if this member knows enough, else after
    /// a read index.
    func decide(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (AccessDecision, UnsafeRawBufferPointer) -> Void
    ) {
        guard needsUser(method) else {
            // Plugins still see who asks.
            return body(.allowed(access.isOn ? access.userIfKnown(call) : nil, hasReadPoint: false), message)
        }
        decide(call, method, message, body) { [access] message, isCurrent in
            access.judge(call, method, message, isCurrent: isCurrent)
        }
    }

    /// Decides about a request that the server makes for a user, whose call may have ended.
    func decide(
        for caller: Caller, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (AccessDecision, UnsafeRawBufferPointer) -> Void
    ) {
        guard needsUser(method) else { return body(.allowed(nil, hasReadPoint: false), message) }
        decide(nil, method, message, body) { [access] message, isCurrent in
            access.judge(for: caller, method, message, isCurrent: isCurrent)
        }
    }

    private func decide(
        _ call: ServerCall?, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (AccessDecision, UnsafeRawBufferPointer) -> Void,
        judge: @escaping (UnsafeRawBufferPointer, _ isCurrent: Bool) -> AccessControl.Judgement
    ) {
        // Without a leader nobody can tell whether rights have changed. The member then judges by the rights that it knows.
        let isServedAnyway = method.isServedWithoutLeader(message)
        let isCurrent = context.isReadable(serializable: false)
        let isLeaderless = isServedAnyway && !context.node.status.hasLeader
        switch judge(message, isCurrent || isLeaderless) {
        case .allowed(let user): return body(.allowed(user, hasReadPoint: false), message)
        // The next leader may know of a right that this member has not heard of.
        case .refused where !isCurrent && isLeaderless: break
        case .refused(let status, let user): return body(.refused(status, user), message)
        case .undecided: break
        }
        func decideNow(_ error: NodeError?, _ message: UnsafeRawBufferPointer) {
            if let error, !isServedAnyway { return body(.refused(RPCStatus(error), nil), message) }
            switch judge(message, true) {
            case .allowed(let user): body(.allowed(user, hasReadPoint: error == nil), message)
            case .refused(let status, let user): body(.refused(status, user), message)
            case .undecided: body(.refused(.invalidToken, nil), message)
            }
        }
        context.hold(message, limit: isServedAnyway ? context.options.leaderWait : nil) { error, message in
            if let call { call.chargingTime { decideNow(error, message) } } else { decideNow(error, message) }
        }
    }

    /// Tells the operator about a request that users and roles refuse.
    func report(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, _ status: RPCStatus,
        _ user: SignedInUser?
    ) {
        var subject = SlowRequest()
        switch method {
        case .txn: subject = SlowRequest(txn: message)
        case .put:
            if let put = try? PutRequestView(message) { subject.key = put.key.array }
        // The key and the end of the range have the same numbers in all of these.
        case .range, .rangeStream, .deleteRange, .watch: subject = SlowRequest(range: message)
        default: break
        }
        let rule: String
        if user == nil || status != .permissionDenied {
            rule = status.message
        } else if subject.key.isEmpty {
            rule = "only a user with role root may do this"
        } else {
            rule = "no role of the user allows this on all these keys"
        }
        report(call, method, key: subject.key, rangeEnd: subject.rangeEnd, user?.name, rule: rule)
    }

    func report(
        _ call: ServerCall, _ method: Method, key: [UInt8] = [], rangeEnd: [UInt8] = [], _ user: AuthName?, rule: String
    ) {
        let refusal = RefusedRequest(
            method: method.path, user: user?.text ?? "", key: key, rangeEnd: rangeEnd, rule: rule,
            client: "\(call.peer)")
        context.node.report(.requestRefused(refusal))
    }

    /// The error that the request has for every user.
    private func requestError(_ method: Method, _ message: UnsafeRawBufferPointer) -> RPCStatus? {
        do {
            switch method {
            case .put: try RequestCheck.put(try PutRequestView(message))
            case .range: try RequestCheck.range(try RangeRequestView(message))
            case .deleteRange: try RequestCheck.deleteRange(try DeleteRangeRequestView(message))
            case .txn: try RequestCheck.txn(try TxnRequestView(message), maxOps: context.options.maxTxnOps)
            default: break
            }
            return nil
        } catch {
            return RPCStatus(error)
        }
    }

    /// Checks whether a user may renew a lease. `body` gets nil if it may: if it owns the lease or may write all its
    /// keys. Grants, revocations and puts are checked when they are applied.
    func checkLease(
        _ id: Int64, _ user: SignedInUser?, _ call: ServerCall, _ body: @escaping (RPCStatus?) -> Void
    ) {
        guard let user, !user.rights.isRoot else { return body(nil) }
        let query = PendingQuery(loopIndex: context.loop.index) { [self] answer in
            switch answer {
            case .leaseAccess(isAllowed: true): body(nil)
            case .leaseAccess:
                report(call, .leaseKeepAlive, user.name, rule: Request.leaseRule)
                body(.permissionDenied)
            case .refused(let error): body(RPCStatus(error))
            default: body(.unexpected(answer))
            }
        }
        if !context.node.leaseAccess(id, user: user.name, query, context.turns) { body(.tooManyRequests) }
    }

    // MARK: Streams

    /// Whether somebody decides about the messages of a stream: users and roles, or a plugin.
    @inline(__always)
    func isJudged(_ method: Method) -> Bool { needsUser(method) || gate?.selects(method) == true }

    /// Decides about one message of a stream: users and roles first, then the plugins. `body` must complete the trail
    /// that it gets.
    func admit(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (Admission, SignedInUser?) -> Void
    ) {
        if gate?.isOutdated == true {
            return whenCurrent(message) { [self] status, message in
                if let status { return body(.refused(status, nil), nil) }
                admit(call, method, message, body)
            }
        }
        decide(call, method, message) { [self] decision, message in
            switch decision {
            case .refused(let status, let user):
                report(call, method, message, status, user)
                body(.refused(status, gate?.trailOfRefusal(call, method, message, user)), user)
            case .allowed(let user, let hasReadPoint):
                guard let gate, gate.selects(method) else {
                    return body(.admitted(message, nil, hasReadPoint: hasReadPoint), user)
                }
                let identity = user.map { CallerIdentity.known(gate.identity(of: $0, call)) }
                gate.admit(call, method, message, from: identity) { admission in
                    guard case .admitted(let message, let trail, let hasWaited) = admission else {
                        return body(admission, user)
                    }
                    // A plugin may have changed the keys.
                    if let status = user?.refusal(method, message) { return body(.refused(status, trail), user) }
                    body(.admitted(message, trail, hasReadPoint: hasReadPoint || hasWaited), user)
                }
            }
        }
    }
}
