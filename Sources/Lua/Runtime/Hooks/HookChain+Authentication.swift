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
            return .deny(text: "\(plugin.id): \(error.message)")
        }
    }
}
