// Identifies clients by token, by password, or by their connection.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

extension PolicyGate: PluginAuthenticator {
    /// How long a request waits for the refresh of a key set, and how often it polls for that.
    private static let keysTimeout = TimeAmount.seconds(3)
    private static let keysInterval = TimeAmount.milliseconds(20)
    /// How long a connection remembers that no plugin knows its certificate.
    private static let unknownCertificateSeconds = 10.0

    func identify(_ call: ServerCall, isCurrent: Bool) -> Result<PluginIdentity, RPCStatus>? {
        refreshIfReloaded()
        return resolve(identity(call), hasReadIndex: isCurrent)
    }

    /// Who has sent an admitted request, as plugins see it.
    package func identity(admitted call: ServerCall, _ user: SignedInUser?) -> Result<PluginIdentity, RPCStatus> {
        if let user { return .success(identity(of: user, call)) }
        return resolve(identity(call), hasReadIndex: true) ?? .failure(.invalidToken)
    }

    func identity(_ call: ServerCall) -> CallerIdentity {
        guard plugins.set.hasAuthn else { return .known(anonymous(call)) }
        if let known = knownCredential(call) { return .known(known.identity) }
        let token = call.bearerToken.map { Array($0) }
        var request: AuthnRequest
        if let token {
            request = AuthnRequest(.token(token))
        } else if let workload = call.workload {
            request = AuthnRequest(.certificate(spiffeID: workload.spiffeID, expires: workload.expires))
        } else {
            return .known(anonymous(call))
        }
        let epoch = generation &+ keySetChanges.count
        request.canWaitForKeys = true
        request.providerCalls = providerCalls(of: call)
        request.peer = "\(call.peer)"
        request.metadata = call.metadata.strings.filter {
            $0.name != "token" && $0.name != "authorization" && !$0.name.hasPrefix(":")
        }
        let (outcome, isLogin) = authenticate(request, hasReadIndex: context.isReadable(serializable: false))
        switch outcome {
        case .identity(let identity):
            if plugins.identityHolds > 0 {
                call.connectionState = KnownCredential(
                    token ?? [], identity, until: plugins.identityHolds, epoch: epoch, isLogin: isLogin)
            }
            return .known(identity)
        case .pass where token == nil:
            let identity = anonymous(call)
            let until = timeSince1970().inSeconds + Self.unknownCertificateSeconds
            call.connectionState = KnownCredential([], identity, until: until, epoch: epoch, isLogin: false)
            return .known(identity)
        case .pass, .deny, .needsWorker:
            // Only a new connection can present a renewed certificate.
            if let end = request.credential.expires, end <= timeSince1970().inSeconds { call.retireConnection() }
            return .rejected(.invalidToken)
        case .unavailable: return .rejected(.credentialUnchecked)
        case .needsReadIndex: return .unread(PendingToken(request))
        case .needsProvider: return .unread(PendingToken(request, needsReadIndex: false))
        case .needsKeys(let keys): return .unread(PendingToken(request, awaiting: keys))
        }
    }

    /// Calls `body` on this event loop when the refresh has ended, or has taken too long.
    func whenRefreshed(_ keys: FollowedKeys, until deadline: NIODeadline? = nil, _ body: @escaping () -> Void) {
        let loop = context.loop
        let deadline = deadline ?? .now() + Self.keysTimeout
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.keysInterval) { [self] in
            if keys.isRefreshing && .now() < deadline { return whenRefreshed(keys, until: deadline, body) }
            loop.batch { body() }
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
        let found = ask(about: caller, hasReadIndex: hasReadIndex)
        if case .success(let identity) = found, plugins.set.isMistakenForTimer(identity) {
            return .failure(Self.nameOfTimer)
        }
        // The role root may do everything in any case, and somebody must be able to enable authentication again.
        guard case .success(let identity) = found, identity.reliesOnRoles, !identity.roles.contains("root"),
            context.status.replicated.authRevision.load(ordering: .acquiring) == 0
        else { return found }
        return hasReadIndex ? .failure(Self.rolesAreOff) : nil
    }

    private static let nameOfTimer = RPCStatus(
        .permissionDenied, "moonraft: the timers and jobs of a plugin write under this user name; use another one")
    private static let rolesAreOff = RPCStatus(
        .permissionDenied, "moonraft: authentication is off, so the roles of this caller give it no permission")

    private func ask(about caller: CallerIdentity, hasReadIndex: Bool) -> Result<PluginIdentity, RPCStatus>? {
        switch caller {
        case .known(let identity): return .success(identity)
        case .rejected(let status): return .failure(status)
        case .unread(let token):
            guard token.identity == nil, hasReadIndex || !token.needsReadIndex else { return token.identity }
            // A token causes one refresh at most.
            token.request.canWaitForKeys = token.awaitedKeys?.isRefreshing ?? true
            switch (authenticate(token.request, hasReadIndex: hasReadIndex).0, token.request.credential) {
            case (.identity(let identity), _): token.identity = .success(identity)
            case (.pass, .certificate): token.identity = .success(PluginIdentity(peer: token.request.peer))
            case (.needsKeys(let keys), _):
                token.awaitedKeys = keys
                pendingKeys = keys
                return .failure(.invalidToken)
            case (.needsReadIndex, _) where !hasReadIndex: token.needsReadIndex = true
            case (.needsProvider, _): return .failure(.providerPending)
            case (.unavailable, _): token.identity = .failure(.credentialUnchecked)
            default: token.identity = .failure(.invalidToken)
            }
            return token.identity
        }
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

    /// The identity of a caller while authentication is on. It is created again when another user calls on the connection.
    func identity(of user: SignedInUser, _ call: ServerCall) -> PluginIdentity {
        if let identity = user.policyIdentity { return identity }
        if let known = call.connectionState as? PluginIdentity, known.source == .core, known.user == user.name.text,
            known.roles == user.roleNames
        {
            return known
        }
        let credential = (call.connectionState as? KnownCredential).flatMap { $0.user === user ? $0 : nil }
        if let identity = credential?.userIdentity { return identity }
        let identity = PluginIdentity(
            user: user.name.text, roles: user.roleNames, peer: "\(call.peer)", source: .core)
        if let credential { credential.userIdentity = identity } else { call.connectionState = identity }
        return identity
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
        if let known = knownCredential(call) { return known.identity }
        let isKnown = asksPlugins || call.bearerToken.flatMap { context.node.logins.login(of: Array($0)) } != nil
        return (isKnown ? try? resolve(identity(call), hasReadIndex: true)?.get() : nil) ?? anonymous(call)
    }

    func knownCredential(_ call: ServerCall) -> KnownCredential? {
        guard let known = call.connectionState as? KnownCredential,
            known.epoch == engine.holder.generation &+ keySetChanges.count,
            known.isPresented(by: call), known.until > timeSince1970().inSeconds
        else { return nil }
        // Each use of a login restarts its lifetime.
        return known.isLogin && context.node.logins.login(of: known.token) == nil ? nil : known
    }

    /// Whether any plugin checks credentials.
    package var checksCredentials: Bool {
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
    package func checkPassword(
        _ call: ServerCall, user: String, password: String, trail: AuditTrail?, canWaitForKeys: Bool = true,
        providerCalls: ProviderCalls = ProviderCalls(),
        _ done: @escaping (Result<(PluginIdentity, PluginLogin), RPCStatus>) -> Void
    ) {
        var request = AuthnRequest(.password(user: user, password: Array(password.utf8)))
        request.peer = "\(call.peer)"
        request.canWaitForKeys = canWaitForKeys
        request.providerCalls = providerCalls
        let loop = context.loop
        let back = LoopContinuation(on: loop) { [self] (outcome: AuthnOutcome) in
            func checkAgain(canWaitForKeys: Bool) {
                checkPassword(
                    call, user: user, password: password, trail: trail, canWaitForKeys: canWaitForKeys,
                    providerCalls: providerCalls, done)
            }
            if case .needsKeys(let keys) = outcome { return whenRefreshed(keys) { checkAgain(canWaitForKeys: false) } }
            if let awaited = providerCalls.takeAwaited() {
                return whenFinished(awaited) { checkAgain(canWaitForKeys: canWaitForKeys) }
            }
            guard case .identity(let identity) = outcome, let login = identity.login else {
                switch outcome {
                case .deny(let reason), .unavailable(let reason): trail?.describe(nil, [("reason", .string(reason))])
                default: break
                }
                // Return the same error for an unknown user and a wrong password. An outage must not show which users are local.
                return done(.failure(.authenticationFailed))
            }
            if identity.user != user { trail?.describe(nil, [("identity", .string(identity.user))]) }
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

extension RPCStatus {
    /// The caller is unknown, so the message names neither the plugin nor its provider. Another member may reach that.
    static let credentialUnchecked = RPCStatus(
        .unavailable, "moonraft: the system that checks credentials does not respond; try again",
        reason: .memberNotServing)

    /// Whether the `authn` hooks have seen the credential of the call, and have found no identity.
    var isOfCredential: Bool { self == .invalidToken || self == .credentialUnchecked }
}

// The identity of a client. A plugin may still have to determine it.

/// The client's identity, as far as it is known without waiting.
enum CallerIdentity {
    case known(PluginIdentity)
    case rejected(RPCStatus)
    /// The request must first wait for a read index: the hook reads the store, or this member may not know the login yet.
    /// Or the key of the token is being fetched, or a hook waits for a provider.
    case unread(PendingToken)
}

/// A token that waits for a read index. Its identity is determined once for all requests of the client.
final class PendingToken {
    var request: AuthnRequest
    /// Nil until a plugin has checked the token.
    var identity: Result<PluginIdentity, RPCStatus>?
    var awaitedKeys: FollowedKeys?
    /// False while a hook only waits for a provider. That also works without a leader.
    var needsReadIndex: Bool

    init(_ request: AuthnRequest, awaiting keys: FollowedKeys? = nil, needsReadIndex: Bool = true) {
        self.request = request
        awaitedKeys = keys
        self.needsReadIndex = needsReadIndex
    }
}
