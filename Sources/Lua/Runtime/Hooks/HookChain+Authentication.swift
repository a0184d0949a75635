import CMoonraftLua
import MoonraftBase
import MoonraftStateMachine

extension HookChain {
    /// Runs the `authn` hooks in order. On an event loop, a password returns `needsWorker`, because bcrypt would block
    /// the loop for tens of milliseconds.
    package func authenticate(_ request: AuthnRequest) -> AuthnOutcome {
        guard set.hasAuthn else { return .pass }
        var cacheKey: [UInt8]?
        identityHolds = 0
        scope.password = nil
        scope.token = nil
        scope.pendingKeys = nil
        scope.state.providerCalls = request.providerCalls
        scope.isAuthenticating = true
        defer { scope.isAuthenticating = false }
        var asked = links[0]
        switch request.credential {
        case .password(_, let password):
            guard role == .worker else { return .needsWorker }
            scope.password = password
        case .login(let login): return checkAgain(login, request)
        case .certificate:
            asked.removeAll { !$0.plugin.credentials.acceptsCertificates.load(ordering: .relaxed) }
        case .token(let token):
            tokens.follow(set.environment.keySetChanges)
            let key = TokenCache.key(token, request)
            if let known = tokens.find(key, now: clock.now()) {
                identityHolds = known.until
                return .identity(known.identity)
            }
            cacheKey = key
            scope.token = token
        }
        defer {
            scope.password = nil
            scope.token = nil
            scope.metadata = []
        }
        scope.metadata = request.metadata
        show(request)
        for link in asked {
            let outcome =
                link.shadows.isEmpty
                ? authenticateOne(link.plugin, link.vm, request, cacheKey)
                : authenticateWithShadows(link, request, cacheKey)
            if case .deny? = outcome, request.canWaitForKeys, let keys = scope.pendingKeys { return .needsKeys(keys) }
            if let outcome { return outcome }
        }
        if request.canWaitForKeys, let keys = scope.pendingKeys { return .needsKeys(keys) }
        // An unknown certificate is no error: its common name may be a user, or anonymous callers may have access.
        if case .certificate = request.credential { return .pass }
        if let last = links[0].last { logRejection(last.plugin, request, "no plugin knows it") }
        return .pass
    }

    /// Decides whether a login still holds. Only the plugin that has accepted it is asked. The caller keeps the result until
    /// ``identityHolds``.
    private func checkAgain(_ login: PluginLogin, _ request: AuthnRequest) -> AuthnOutcome {
        let end = login.expires ?? .infinity
        guard let link = links[0].first(where: { $0.plugin.id == login.plugin && $0.plugin.mode == .enforce }),
            clock.now() < end
        else { return .pass }
        if login.session.isEmpty {
            guard link.plugin.loginFingerprint == login.fingerprint else { return .pass }
            identityHolds = end
            return .identity(
                PluginIdentity(
                    user: login.user, roles: login.roles, peer: request.peer, source: .plugin, expires: login.expires))
        }
        scope.token = login.session
        scope.metadata = request.metadata
        defer {
            scope.token = nil
            scope.metadata = []
        }
        show(request)
        let outcome = authenticateOne(link.plugin, link.vm, request, nil) ?? .pass
        if case .identity(let identity) = outcome, identity.user != login.user { return .pass }
        identityHolds = min(identityHolds, end)
        return outcome
    }

    private func logRejection(_ plugin: LoadedPlugin, _ request: AuthnRequest, _ reason: String) {
        plugin.logBounded(.warning, "credential rejected", described(request, reason))
    }

    /// The credential without its secret, for a log line.
    package func described(_ request: AuthnRequest, _ reason: String) -> [(name: String, value: String)] {
        var fields = [("hook", PluginHook.authn.name)]
        switch request.credential {
        case .password(let user, _): fields += [("kind", "password"), ("user", HookScope.shown(Array(user.utf8)))]
        case .certificate(let id, _): fields += [("kind", "certificate"), ("user", HookScope.shown(Array(id.utf8)))]
        case .token: fields.append(("kind", "token"))
        case .login(let login): fields += [("kind", "session"), ("user", login.user)]
        }
        return fields + [("peer", request.peer), ("reason", reason)]
    }

    private func show(_ request: AuthnRequest) {
        scope.forgetIdentity()
        moonraft_view_reset(scope.view)
        scope.setText(MOONRAFT_TEXT_PEER, request.peer)
        switch request.credential {
        case .password(let user, _):
            scope.setText(MOONRAFT_TEXT_CREDENTIAL, "password")
            scope.setText(MOONRAFT_TEXT_CREDENTIAL_USER, user)
            scope.set(MOONRAFT_INT_PASSWORD, Int64(SecretNumber.password))
        case .login(let login):
            scope.setText(MOONRAFT_TEXT_CREDENTIAL, "session")
            scope.setText(MOONRAFT_TEXT_CREDENTIAL_USER, login.user)
            scope.set(MOONRAFT_INT_TOKEN, Int64(SecretNumber.token))
        case .certificate(let id, _):
            scope.setText(MOONRAFT_TEXT_CREDENTIAL, "certificate")
            scope.setText(MOONRAFT_TEXT_CREDENTIAL_USER, id)
        case .token:
            scope.setText(MOONRAFT_TEXT_CREDENTIAL, "token")
            scope.set(MOONRAFT_INT_TOKEN, Int64(SecretNumber.token))
        }
    }

    func authenticateOne(
        _ plugin: LoadedPlugin, _ vm: PluginVM, _ request: AuthnRequest, _ cacheKey: [UInt8]?
    ) -> AuthnOutcome? {
        let enforced = plugin.mode == .enforce
        scope.clearNotes()
        do throws(PluginVM.Failure) {
            switch try vm.call(.authn, MOONRAFT_HANDLE_CRED, MOONRAFT_HANDLE_PEER) {
            case .accepted: return nil
            case .stopped: return scope.notes.waitsForProvider ? .needsProvider : .needsReadIndex
            case .rejected:
                let text = vm.rejectionMessage.isEmpty ? "refused" : vm.rejectionMessage
                note(plugin, .authn, enforced ? .deny : .wouldDeny, vm: vm, text: text)
                guard enforced else {
                    vm.counters.warned(.authn)
                    return nil
                }
                vm.counters.denied(.authn)
                logRejection(plugin, request, text)
                return .deny(text: "\(plugin.id): \(text)")
            case .table(let value):
                // The store may change at any moment, so an identity that depends on it is only kept if the plugin asks
                // for it. One that depends on a provider lasts no longer than the response.
                let freshSeconds = scope.notes.responsesExpire.map { max(0, ($0 - Instant.now).inSeconds) } ?? .infinity
                let (identity, cacheSeconds) = try PluginIdentity.read(
                    value, request, by: plugin, in: scope, cached: scope.notes.hasRead ? 0 : min(60, freshSeconds))
                let now = clock.now()
                if let expires = identity.expires, expires <= now {
                    throw PluginVM.Failure(kind: .result, message: "the identity has already expired")
                }
                note(plugin, .authn, .allow, vm: vm)
                foundIdentity = identity
                guard enforced else { return nil }
                if cacheSeconds > 0, !scope.notes.hasReadMetadata {
                    identityHolds = min(now + cacheSeconds, identity.expires ?? .infinity)
                }
                if let cacheKey, identityHolds > 0 {
                    tokens.keep(
                        cacheKey, identity, until: identityHolds, now: now,
                        maximum: set.environment.limits.tokenCacheEntries)
                }
                return .identity(identity)
            }
        } catch {
            note(plugin, .authn, .error, vm: vm, text: "\(error.kind.name): \(error.message)")
            guard enforced else { return nil }
            vm.counters.denied(.authn)
            logRejection(plugin, request, error.message)
            let text = "\(plugin.id): \(error.message)"
            return scope.notes.hasProviderFailed ? .unavailable(text: text) : .deny(text: text)
        }
    }
}

extension PluginIdentity {
    /// Dex puts every team of a user into a token.
    private static let maxRoles = 4096
    /// Each audit record has the roles, and each log entry if they are external.
    private static let maxRoleBytes = 64 << 10

    /// Reads the table that an `authn` hook has returned. A mistake in it is reported.
    static func read(
        _ value: LuaValue, _ request: AuthnRequest, by plugin: LoadedPlugin, in scope: HookScope, cached: Double
    ) throws(PluginVM.Failure) -> (PluginIdentity, cacheSeconds: Double) {
        func bad(_ text: String) -> PluginVM.Failure {
            scope.report(PluginVM.Failure(kind: .result, message: "authn's table: \(text)"), of: .authn, plugin)
        }
        func flag(_ name: String) throws(PluginVM.Failure) -> Bool {
            guard let flag = (value[name] ?? .boolean(false)).boolean else { throw bad("\(name) must be a boolean") }
            return flag
        }
        let isExternal = try flag("external")
        let isBearer = try flag("bearer")
        let isUnprivileged = try flag("unprivileged")
        var user = ""
        var roles: [String] = []
        var claims: Claims?
        var expires = request.credential.expires
        var cache = cached
        var session: [UInt8] = []
        for pair in value.pairs ?? [] {
            switch pair.key.string {
            case "user":
                guard let text = pair.value.string, text.utf8.count <= 256 else {
                    throw bad("user must be a string of at most 256 bytes")
                }
                user = text
            case "roles":
                guard let items = pair.value.items, items.count <= maxRoles else {
                    throw bad("roles must be an array of at most \(maxRoles)")
                }
                for item in items {
                    guard let role = item.string, role.utf8.count <= 256 else {
                        throw bad("roles must be strings of at most 256 bytes")
                    }
                    roles.append(role)
                }
                guard roles.reduce(0, { $0 + $1.utf8.count }) <= maxRoleBytes else {
                    throw bad("roles must have at most \(maxRoleBytes) bytes together")
                }
            case "claims":
                do throws(HostError) {
                    claims = try Claims(pair.value)
                } catch {
                    throw bad(error.message)
                }
            case "expires":
                guard let number = pair.value.number, number.isFinite else { throw bad("expires must be a number") }
                expires = min(number, expires ?? .infinity)
            case "external", "bearer", "unprivileged": break
            case "session":
                guard let bytes = pair.value.bytes, (1...256).contains(bytes.count) else {
                    throw bad("session must be a string of 1 to 256 bytes")
                }
                session = bytes
            case "cache":
                guard let number = pair.value.number, number >= 0 else {
                    throw bad("cache must be a number, not negative")
                }
                cache = min(number, 3600)
            default: throw bad("unknown field \(pair.key.described)")
            }
        }
        guard !user.isEmpty else { throw bad("user is missing") }
        var login: PluginLogin?
        if case .password(_, let password) = request.credential {
            // A login does not record these fields, so the hook must be asked again.
            let unrecorded = [("external", isExternal), ("unprivileged", isUnprivileged), ("claims", claims != nil)]
            if let (field, _) = unrecorded.first(where: \.1), !isBearer, session.isEmpty {
                throw bad("\(field) needs session or bearer for a password")
            }
            login = PluginLogin(
                token: isBearer ? String(decoding: password, as: UTF8.self) : "", plugin: plugin.id,
                fingerprint: plugin.loginFingerprint, user: user, roles: roles,
                expires: expires,
                session: session)
        }
        let identity = PluginIdentity(
            user: user, roles: roles, peer: request.peer, source: .plugin, expires: expires, isExternal: isExternal,
            reliesOnRoles: isExternal && plugin.credentials.reliesOnRoles.load(ordering: .relaxed),
            isUnprivileged: isUnprivileged, login: login, claims: claims ?? .empty)
        return (identity, cache)
    }
}

/// Identities that plugins returned for tokens, so not every request verifies a signature. The key includes the
/// client's address, because a plugin may have read it.
struct TokenCache {
    /// Tokens and their claims can be large, so the number of entries alone would be a poor bound.
    static let maxBytes = 32 << 20

    /// At least the size of the entries. One that is replaced counts until the next sweep.
    private var bytes = 0
    private var keySetChanges: UInt64 = 0
    private var entries: [[UInt8]: (identity: PluginIdentity, until: Double)] = [:]

    static func key(_ token: [UInt8], _ request: AuthnRequest) -> [UInt8] {
        token + [0] + request.peer.utf8
    }

    /// Forgets all identities if a key set has changed since the last call.
    mutating func follow(_ changes: KeySetChanges) {
        let count = changes.count
        if exchange(&keySetChanges, with: count) != count { removeAll() }
    }

    /// The identity and its expiry time, in seconds since 1970.
    func find(_ key: [UInt8], now: Double) -> (identity: PluginIdentity, until: Double)? {
        guard let entry = entries[key], entry.until > now else { return nil }
        return entry
    }

    mutating func keep(_ key: [UInt8], _ identity: PluginIdentity, until: Double, now: Double, maximum: Int) {
        let size = Self.size(key, identity)
        var isFull: Bool { entries.count >= maximum || bytes + size > Self.maxBytes }
        if isFull {
            entries = entries.filter { $0.value.until > now }
            bytes = entries.reduce(0) { $0 + Self.size($1.key, $1.value.identity) }
            // Still full: clear the cache, because searching for the oldest entry would be slow.
            if isFull { removeAll() }
        }
        entries[key] = (identity, until)
        bytes += size
    }

    private mutating func removeAll() {
        entries.removeAll()
        bytes = 0
    }

    private static func size(_ key: [UInt8], _ identity: PluginIdentity) -> Int {
        key.count + (identity.claims?.encoded.count ?? 0) + identity.roles.reduce(0) { $0 + $1.utf8.count }
    }
}
