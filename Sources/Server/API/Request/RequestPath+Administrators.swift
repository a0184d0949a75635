// Who may manage plugins and see what other clients do (docs/cluster.md, "Who may manage plugins").
//
// The address of a client proves nothing: behind a proxy on the member's machine, every client is local. So it counts
// only on a member that has no way to identify anybody.

import Plugins
import RPC
import StateMachine

extension RequestPath {
    /// A unary method that only administrators may call. It is audited, although no hook decides about it.
    ///
    /// - Parameter auditsItself: whether `serve` writes the record of an admitted call.
    func administrative(
        auditsItself: Bool = false, _ serve: @escaping (Request, UnsafeRawBufferPointer) throws -> Void
    ) -> MethodKind {
        unary { [self] request, message in
            guard let method = Method(request.call) else { preconditionFailure("a route without a method") }
            checkAdministrator(request.call, method, request.user, message) { [self] rejection, message in
                if let rejection {
                    report(request.call, method, nil, rule: rejection.message)
                    return refuse(request, rejection, message)
                }
                var request = request
                request.call.trustConnection()
                if !auditsItself {
                    request.trail = gate?.trail(request.call, method, message, request.user, asksPlugins: true)
                }
                do { try serve(request, message) } catch { request.refuse(RPCStatus(error)) }
            }
        }
    }

    /// Calls `body` with nil if the caller is an administrator, otherwise with the reason to reject it.
    ///
    /// - Parameter user: the user who has passed the check of users and roles, which lets only root get here.
    func checkAdministrator(
        _ call: ServerCall, _ method: Method, _ user: SignedInUser?, _ message: UnsafeRawBufferPointer,
        _ body: @escaping (RPCStatus?, UnsafeRawBufferPointer) -> Void
    ) {
        // These callers do not depend on any plugin, so they can repair a cluster whose plugins do not load.
        if user != nil || (call.isRootByConnection && !access.isOn) { return body(nil, message) }
        func evaluate(_ message: UnsafeRawBufferPointer) {
            // The operator must be able to replace a set that does not load, unless it might have kept this caller out.
            if gate?.engine.loadFailure.load(ordering: .relaxed) == .ofPolicies {
                return body(administratorRejection(call), message)
            }
            whenCurrent(message) { [self] problem, message in body(problem ?? administratorRejection(call), message) }
        }
        let isServedAnyway = method.isServedWithoutLeader(message)
        if context.isReadable(serializable: false) || (isServedAnyway && !context.status.hasLeader) {
            return evaluate(message)
        }
        // A member that lags may not know yet that the cluster authenticates its clients.
        context.hold(message, limit: isServedAnyway ? context.options.leaderWait : nil) { error, message in
            if let error, !isServedAnyway { return body(RPCStatus(error), message) }
            evaluate(message)
        }
    }

    /// Why a caller without a user of the cluster is no administrator; nil if it is one.
    func administratorRejection(_ call: ServerCall) -> RPCStatus? {
        if access.isOn { return RPCStatus(ApplyError.userNameEmpty) }
        if call.isRootByConnection { return nil }
        if let gate, gate.checksCredentials { return gate.administratorRejection(call) }
        if context.options.asksForClientCertificates { return .needsAdministrator("use a certificate for root") }
        return call.peer.isLocal ? nil : .needsAdministrator("without users, connect from the member's own machine")
    }
}

extension Request {
    /// The administrator who makes this request, for audit records.
    var administrator: PluginIdentity {
        path.gate?.auditedIdentity(call, .pluginReload, user, asksPlugins: true) ?? PluginIdentity(peer: "\(call.peer)")
    }
}

extension PolicyGate {
    /// An administrator has a name, and the `authz` hooks allow it to switch on authentication. Such a caller could make
    /// itself root anyway. Call this after a read index, because the hooks may read the store.
    fileprivate func administratorRejection(_ call: ServerCall) -> RPCStatus? {
        let caller: PluginIdentity
        switch identity(call) {
        case .known(let known): caller = known
        case .refused(let status): return status
        case .unread(let token):
            guard case .success(let found) = identity(token, hasReadPoint: true) else { return .invalidToken }
            caller = found
        }
        if caller.user.isEmpty { return .needsAdministrator("a plugin checks credentials, so log in") }
        plugins.beginRequest()
        return plugins.authorize(PluginRequest(rpc: .authEnable), caller).isAllowed
            ? nil : .needsAdministrator("the plugins do not allow this user to administer the cluster")
    }
}

extension RPCStatus {
    fileprivate static func needsAdministrator(_ advice: String) -> RPCStatus {
        RPCStatus(
            .permissionDenied, "moonraft: only an administrator may do this: \(advice), or use clients.admin-socket")
    }
}
