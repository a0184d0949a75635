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

// Authenticates the sender of a costly request before that request is decoded.

extension RequestPath: ClientIdentifier {
    package var requiresLogin: Bool { access.isAuthEnabled || gate?.plugins.set.hasAuthn == true }

    package func identifies(_ call: ServerCall) -> Bool {
        if case .success(true) = hasLogin(call, isCurrent: false) { true } else { false }
    }

    /// Whether a call proves an identity; nil if this member must catch up first. The result is false if only plugins
    /// authenticate, because they decide what a client without credentials may do.
    private func hasLogin(_ call: ServerCall, isCurrent: Bool) -> Result<Bool, RPCStatus>? {
        if access.isAuthEnabled { return access.user(of: call, isCurrent: isCurrent)?.map { _ in true } }
        guard let gate, gate.checksCredentials else { return .success(false) }
        return gate.resolve(gate.identity(call), hasReadIndex: isCurrent)?.map { caller in
            if !caller.user.isEmpty { call.identify(user: caller.user, roles: caller.roles) }
            return !caller.user.isEmpty
        }
    }

    /// Denies a request that is costly to decode if its caller is unauthenticated.
    ///
    /// - Parameter canWait: false for a message of a stream. Later messages must not overtake it.
    func checkDecodingCost(_ call: ServerCall, _ cost: DecodingCost, isCurrent: Bool, canWait: Bool = true) -> Decision
    {
        let status: RPCStatus
        switch hasLogin(call, isCurrent: isCurrent) {
        case .success(true):
            call.trustConnection()
            return .allow
        case nil where canWait: return .wait(for: .readIndex)
        case .failure(.providerPending): return cost == .long && !canWait ? .allow : .deny(.providerPending)
        case .success(false), nil:
            // Leave it to the usual checks, which only copy a long value.
            if cost == .long || !call.isFromUnauthenticatedClient { return .allow }
            status = .tooManyFields
        case .failure(let reason): status = reason
        }
        return .deny(Method(call).needsUser ? status : .requestTooLarge)
    }

    /// A ``ScreenedStream/Check``.
    func screen(_ call: ServerCall, _ cost: DecodingCost, then done: @escaping (Bool) -> Void) {
        decide(for: call) { [self] in
            screeningRejection(call, cost)
        } then: { [self] rejection in
            if let rejection, call.isOpen { rejectUndecoded(call, rejection) }
            done(rejection == nil && call.isOpen)
        }
    }

    /// Screens a message of a stream at once.
    func screeningRejection(_ call: ServerCall, _ cost: DecodingCost) -> RPCStatus? {
        let isCurrent = context.isReadable(serializable: false)
        guard case .deny(let status) = checkDecodingCost(call, cost, isCurrent: isCurrent, canWait: false) else {
            return nil
        }
        return status
    }

    func rejectUndecoded(_ call: ServerCall, _ status: RPCStatus) {
        logDenial(call, Method(call), nil, rule: status.message)
        reject(Request(call, self), status, UnsafeRawBufferPointer(start: nil, count: 0))
    }
}

extension RPCStatus {
    static let tooManyFields = RPCStatus(
        .permissionDenied, "moonraft: the request is too large for a client without a login")
}
