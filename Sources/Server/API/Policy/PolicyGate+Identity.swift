// Identifies clients by token, by password, or by their connection.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

extension PolicyGate {
    func identity(_ call: ServerCall) -> CallerIdentity {
        if !plugins.set.hasAuthn || call.metadata.isEmpty { return .known(anonymous(call)) }
        guard let token = Self.token(call) else { return .known(anonymous(call)) }
        if let known = lastIdentity(call, token) { return .known(known) }
        var request = AuthnRequest(.token(token))
        request.peer = "\(call.peer)"
        request.metadata = call.metadata.strings.filter {
            $0.name != "token" && $0.name != "authorization" && !$0.name.hasPrefix(":")
        }
        let (outcome, isLogin) = authenticate(request, hasReadIndex: context.isReadable(serializable: false))
        switch outcome {
        case .identity(let identity):
            if plugins.identityHolds > 0 {
                call.connectionState = KnownToken(
                    token, identity, until: plugins.identityHolds, generation, isLogin: isLogin)
            }
            return .known(identity)
        case .pass, .deny, .needsWorker: return .rejected(.invalidToken)
        case .needsReadIndex: return .unread(PendingToken(request))
        }
    }

    /// Asks the plugins about a token, or about the login for which a member has issued it.
    private func authenticate(_ request: AuthnRequest, hasReadIndex: Bool) -> (AuthnOutcome, isLogin: Bool) {
        var request = request
        var isLogin = false
        if case .token(let token) = request.credential, SimpleToken.matches(token) {
            if let login = context.node.logins.login(of: token) {
                request.credential = .login(login)
                isLogin = true
            } else if !hasReadIndex {
                // Another member may have issued it a moment ago.
                return (.needsReadIndex, false)
            }
        }
        plugins.beginRequest(hasReadIndex: hasReadIndex)
        return (plugins.authenticate(request), isLogin)
    }

    /// The identity of a client; nil if that needs a read index first.
    func resolve(_ caller: CallerIdentity, hasReadIndex: Bool) -> Result<PluginIdentity, RPCStatus>? {
        switch caller {
        case .known(let identity): return .success(identity)
        case .rejected(let status): return .failure(status)
        case .unread(let token):
            if token.identity == nil && hasReadIndex {
                if case .identity(let identity) = authenticate(token.request, hasReadIndex: true).0 {
                    token.identity = .success(identity)
                } else {
                    token.identity = .failure(.invalidToken)
                }
            }
            return token.identity
        }
    }

    /// Returns the header `token`, or else `authorization` without a leading "Bearer ".
    private static func token(_ call: ServerCall) -> [UInt8]? {
        if let token = call.metadata.bytes("token"), !token.isEmpty { return token }
        guard let value = call.metadata.bytes("authorization"), !value.isEmpty else { return nil }
        let bearer = Array("Bearer ".utf8)
        return value.starts(with: bearer) ? Array(value.dropFirst(bearer.count)) : value
    }

    private static let nobody = PluginIdentity()

    /// The identity of a client without credentials. It is created once for each connection.
    private func anonymous(_ call: ServerCall) -> PluginIdentity {
        if let known = call.connectionState as? PluginIdentity, case .none = known.source { return known }
        guard call.peer.socketAddress != nil else { return Self.nobody }
        let identity = PluginIdentity(peer: "\(call.peer)", certificate: call.certificateName ?? "")
        call.connectionState = identity
        return identity
    }

    /// The identity of a user of the cluster. It is created again when another user calls on the connection.
    func identity(of user: SignedInUser, _ call: ServerCall) -> PluginIdentity {
        if let known = call.connectionState as? PluginIdentity, known.source == .core, known.user == user.name.text,
            known.roles == user.roleNames
        {
            return known
        }
        let identity = PluginIdentity(
            user: user.name.text, roles: user.roleNames, peer: "\(call.peer)", source: .core)
        call.connectionState = identity
        return identity
    }

    /// The name of the user for whom a plugin accepts the token of a call; empty if none does.
    ///
    /// - Parameter isCurrent: whether plugins may read the store now.
    /// - Returns: nil if a plugin must read the store first.
    func userName(_ call: ServerCall, isCurrent: Bool) -> String? {
        refreshIfReloaded()
        guard plugins.set.hasAuthn else { return "" }
        return resolve(identity(call), hasReadIndex: isCurrent).map { (try? $0.get())?.user ?? "" }
    }

    /// The caller of a request that no hook has evaluated, for its audit record.
    ///
    /// - Parameter asksPlugins: whether the `authn` hooks may run for a token that is not known yet.
    func auditedIdentity(
        _ call: ServerCall, _ method: Method, _ user: SignedInUser?, asksPlugins: Bool
    ) -> PluginIdentity {
        if let user { return identity(of: user, call) }
        if method.isAdministrative, call.isRootByConnection {
            return PluginIdentity(user: "root", peer: "\(call.peer)", source: .core)
        }
        guard !call.metadata.isEmpty, let token = Self.token(call) else { return anonymous(call) }
        if let known = lastIdentity(call, token) { return known }
        let isKnown = asksPlugins || context.node.logins.login(of: token) != nil
        return (isKnown ? try? resolve(identity(call), hasReadIndex: true)?.get() : nil) ?? anonymous(call)
    }

    /// The identity that a plugin has accepted for this token on this connection, if it is still valid.
    private func lastIdentity(_ call: ServerCall, _ token: [UInt8]) -> PluginIdentity? {
        guard let known = call.connectionState as? KnownToken, known.generation == generation, known.token == token,
            known.until > timeSince1970().inSeconds
        else { return nil }
        // Each use of a login restarts its lifetime.
        return known.isLogin && context.node.logins.login(of: token) == nil ? nil : known.identity
    }

    /// Whether any plugin checks credentials.
    var checksCredentials: Bool {
        refreshIfReloaded()
        return plugins.set.hasAuthn
    }

    /// Checks a password on the worker thread, once the store is up to date.
    func authenticate(
        _ call: ServerCall, user: String, password: String, trail: AuditTrail?,
        _ done: @escaping (Result<PluginLogin, RPCStatus>) -> Void
    ) {
        let ask = { [self] (problem: NodeError?) in
            if let problem { return done(.failure(RPCStatus(problem))) }
            checkPassword(call, user: user, password: password, trail: trail) { done($0.map(\.1)) }
        }
        guard plugins.set.authnReadsStore && !context.isReadable(serializable: false) else { return ask(nil) }
        context.whenReadIndexIsApplied(ask)
    }

    /// Checks a password on the worker thread, with the store as this member has it.
    func checkPassword(
        _ call: ServerCall, user: String, password: String, trail: AuditTrail?,
        _ done: @escaping (Result<(PluginIdentity, PluginLogin), RPCStatus>) -> Void
    ) {
        var request = AuthnRequest(.password(user: user, password: Array(password.utf8)))
        request.peer = "\(call.peer)"
        let loop = context.loop
        let back = LoopContinuation(on: loop) { (outcome: AuthnOutcome) in
            guard case .identity(let identity) = outcome, let login = identity.login else {
                if case .deny(let reason) = outcome { trail?.describe(nil, [("reason", .string(reason))]) }
                // Return the same error for an unknown user and a wrong password.
                return done(.failure(.authenticationFailed))
            }
            done(.success((identity, login)))
        }
        let dropped = LoopContinuation(on: loop) { (_: Void) in done(.failure(.tooManyRequests)) }
        engine.worker.authenticate(request, for: call) { outcome in
            loop.eventLoop.execute { loop.batch { back.body(outcome) } }
        } drop: {
            loop.eventLoop.execute { loop.batch { dropped.body(()) } }
        }
    }
}

/// The last token of a connection that a plugin has accepted. Most clients use one token for all their requests.
private final class KnownToken {
    let token: [UInt8]
    let identity: PluginIdentity
    /// Seconds since 1970.
    let until: Double
    /// The generation of the plugins that accepted the token.
    let generation: UInt64
    /// Whether a member has issued it.
    let isLogin: Bool

    init(_ token: [UInt8], _ identity: PluginIdentity, until: Double, _ generation: UInt64, isLogin: Bool) {
        self.isLogin = isLogin
        self.token = token
        self.identity = identity
        self.until = until
        self.generation = generation
    }
}
