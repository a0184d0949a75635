// Who may manage plugins and see what other clients do (docs/operating/plugins.md, "Who may manage plugins").
//
// The address of a client proves nothing: behind a proxy on the member's machine, every client is local. So it counts
// only on a member that has no way to identify anybody.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine

extension RequestPath {
    /// Why a caller without a cluster user is not an administrator; nil if it is one.
    ///
    /// - Parameter isOnlyAsking: whether nothing is denied, so the plugins must neither count nor log their decision.
    package func administratorRejection(_ call: ServerCall, isOnlyAsking: Bool = false) -> RPCStatus? {
        if access.isAuthEnabled { return RPCStatus(ApplyError.userNameEmpty) }
        if call.isRootByConnection { return nil }
        if let gate, gate.checksCredentials { return gate.administratorRejection(call, isOnlyAsking) }
        if context.options.asksForClientCertificates { return .needsAdministrator("use a certificate for root") }
        return call.peer.isLocal ? nil : .needsAdministrator("without users, connect from the member's own machine")
    }
}

extension Request {
    /// Whether the response to a call that every user may make can include what only administrators see.
    /// Call it within ``RequestPath/decide(for:_:then:)``, because a hook may wait for a provider.
    package var isFromAdministrator: Bool {
        user?.permissions.isRoot ?? (path.administratorRejection(call, isOnlyAsking: true) == nil)
    }

    /// Whether the `authz` hooks would let this administrator take a snapshot, and so read every key. Call it after a read
    /// index, within ``RequestPath/decide(for:_:then:)``.
    package var mayTakeSnapshot: Bool {
        guard let gate = path.gate, gate.selects(.snapshot) else { return true }
        let caller = user.map { .known(gate.identity(of: $0, call)) } ?? gate.identity(call)
        guard let identity = try? gate.resolve(caller, hasReadIndex: true)?.get() else { return false }
        let chain = gate.dryRunPlugins
        chain.beginRequest(providerCalls: gate.providerCalls(of: call))
        return chain.authorize(PluginRequest(rpc: .snapshot), identity).isAllowed
    }

    /// The authenticated user, cut to the length that the cluster stores. The client's own claim is ignored.
    package var author: String {
        var bytes = 0
        let scalars = (user?.name.text ?? administrator.user).unicodeScalars.prefix { scalar in
            bytes += UTF8.width(scalar)
            return bytes <= PluginState.maxAuthorBytes
        }
        return String(scalars)
    }

    /// The administrator who makes this request, for audit records.
    var administrator: PluginIdentity {
        path.gate?.auditedIdentity(call, .pluginReload, user, asksPlugins: true) ?? PluginIdentity(peer: "\(call.peer)")
    }
}

extension PolicyGate {
    /// An administrator has a name, and the `authz` hooks allow it to switch on authentication. Such a caller could make
    /// itself root anyway. Call this after a read index, because the hooks may read the store.
    fileprivate func administratorRejection(_ call: ServerCall, _ isOnlyAsking: Bool) -> RPCStatus? {
        let caller: PluginIdentity
        switch resolve(identity(call), hasReadIndex: true) {
        case .success(let found): caller = found
        case .failure(let status): return status
        case nil: return .invalidToken
        }
        if caller.user.isEmpty { return .needsAdministrator("a plugin checks credentials, so log in") }
        switch authorizeAdministrator(caller, call, by: isOnlyAsking ? dryRunPlugins : plugins) {
        case .allow: return nil
        case .wait(for: .provider): return .providerPending
        case .deny, .wait: return .needsAdministrator("the plugins do not allow this user to administer the cluster")
        }
    }

    /// Call it within ``decide(for:with:_:then:)``.
    package func mayAdminister(_ caller: PluginIdentity, _ call: ServerCall) -> Bool {
        !caller.user.isEmpty && authorizeAdministrator(caller, call, by: plugins).isAllowed
    }

    private func authorizeAdministrator(_ caller: PluginIdentity, _ call: ServerCall, by chain: HookChain) -> Decision {
        chain.beginRequest(providerCalls: providerCalls(of: call))
        return chain.authorize(PluginRequest(rpc: .authEnable), caller)
    }
}

extension RPCStatus {
    fileprivate static func needsAdministrator(_ advice: String) -> RPCStatus {
        RPCStatus(
            .permissionDenied, "moonraft: only an administrator may do this: \(advice), or use clients.admin-socket")
    }
}
