import CMoonraftLua
import CMoonraftSupport
import MoonraftCryptography
import MoonraftText

/// `jwt.*` and bcrypt. Confined to the VM's thread.
final class TokenFunctions {
    static let maxBcryptCost = 14
    static let maxBcryptCalls = 2

    private enum Keys {
        case fixed(JWTKeySet)
        case followed(FollowedKeys)
    }

    private let context: VMContext
    /// The key sets that scripts hold, by handle number from 1.
    private var keySets: [Keys] = []
    /// bcrypt checks of the running call.
    private(set) var bcryptCalls = 0

    init(_ context: VMContext) { self.context = context }

    func reset() { keySets.removeAll() }
    func beginCall() { bcryptCalls = 0 }

    func keys(_ call: HostCall) throws(HostError) {
        let options = call.isNil(1) ? .map([]) : call.any(1)
        guard let pairs = options.pairs else { throw HostError("options must be a table") }
        guard pairs.allSatisfy({ ["algorithms", "keys_max_age"].contains($0.key.string) }) else {
            throw HostError("the options are { algorithms = { … }, keys_max_age = SECONDS }")
        }
        let algorithms = try Self.algorithms(options)
        if call.isHandle(0, MOONRAFT_HANDLE_SECRET) {
            try push(Self.fixed(context.secret(call, 0), algorithms), call)
        } else if call.isHandle(0, MOONRAFT_HANDLE_FILE) && !context.plugin.environment.isOnMember {
            // Only the members have the file. Any key lets `init` continue.
            try push(Self.fixed(ConfigValues.placeholder(0), [.hs256]), call)
        } else {
            try push(follow(.file(context.file(call, 0, "source").path), algorithms, options), call)
        }
    }

    func discover(_ call: HostCall) throws(HostError) {
        guard context.plugin.manifest.capabilities.contains(.network) else {
            throw HostError("jwt.discover needs the capability network")
        }
        guard let kind = context.plugin.environment.extensions.keyIssuer else {
            throw HostError("jwt.discover: this server has no module that follows the keys of issuers")
        }
        let issuer = try kind.init(call.any(0), context)
        let algorithms = try Self.algorithms(call.any(0))
        guard algorithms?.contains(where: \.isSymmetric) != true else {
            throw HostError("published keys cannot be used with HS algorithms")
        }
        try push(follow(.issuer(issuer), algorithms, call.any(0)), call)
    }

    private static func algorithms(_ options: LuaValue) throws(HostError) -> Set<JWTAlgorithm>? {
        guard let given = options["algorithms"] else { return nil }
        guard let names = given.items else { throw HostError("algorithms must be an array") }
        var algorithms: Set<JWTAlgorithm> = []
        for name in names {
            guard let text = name.string, let algorithm = JWTAlgorithm(name: text) else {
                throw HostError("unknown algorithm \(name.described)")
            }
            algorithms.insert(algorithm)
        }
        return algorithms
    }

    private static func fixed(_ secret: [UInt8], _ algorithms: Set<JWTAlgorithm>?) throws(HostError) -> Keys {
        do {
            return .fixed(try JWTKeySet(secret: secret, algorithms: algorithms))
        } catch {
            throw HostError(error.message)
        }
    }

    private func follow(
        _ source: FollowedKeys.Source, _ algorithms: Set<JWTAlgorithm>?, _ options: LuaValue
    ) throws(HostError) -> Keys {
        guard let maxAge = (options["keys_max_age"] ?? .number(FollowedKeys.defaultMaxAge)).number, maxAge.isFinite
        else {
            throw HostError("keys_max_age must be a number of seconds")
        }
        let plugin = context.plugin
        let member = plugin.environment
        let environment = FollowedKeys.Environment(
            plugin: plugin.id, directory: member.keepsState ? member.sinkDirectory : nil, changes: member.keySetChanges,
            clock: member.clock, log: member.log)
        do {
            return .followed(
                try plugin.credentials.follow(
                    source, algorithms: algorithms, maxAge: maxAge, environment))
        } catch {
            throw HostError(error.message)
        }
    }

    private func push(_ keys: Keys, _ call: HostCall) throws(HostError) {
        guard keySets.count < CredentialSources.maxKeySets else {
            throw HostError("more than \(CredentialSources.maxKeySets) key sets")
        }
        keySets.append(keys)
        call.push(.handle(kind: MOONRAFT_HANDLE_KEYS.int32, number: Int32(keySets.count)))
    }

    func verify(_ call: HostCall) throws(HostError) {
        let token = try context.secretOrBytes(call, 0, "token")
        let number = try call.handle(1, MOONRAFT_HANDLE_KEYS, "keys")
        guard keySets.indices.contains(number - 1) else { throw HostError("no such key set") }
        var options = JWTOptions()
        if !call.isNil(2) { options = try Self.jwtOptions(call.any(2)) }
        call.charge(200 + token.count)
        do throws(JWTError) {
            let claims =
                switch keySets[number - 1] {
                case .fixed(let keys): try keys.verify(token, options, now: context.clock.now())
                case .followed(let keys): try verify(token, keys, options)
                }
            call.push(LuaValue(claims))
        } catch {
            call.pushNil()
            call.push(error.message)
        }
    }

    private func verify(_ token: [UInt8], _ keys: FollowedKeys, _ options: JWTOptions) throws(JWTError) -> JSONValue {
        func isFrom(_ issuer: String?) -> Bool { issuer == nil || JWTKeySet.unverifiedIssuer(of: token) == issuer }
        guard isFrom(keys.issuer?.url) else { throw JWTError("the issuer is not accepted") }
        let current = keys.current
        do throws(JWTError) {
            guard let current else { throw .noKey }
            return try current.verify(token, options, now: context.clock.now())
        } catch {
            // A new key may have no id, or that of the old one.
            let mayHaveNewKey = (error == .noKey || error == .wrongSignature) && isFrom(options.issuer)
            if mayHaveNewKey, keys.demandKeys(for: token, newerThan: current) { context.scope.pendingKeys = keys }
            throw error
        }
    }

    private static func jwtOptions(_ value: LuaValue) throws(HostError) -> JWTOptions {
        guard let pairs = value.pairs else { throw HostError("options must be a table") }
        var options = JWTOptions()
        for pair in pairs {
            switch pair.key.string {
            // A value of another type must not be treated as "not checked".
            case "issuer":
                guard let issuer = pair.value.string else { throw HostError("issuer must be a string") }
                options.issuer = issuer
            case "audience":
                guard let audience = pair.value.string else { throw HostError("audience must be a string") }
                options.audience = audience
            case "leeway":
                guard let leeway = pair.value.number else { throw HostError("leeway must be a number of seconds") }
                options.leeway = leeway
            case "max_age":
                guard let age = pair.value.number else { throw HostError("max_age must be a number of seconds") }
                options.maxAge = age
            case "require":
                options.required = try strings(pair.value, "require must be an array of claim names")
            default: throw HostError("unknown option \(pair.key.described)")
            }
        }
        return options
    }

    private static func strings(_ value: LuaValue, _ problem: String) throws(HostError) -> [String] {
        guard let items = value.items else { throw HostError(problem) }
        var strings: [String] = []
        for item in items {
            guard let string = item.string else { throw HostError(problem) }
            strings.append(string)
        }
        return strings
    }

    /// Works on worker VMs only: at cost 10 a check takes about 50 ms, which would block an event loop.
    func verifyBcrypt(_ password: [UInt8], _ call: HostCall) throws(HostError) {
        let hash = try call.string(1, "hash")
        guard context.role == .worker else { throw HostError("bcrypt is not available on an event loop") }
        bcryptCalls += 1
        guard bcryptCalls <= Self.maxBcryptCalls else {
            throw HostError("more than \(Self.maxBcryptCalls) bcrypt checks in a call")
        }
        let parts = hash.split(separator: "$", omittingEmptySubsequences: false)
        guard parts.count == 4, hash.utf8.count == 60, let cost = Int(parts[2]) else {
            throw HostError("the hash is not a bcrypt hash")
        }
        guard cost <= Self.maxBcryptCost else {
            throw HostError("the hash has cost \(cost); the highest that is checked is \(Self.maxBcryptCost)")
        }
        // A password with a zero byte matches nothing: bcrypt would stop reading there.
        guard !password.contains(0) else { return call.push(false) }
        let start = moonraft_monotonic_nanoseconds()
        let result = password.withUnsafeBytes { moonraft_bcrypt_verify($0.baseAddress, $0.count, hash) }
        moonraft_vm_extend(call.vm, moonraft_monotonic_nanoseconds() &- start)
        guard result >= 0 else { throw HostError("the hash is not a bcrypt hash") }
        call.push(result == 1)
    }
}
