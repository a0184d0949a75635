import MoonraftStateMachine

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
