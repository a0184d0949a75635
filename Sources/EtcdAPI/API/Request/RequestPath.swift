// The entry point for requests on one event loop.

import MoonraftBase
import MoonraftKVCodec
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText

/// Checks every call before its service sees it. Confined to one event loop.
package final class RequestPath {
    package let context: LoopContext
    package let access: AccessControl
    /// Nil without plugins.
    package let gate: PolicyGate?
    /// Nil without plugins.
    package let accessReview: AccessReview?
    let leaderWatch: LeaderWatch
    var classifier: RequestClassifier
    private(set) var clientVersions = ClientVersions()
    /// The handlers of all methods. Requests that must be evaluated again start there.
    var handlers: [Method: MethodKind] = [:]

    init(_ context: LoopContext, _ gate: PolicyGate?) {
        self.context = context
        self.gate = gate
        access = AccessControl(context.node, context.options, gate)
        accessReview = gate.map { [access] in AccessReview($0, access) }
        leaderWatch = LeaderWatch(context)
        classifier = RequestClassifier(prefixWeights: context.options.prefixWeights)
    }

    /// Lets a request begin when its client has its turn. Rejects it if that client has given up by then.
    func whenScheduled(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, _ begin: @escaping UnaryHandler
    ) {
        call.requestClass = call.peer.isAdminSocket ? .critical : classifier.requestClass(method, message)
        call.prefixAccount = RequestClassifier.firstKey(method, message).map(context.loop.accounts.account)
        if context.tracer != nil { beginTrace(call, method) }
        // An oversized write is about to be rejected, so it does not queue.
        if context.loop.scheduler.mayRun || context.isOversized(method, message) { return begin(call, message) }
        let kept = message.array
        let since = call.now
        call.schedule { [self] in
            call.spent(.queue, from: since, to: call.now)
            guard call.isWanted() else { return drop(call, .abandoned) }
            kept.withUnsafeBytes { begin(call, $0) }
        }
    }

    private func beginTrace(_ call: ServerCall, _ method: Method) {
        // A request that is evaluated again keeps its trace.
        guard call.observer == nil, call.isOpen else { return }
        call.observer = context.tracer?.beginTrace(of: call, method)
    }

    /// Rejects a request without decoding it. Its audit record still names the user.
    private func drop(_ call: ServerCall, _ status: RPCStatus) {
        var request = Request(call, self)
        if access.isAuthEnabled { request.user = access.userIfKnown(call) }
        reject(request, status, UnsafeRawBufferPointer(start: nil, count: 0))
    }

    /// A method with a ``CallHandler``: a stream, or a unary call that may wait for any length of time.
    func handled(_ make: @escaping (ServerCall) -> any CallHandler) -> MethodKind {
        .stream { [self] call in
            if let status = rejection(call) {
                call.finish(status)
                return nil
            }
            let method = Method(call)
            call.keepsMessages = method.flow != .bidirectional
            if method.isCritical { call.requestClass = .critical }
            // As in etcd, a unary call needs a leader only when it begins. If it waits in a queue, it keeps its place.
            let isStream = method.flow != .unary
            if !isStream, context.tracer != nil { beginTrace(call, method) }
            let handler =
                call.isFromUnauthenticatedClient ? ScreenedStream(make(call), check: screen) : make(call)
            return isStream ? leaderWatch.guarding(call, handler) : handler
        }
    }

    /// Rejects a request that the plugins have not seen, and reports it to the audit plugins.
    func reject(_ request: Request, _ status: RPCStatus, _ message: UnsafeRawBufferPointer) {
        var request = request
        if let gate {
            request.trail = gate.trail(
                request.call, Method(request.call), message, request.user, isAllowed: false,
                asksPlugins: !status.isOfCredential)
        }
        request.reject(status)
    }

    /// Rejects a long transaction with too many operations before anything decodes it.
    func operationCountError(_ call: ServerCall, _ message: UnsafeRawBufferPointer) -> RPCStatus? {
        message.count > DecodingCost.maxLowBytes && Method(call) == .txn
            ? context.operationCountError(ofTxn: message) : nil
    }

    /// Checks role and metadata. Rejects calls that this member does not serve in its state, methods that a learner does not serve, calls that require a leader when none
    /// is known, and malformed client versions.
    func rejection(_ call: ServerCall) -> RPCStatus? {
        let method = Method(call)
        let isUnary = method.flow == .unary
        let serving = context.status.serving
        if serving.level == .nothing { context.loop.checkAvailabilitySoon() }
        if serving.level != .nothing, context.isLearner, !method.isServedByLearner { return .notForLearner }
        if let status = RPCStatus(serving), !serving.admits(method, from: call.peer) { return status }
        // The leader watch holds streams for a moment before it rejects them.
        let hasLeader = context.status.hasLeader
        if !hasLeader && context.requiresLeader(call) && (isUnary || !leaderWatch.canHold) { return .noLeader }
        let isSound = call.metadata.withValue("client-api-version") { version -> Bool in
            guard version.isUTF8 else { return false }
            clientVersions.count(version, isUnary: isUnary)
            return true
        }
        if isSound == nil { clientVersions.count(nil, isUnary: isUnary) }
        return isSound == false ? RPCStatus(.invalidArgument, "etcdserver: invalid client api version") : nil
    }
}

extension Serving {
    /// Whether a member that serves no clients accepts a call all the same.
    fileprivate func admits(_ method: Method, from peer: PeerAddress) -> Bool {
        // These members still have their users, and the operator needs to learn what is wrong with them.
        if self == .stalled || self == .otherLineage {
            return method.has(.isServedWhenFenced)
        }
        // A cluster that has users but no root cannot enable authentication until the operator has added one.
        if self == .awaitingUsers, peer.isAdminSocket, method.service == Method.userAdd.service { return true }
        if self == .readOnly, method.isServedByReadOnlyCopy { return true }
        guard level != .nothing, method.isAdministration else { return false }
        // Everybody is an administrator while authentication is off.
        return self != .awaitingUsers || peer.isAdminSocket || [.healthCheck, .healthWatch, .status].contains(method)
    }
}

extension RequestPath {
    /// ``PolicyGate/decide(for:with:_:then:)``, also on a member without plugins.
    package func decide<Verdict>(
        for call: ServerCall, _ check: @escaping () -> Verdict, then done: @escaping (Verdict) -> Void
    ) {
        guard let gate else { return done(check()) }
        gate.decide(for: call, check, then: done)
    }
}

// Logs the requests that users and roles reject, and checks the permission to renew a lease.

extension RequestPath {
    /// Logs a request that users and roles deny.
    package func logDenial(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, _ status: RPCStatus,
        _ user: SignedInUser?
    ) {
        var subject = SlowRequest()
        switch method {
        case .txn: subject = SlowRequest(txn: message)
        case .put:
            if let put = try? PutRequestView(message) { subject.key = put.key.array }
        // The key and the end of the range have the same field numbers in all of these.
        case .range, .rangeStream, .deleteRange, .watch: subject = SlowRequest(range: message)
        default: break
        }
        let rule: String
        if user == nil, method.wasOnceAnonymous {
            rule = "\(status.message); auth.anonymous-status-and-keepalive allows this call, as older etcd did"
        } else if user == nil || status != .permissionDenied {
            rule = status.message
        } else if user?.caller.externalRoles?.names.isEmpty == true {
            rule = "the plugins map this user to no role"
        } else if subject.key.isEmpty {
            rule = "only a user with role root may do this"
        } else {
            rule = "no role of the user allows this on all these keys"
        }
        logDenial(call, method, key: subject.key, rangeEnd: subject.rangeEnd, user?.name, rule: rule)
    }

    package func logDenial(
        _ call: ServerCall, _ method: Method, key: [UInt8] = [], rangeEnd: [UInt8] = [], _ user: AuthName?, rule: String
    ) {
        let rejection = RejectedRequest(
            method: method.path, user: user?.text ?? "", key: key, rangeEnd: rangeEnd, rule: rule,
            client: "\(call.peer)")
        context.node.report(.requestRejected(rejection))
    }

    /// Checks whether a user may renew a lease. `body` gets nil if it may: if it owns the lease or may write all its
    /// keys. Grants, revocations and puts are checked when they are applied.
    func checkLease(
        _ id: Int64, _ user: SignedInUser?, _ call: ServerCall, _ body: @escaping (RPCStatus?) -> Void
    ) {
        guard let user, !user.permissions.isRoot else { return body(nil) }
        let query = PendingQuery<Bool>(loopIndex: context.loop.index) { [self] response in
            switch response {
            case .success(true): body(nil)
            case .success(false):
                logDenial(call, .leaseKeepAlive, user.name, rule: Request.leaseRule)
                body(.permissionDenied)
            case .failure(let error): body(RPCStatus(error))
            }
        }
        if !context.node.leaseAccess(id, user: user.caller.principal, query, context.turns) { body(.tooManyRequests) }
    }
}

// Counts requests by version of the client library.

/// Request counts by client version, for one event loop. Clients choose the version string, so the number of rows is
/// limited. Further versions count as `other`.
struct ClientVersions: Sendable {
    private(set) var rows: [(version: [UInt8], unary: UInt64, stream: UInt64)] = []
    private static let maxVersions = 16
    /// Longer strings count as `other` too, because each row appears on the metrics page.
    private static let maxVersionBytes = 64
    private static let other = Array("other".utf8)

    mutating func count(_ version: UnsafeRawBufferPointer?, isUnary: Bool) {
        var version = version?.array ?? []
        let hasCapacity = rows.count < Self.maxVersions && version.count <= Self.maxVersionBytes
        if !hasCapacity && !rows.contains(where: { $0.version == version }) { version = Self.other }
        let index = rows.firstIndex { $0.version == version } ?? rows.count
        if index == rows.count { rows.append((version, 0, 0)) }
        if isUnary { rows[index].unary &+= 1 } else { rows[index].stream &+= 1 }
    }

}
