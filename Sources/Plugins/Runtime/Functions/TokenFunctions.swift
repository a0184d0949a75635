import CMoonraftLua
import CMoonraftSupport
import MoonraftCryptography

/// `jwt.*` and bcrypt. Confined to the VM's thread.
final class TokenFunctions {
    static let maxBcryptCost = 14
    static let maxBcryptCalls = 2
    private static let maxKeySets = 64

    private let context: VMContext
    /// The key sets that scripts hold, by handle number from 1.
    private var keySets: [JWTKeySet] = []
    /// bcrypt checks of the running call.
    private(set) var bcryptCalls = 0

    init(_ context: VMContext) { self.context = context }

    func reset() { keySets.removeAll() }
    func beginCall() { bcryptCalls = 0 }

    func keys(_ call: HostCall) throws(HostError) {
        guard keySets.count < Self.maxKeySets else { throw HostError("more than \(Self.maxKeySets) key sets") }
        var algorithms: Set<JWTAlgorithm>?
        if !call.isNil(1) {
            guard let pairs = call.any(1).pairs else { throw HostError("options must be a table") }
            for pair in pairs {
                guard pair.key.string == "algorithms", let names = pair.value.items else {
                    throw HostError("the options are { algorithms = { … } }")
                }
                var set: Set<JWTAlgorithm> = []
                for name in names {
                    guard let text = name.string, let algorithm = JWTAlgorithm(rawValue: text) else {
                        throw HostError("unknown algorithm \(name.described)")
                    }
                    set.insert(algorithm)
                }
                algorithms = set
            }
        }
        let keys: JWTKeySet
        do {
            if call.isHandle(0, MOONRAFT_HANDLE_SECRET) {
                keys = try JWTKeySet(secret: try context.secret(call, 0), algorithms: algorithms)
            } else if call.isHandle(0, MOONRAFT_HANDLE_FILE) && !context.plugin.environment.isOnMember {
                // Only the members have the file. Any key lets `init` continue.
                keys = try JWTKeySet(secret: ConfigValues.placeholder(0), algorithms: [.hs256])
            } else {
                let path = try context.file(call, 0, "source").path
                keys = try context.plugin.keySets.withLock { (cache) throws(JWTError) in
                    try cache.load(path, algorithms) {
                        context.plugin.log(
                            .warning, "key set has keys that are skipped", [("file", path), ("reason", $0)])
                    }
                }
            }
        } catch let error as JWTError {
            throw HostError(error.message)
        } catch let error as HostError {
            throw error
        } catch {
            throw HostError("\(error)")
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
        do {
            let claims = try keySets[number - 1].verify(token, options, now: context.clock.now())
            call.push(LuaValue(claims))
        } catch {
            call.pushNil()
            call.push(error.message)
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
