// Property: credentials reach plugins as secrets, identities are checked and cached within their limits, and a
// token is accepted only with the right key, algorithm and claims. Method: hooks with fixed credentials; tokens of
// every algorithm, made with fresh keys and then damaged one by one.

import CMoonraftSupport
import Foundation
import MoonraftCryptography
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct AuthnTests {
    @Test func anIdentityThatDependsOnMetadataHoldsForOneCall() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "authn", body: "return { user = a:metadata('x-service') or 'nobody', cache = 60 }")
        func ask(_ metadata: [(String, String)]) -> String? {
            var request = AuthnRequest(.token(Array("shared".utf8)))
            request.peer = "10.0.0.1:9"
            request.metadata = metadata.map { (name: $0.0, value: $0.1) }
            guard case .identity(let identity) = loop.authenticate(request) else { return nil }
            return identity.user
        }
        #expect(ask([("x-service", "billing")]) == "billing")
        #expect(ask([("x-service", "search")]) == "search")
        #expect(ask([("y", "1")]) == "nobody")
    }

    @Test func outcomes() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "authn",
            body: """
                calls = calls + 1
                assert(tostring(a.token) == '<secret>' and b.address == '10.0.0.1:9')
                if a.token:equals('good') then return { user = 'u' .. calls, expires = time.now() + 100 } end
                if a.token:equals('nocache') then return { user = 'u' .. calls, cache = 0 } end
                if a.token:equals('bad') then return false, 'known to be bad' end
                if a.token:equals('table') then return { user = 1 } end
                if a.token:equals('expired') then return { user = 'x', expires = time.now() } end
                if a.token:equals('extra') then return { user = 'x', admin = true } end
                """, head: "local calls = 0")
        func ask(_ token: String) -> String {
            var request = AuthnRequest(.token(Array(token.utf8)))
            request.peer = "10.0.0.1:9"
            switch loop.authenticate(request) {
            case .identity(let identity): return identity.user
            case .pass: return "pass"
            case .deny(let text), .unavailable(let text): return text
            case .needsWorker: return "worker"
            case .needsKeys, .needsProvider: return "keys"
            case .needsReadIndex: return "read point"
            }
        }
        #expect(ask("good") == "u1" && ask("good") == "u1")
        fixture.clock.advance(61)
        #expect(ask("good") == "u2")
        #expect(ask("nocache") == "u3" && ask("nocache") == "u4")
        #expect(ask("bad") == "p: known to be bad" && ask("other") == "pass")
        #expect(
            ask("table").contains("user must be a string") && ask("expired").contains("already expired")
                && ask("extra").contains("unknown field admin"))
        if case .needsWorker = loop.authenticate(AuthnRequest(.password(user: "a", password: [1]))) {
        } else {
            Issue.record("password on a loop")
        }
    }

    /// A plugin may look at the address, so its result for one client says nothing about another.
    @Test func anIdentityIsRememberedForOneAddress() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "authn", body: "if b.address == '10.0.0.1:9' then return { user = 'near' } end")
        func isKnown(at peer: String) -> Bool {
            var request = AuthnRequest(.token([1]))
            request.peer = peer
            if case .identity = loop.authenticate(request) { return true }
            return false
        }
        #expect(isKnown(at: "10.0.0.1:9") && !isKnown(at: "10.0.0.2:9") && isKnown(at: "10.0.0.1:9"))
    }

    /// A misspelled type must not read as "any audience will do".
    @Test(arguments: [
        "audience = {'a'}", "audience = true", "issuer = {}", "max_age = 'soon'", "leeway = 'a'", "require = {{}}",
    ])
    func tokenOptionsOfTheWrongTypeAreErrors(_ option: String) throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p",
            manifest: """
                hooks = ["init", "authn"]
                capabilities = ["jwt"]
                config.key = { type = "string", secret = true, required = true }
                """,
            lua: """
                local keys
                return {
                  init = function(conf) keys = jwt.keys(conf.key, { algorithms = { "HS256" } }) end,
                  authn = function(cred) return jwt.verify(cred.token, keys, { \(option) }) and { user = "x" } or nil end,
                }
                """)
        let key = String(repeating: "k", count: 32)
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\"\nconfig = { key = \"\(key)\" }"))
        guard case .deny(let text) = loop.authenticate(AuthnRequest(.token([1]))) else {
            Issue.record("not refused")
            return
        }
        #expect(text.contains("must be"), "\(text)")
    }

    @Test func failingAuthnRejects() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(hook: "authn", body: "error('x')")
        if case .deny = loop.authenticate(AuthnRequest(.token([1]))) {} else { Issue.record("not refused") }
    }

    @Test func passwordsOnTheWorker() throws {
        var salt = [UInt8](repeating: 7, count: 16)
        var out = [CChar](repeating: 0, count: Int(MOONRAFT_BCRYPT_HASH_BYTES))
        let password = Array("correct horse".utf8)
        #expect(moonraft_bcrypt_hash(password, password.count, 4, &salt, &out) == 0)
        let hash = String(decoding: out.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "authn",
            body: """
                if a.user == 'twice' then for i = 1, 3 do a.password:verify_bcrypt(hash) end end
                if a.user == 'hash' then return a.password:sha256() end
                if a.user == 'costly' then a.password:verify_bcrypt((hash:gsub('%$04%$', '$31$'))) end
                if a.user == 'malformed' then a.password:verify_bcrypt('x') end
                if a.password:verify_bcrypt(hash) and bcrypt.verify(a.password, hash) then return { user = a.user } end
                return false, 'wrong password'
                """, capabilities: "\"bcrypt\"", head: "local hash = '\(hash)'")
        let worker = HookChain(loop.set, role: .worker)
        func ask(_ user: String, _ password: String) -> String {
            switch worker.authenticate(AuthnRequest(.password(user: user, password: Array(password.utf8)))) {
            case .identity(let identity): identity.user
            case .deny(let text): text
            default: "pass"
            }
        }
        #expect(ask("ann", "correct horse") == "ann" && ask("ann", "wrong") == "p: wrong password")
        #expect(ask("ann", "a\u{0}b") == "p: wrong password")
        #expect(
            ask("twice", "x").contains("more than 2 bcrypt checks")
                && ask("hash", "x").contains("a password has no sha256"))
        #expect(
            ask("costly", "x").contains("the highest that is checked is 14")
                && ask("malformed", "x").contains("not a bcrypt hash"))
        // On an event loop, bcrypt raises an error.
        let onLoop = try fixture.loop(
            hook: "authn", body: "return bcrypt.verify(a.token, '\(hash)')", capabilities: "\"bcrypt\"")
        if case .deny(let text) = onLoop.authenticate(AuthnRequest(.token([1]))) {
            #expect(text.contains("not available on an event loop"))
        } else {
            Issue.record("bcrypt ran")
        }
    }

    // MARK: - Tokens

    private static let now = 1_700_000_000.0
    private static let claims =
        "{\"sub\":\"ann\",\"iss\":\"me\",\"aud\":[\"x\",\"kv\"],\"exp\":1700000100,\"iat\":1699999900}"

    private func verify(_ keys: JWTKeySet, _ token: String, _ options: JWTOptions = JWTOptions(), now: Double = now)
        -> String
    {
        do {
            return try keys.verify(Array(token.utf8), options, now: now)["sub"]?.string ?? "?"
        } catch {
            return error.message
        }
    }

    private func keySet(_ keys: TestKeys, _ algorithms: Set<JWTAlgorithm>? = nil) throws -> JWTKeySet {
        try JWTKeySet(file: Array(keys.jwks.utf8), algorithms: algorithms)
    }

    @Test(arguments: JWTAlgorithm.allCases)
    func everyAlgorithm(_ algorithm: JWTAlgorithm) throws {
        let keys = TestKeys()
        try keys.add(id: "k", algorithm: algorithm)
        let set = try keySet(keys, algorithm.isSymmetric ? [algorithm] : nil)
        let header = "{\"alg\":\"\(algorithm.rawValue)\",\"kid\":\"k\"}"
        let token = try TestKeys.token(header: header, claims: Self.claims, key: keys.keys[0].key, algorithm: algorithm)
        #expect(verify(set, token) == "ann")
        // One flipped bit in each part, and a token cut short.
        let bytes = Array(token.utf8)
        let parts = token.split(separator: ".")
        for position in [2, parts[0].count + 3, parts[0].count + parts[1].count + 10] {
            var spoiled = bytes
            spoiled[position] = spoiled[position] == UInt8(ascii: "A") ? UInt8(ascii: "B") : UInt8(ascii: "A")
            #expect(verify(set, String(decoding: spoiled, as: UTF8.self)) != "ann")
        }
        #expect(verify(set, String(token.dropLast(8))) != "ann")
        #expect(verify(set, parts[0] + "." + parts[1] + ".") == "malformed signature")
        // A fresh key of the same kind does not verify it.
        if !algorithm.rawValue.hasPrefix("RS") && !algorithm.rawValue.hasPrefix("PS") {
            let other = TestKeys()
            try other.add(id: "k", algorithm: algorithm)
            #expect(
                verify(try keySet(other, algorithm.isSymmetric ? [algorithm] : nil), token)
                    == "the signature does not match")
        }
    }

    /// RFC 7515 A.1 (HS256) and RFC 8037 A.4 (EdDSA).
    @Test func publishedVectors() throws {
        let key =
            "{\"keys\":[{\"kty\":\"oct\",\"k\":\"AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow\"}]}"
        let token =
            "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"
        let set = try JWTKeySet(file: Array(key.utf8), algorithms: [.hs256])
        #expect(try set.verify(Array(token.utf8), JWTOptions(), now: 1_300_819_000)["iss"]?.string == "joe")
        #expect(verify(set, token) == "the token has expired")
        // The EdDSA vector signs a text that is not JSON: the signature is accepted, and only the claims fail.
        let ed =
            "{\"keys\":[{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo\"}]}"
        let signed =
            "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg"
        #expect(verify(try JWTKeySet(file: Array(ed.utf8), algorithms: nil), signed) == "malformed claims")
    }

    /// The header of a token chooses neither the algorithm nor the key: both must fit what the operator configured.
    @Test func keysAreUsedForTheirOwnAlgorithmOnly() throws {
        let keys = TestKeys()
        try keys.add(id: "rsa", algorithm: .rs256)
        try keys.add(id: "ec", algorithm: .es256)
        let set = try keySet(keys)
        let payload = Base64URL.encode(Array(Self.claims.utf8))
        for unknown in ["XS256", "rs256", "RS"] {
            let header = Base64URL.encode(Array("{\"alg\":\"\(unknown)\",\"kid\":\"rsa\"}".utf8))
            #expect(verify(set, "\(header).\(payload).AAAA") == "the algorithm is not accepted")
        }
        // A shared secret where there are public keys only, and where secrets are accepted but none is known.
        let shared = try TestKeys.token(
            header: "{\"alg\":\"HS256\",\"kid\":\"rsa\"}", claims: Self.claims,
            key: .secret([UInt8](repeating: 7, count: 32)), algorithm: .hs256)
        #expect(verify(set, shared) == "the algorithm is not accepted")
        #expect(verify(try keySet(keys, [.rs256, .hs256]), shared) == "no key for this token")
        guard case .key(let key) = keys.keys[0].key else { return }
        #expect(throws: JWTError("public keys in PEM cannot be used with HS algorithms")) {
            try JWTKeySet(file: Array(key.publicKey.pem.utf8), algorithms: [.hs256])
        }
        // An RS key used for PS, an ES token with the key id of the RSA key, an unknown key id.
        for header in [
            "{\"alg\":\"PS256\",\"kid\":\"rsa\"}", "{\"alg\":\"ES256\",\"kid\":\"rsa\"}",
            "{\"alg\":\"RS256\",\"kid\":\"other\"}",
        ] {
            let token = try TestKeys.token(
                header: header, claims: Self.claims, key: keys.keys[0].key, algorithm: .rs256)
            #expect(verify(set, token) == "no key for this token")
        }
    }

    @Test func malformedTokens() throws {
        let keys = TestKeys()
        try keys.add(id: "rsa", algorithm: .rs256)
        try keys.add(id: "ec", algorithm: .es256)
        let set = try keySet(keys)
        let payload = Base64URL.encode(Array(Self.claims.utf8))
        // Extensions that a reader must understand: RFC 7515, appendix E, and RFC 7797.
        for extra in ["\"crit\":[\"exp\"]", "\"b64\":false"] {
            let token = try TestKeys.token(
                header: "{\"alg\":\"RS256\",\"kid\":\"rsa\",\(extra)}", claims: Self.claims, key: keys.keys[0].key,
                algorithm: .rs256)
            #expect(verify(set, token).hasSuffix("not supported"))
        }
        let ec = Base64URL.encode(Array("{\"alg\":\"ES256\",\"kid\":\"ec\"}".utf8))
        #expect(
            verify(set, "\(ec).\(payload).\(Base64URL.encode([UInt8](repeating: 7, count: 64)))")
                == "the signature does not match")
        let twice = Base64URL.encode(Array("{\"alg\":\"RS256\",\"x\":1,\"x\":2}".utf8))
        #expect(verify(set, "\(twice).\(payload).AAAA") == "malformed header")
        #expect(verify(set, String(repeating: "a", count: 70_000)) == "the token is larger than 64 KiB")
        for garbage in ["", ".", "..", "a.b", "a.b.c.d", "é.é.é", "{}.{}.{}"] { #expect(verify(set, garbage) != "ann") }
    }

    @Test(arguments: [
        (#""use":"sig""#, true), (#""use":"enc""#, false),
        (#""key_ops":["sign","verify"]"#, true), (#""key_ops":["encrypt"]"#, false),
    ])
    func onlyKeysForSignaturesVerifyTokens(_ purpose: String, _ verifies: Bool) throws {
        let keys = TestKeys()
        try keys.add(id: "k", algorithm: .es256)
        try keys.add(id: "other", algorithm: .es256)
        let file = keys.jwks.replacing(#""kid":"k""#, with: #""kid":"k","# + purpose)
        let set = try JWTKeySet(file: Array(file.utf8), algorithms: nil)
        let token = try TestKeys.token(
            header: #"{"alg":"ES256","kid":"k"}"#, claims: Self.claims, key: keys.keys[0].key, algorithm: .es256)
        #expect(verify(set, token) == (verifies ? "ann" : "no key for this token"))
    }

    @Test(arguments: ["nbf", "iat"])
    func theClockOfTheIssuerMayBeAMinuteAhead(_ claim: String) throws {
        let keys = TestKeys()
        try keys.add(id: "k", algorithm: .edDSA)
        let token = try TestKeys.token(
            header: #"{"alg":"EdDSA","kid":"k"}"#, claims: #"{"sub":"ann","exp":1800000000,"\#(claim)":1700000060}"#,
            key: keys.keys[0].key, algorithm: .edDSA)
        #expect(verify(try keySet(keys), token, now: 1_700_000_000) == "ann")
        #expect(verify(try keySet(keys), token, now: 1_699_999_999) != "ann")
    }

    @Test func claims() throws {
        let keys = TestKeys()
        try keys.add(id: "k", algorithm: .edDSA)
        let set = try keySet(keys)
        func token(_ claims: String) throws -> String {
            try TestKeys.token(
                header: "{\"alg\":\"EdDSA\",\"kid\":\"k\"}", claims: claims, key: keys.keys[0].key, algorithm: .edDSA)
        }
        let good = try token(Self.claims)
        #expect(
            verify(set, good, now: 1_700_000_159) == "ann"
                && verify(set, good, now: 1_700_000_160) == "the token has expired")
        var strict = JWTOptions()
        strict.issuer = "me"
        strict.audience = "kv"
        strict.maxAge = 100
        strict.leeway = 0
        #expect(
            verify(set, good, strict, now: 1_699_999_999) == "ann"
                && verify(set, good, strict, now: 1_700_000_000) == "the token is too old")
        strict.maxAge = nil
        strict.issuer = "you"
        #expect(verify(set, good, strict) == "the issuer is not accepted")
        strict.issuer = nil
        strict.audience = "other"
        #expect(verify(set, good, strict) == "the audience is not accepted")
        #expect(verify(set, try token("{\"sub\":\"ann\"}")) == "the claim exp is missing")
        #expect(verify(set, try token("{\"sub\":\"ann\",\"exp\":null}")) == "the claim exp is missing")
        #expect(verify(set, try token("{\"sub\":\"ann\",\"exp\":\"1800000000\"}")) == "the claim exp is not a number")
        #expect(verify(set, try token("{\"exp\":1800000000,\"nbf\":1700000061}")) == "the token is not valid yet")
        #expect(
            verify(set, try token("{\"exp\":1800000000,\"iat\":1700000061}")) == "the token was issued in the future")
        #expect(verify(set, try token("[1]")) == "malformed claims")
    }

    @Test func skippedKeysAreLoggedOnce() throws {
        let fixture = try PluginFixture()
        let good = #"{"kty":"oct","k":"AAAAAAAAAAAAAAAAAAAAAAAAAAAA"}"#
        try fixture.write("keys.json", #"{"keys":[{"kty":"new"},\#(good)]}"#)
        try fixture.package(
            "p", manifest: "hooks = [\"init\"]\ncapabilities = [\"jwt\"]\nconfig.keys.type = \"file\"",
            lua: "return { init = function(c) for _ = 1, 2 do jwt.keys(c.keys, { algorithms = { 'HS256' } }) end end }")
        _ = try fixture.load("[[plugin]]\nname = \"p\"\nconfig.keys = \"keys.json\"")
        #expect(
            fixture.logged("key set has keys that are skipped")
                == ["warn file=\(fixture.root)/keys.json reason=key 1: its type or curve is not supported"])
    }

    @Test func keySetsAreChecked() throws {
        func error(_ text: String, _ algorithms: Set<JWTAlgorithm>? = nil) -> String {
            do {
                _ = try JWTKeySet(file: Array(text.utf8), algorithms: algorithms)
                return "loaded"
            } catch { return error.message }
        }
        #expect(
            error("{}") == "the key set has no array \"keys\""
                && error("{\"keys\":[]}") == "the key set has no usable key")
        #expect(
            error("{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"AA\",\"y\":\"AA\"}]}")
                == "the key set has no usable key (key 1: not a valid key)")
        #expect(
            error("{\"keys\":[{\"kty\":\"oct\",\"k\":\"AAAAAAAAAAAAAAAAAAAAAAAAAAAA\"}]}").contains(
                "needs its HS algorithm"))
        #expect(error("-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n").contains("only public keys"))
        #expect(error("hello") == "the key set has no usable key")
        #expect(throws: JWTError.self) { try JWTKeySet(secret: Array("short".utf8), algorithms: [.hs256]) }
        #expect(throws: JWTError.self) { try JWTKeySet(secret: [UInt8](repeating: 1, count: 32), algorithms: nil) }
        for algorithm in [JWTAlgorithm.rs256, .es256, .es384, .es512, .edDSA] {
            let key = try TestKeys.make(algorithm)
            guard case .key(let privateKey) = key else { continue }
            let set = try JWTKeySet(file: Array(privateKey.publicKey.pem.utf8), algorithms: nil)
            let token = try TestKeys.token(
                header: "{\"alg\":\"\(algorithm.rawValue)\"}", claims: Self.claims, key: key, algorithm: algorithm)
            #expect(verify(set, token) == "ann")
        }
    }
}
