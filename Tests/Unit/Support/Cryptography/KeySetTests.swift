// Property: a key set takes only keys and algorithms within its limits, and picks the key that a token names. Method:
// tokens with fresh keys, and the values on both sides of each limit.

import MoonraftCryptography
import MoonraftText
import Testing

@Suite struct KeySetTests {
    private func secret(_ number: Int, bytes: Int = 32) -> [UInt8] { [UInt8](repeating: UInt8(number), count: bytes) }

    private func entry(_ number: Int, bytes: Int = 32, _ more: String = "") -> String {
        #"{"kty":"oct","k":"\#(Base64URL.encode(secret(number, bytes: bytes)))"\#(more)}"#
    }

    private func keys(_ entries: [String], _ algorithms: Set<JWTAlgorithm>? = [.hs256]) throws(JWTError) -> JWTKeySet {
        try JWTKeySet(file: Array(" \t\r\n{\"keys\":[\(entries.joined(separator: ","))]}".utf8), algorithms: algorithms)
    }

    private func problem(_ body: () throws -> Any) -> String? {
        do {
            _ = try body()
            return nil
        } catch {
            return (error as? JWTError)?.message ?? "\(error)"
        }
    }

    private func token(
        _ number: Int, header: String = "", claims: String = #"{"exp":2000}"#, _ algorithm: JWTAlgorithm = .hs256
    ) -> [UInt8] {
        let header = #"{"alg":"\#(algorithm.rawValue)"\#(header)}"#
        let text = JWTSigningKey.secret(secret(number)).token(header: header, claims: claims, algorithm: algorithm)
        return Array((text ?? "").utf8)
    }

    private func rejection(_ keys: JWTKeySet, _ token: [UInt8], _ options: JWTOptions = JWTOptions()) -> String? {
        problem { try keys.verify(token, options, now: 1000) }
    }

    /// Signer and verifier share one table, so only a signature made without it shows an error there.
    @Test func eachAlgorithmSignsAsRFC7518Says() throws {
        let methods: [(JWTAlgorithm, KeyKind, SignatureMethod)] = [
            (.rs256, .rsa, .rsa(.sha256)), (.rs384, .rsa, .rsa(.sha384)), (.rs512, .rsa, .rsa(.sha512)),
            (.ps256, .rsa, .pss(.sha256)), (.ps384, .rsa, .pss(.sha384)), (.ps512, .rsa, .pss(.sha512)),
            (.es256, .p256, .ecdsa(.sha256)), (.es384, .p384, .ecdsa(.sha384)), (.es512, .p521, .ecdsa(.sha512)),
            (.edDSA, .ed25519, .ed25519),
        ]
        func signed(_ algorithm: JWTAlgorithm, _ sign: (UnsafeRawBufferPointer) -> [UInt8]?) -> [UInt8] {
            let parts = [#"{"alg":"\#(algorithm.rawValue)"}"#, #"{"exp":2000}"#]
            let text = Array(parts.map { Base64URL.encode(Array($0.utf8)) }.joined(separator: ".").utf8)
            return text + Array(".\(Base64URL.encode(text.withUnsafeBytes(sign) ?? []))".utf8)
        }
        let rsa = PrivateKey(generating: .rsa)
        for (algorithm, kind, method) in methods {
            let key = try #require(kind == .rsa ? rsa : PrivateKey(generating: kind))
            let keys = try JWTKeySet(file: Array(key.publicKey.pem.utf8), algorithms: nil)
            #expect(rejection(keys, signed(algorithm) { key.signature(of: $0, method) }) == nil, "\(algorithm)")
        }
        let hashes: [(JWTAlgorithm, HashFunction)] = [(.hs256, .sha256), (.hs384, .sha384), (.hs512, .sha512)]
        for (algorithm, hash) in hashes {
            let keys = try JWTKeySet(secret: secret(1), algorithms: [algorithm])
            #expect(rejection(keys, signed(algorithm) { HMACKey(hash, secret(1)).code($0).bytes }) == nil)
        }
    }

    @Test(arguments: ["EdDSA", "Ed25519"], ["EdDSA", "Ed25519"])
    func bothNamesOfEd25519Match(ofKey: String, ofToken: String) throws {
        let key = try #require(PrivateKey(generating: .ed25519))
        guard case .ed25519(let x) = key.publicKey.numbers else { preconditionFailure() }
        let entry = #"{"kty":"OKP","crv":"Ed25519","alg":"\#(ofKey)","x":"\#(Base64URL.encode(x))"}"#
        let text = JWTSigningKey.key(key).token(
            header: #"{"alg":"\#(ofToken)"}"#, claims: #"{"exp":2000}"#, algorithm: .edDSA)
        let token = Array(try #require(text).utf8)
        #expect(rejection(try keys([entry], [try #require(JWTAlgorithm(name: ofKey))]), token) == nil)
        #expect(rejection(try keys([entry], [.es256]), token) == "the algorithm is not accepted")
        #expect(JWTAlgorithm(name: "Ed448") == nil)
    }

    @Test func numbersMayHavePaddingAndTheStandardAlphabet() throws {
        let standard = Base64.encode(secret(0xFB))
        for text in [standard, Base64URL.encode(secret(0xFB)) + "="] {
            #expect(rejection(try keys([#"{"kty":"oct","k":"\#(text)"}"#]), token(0xFB)) == nil)
        }
        #expect(problem { try keys([#"{"kty":"oct","k":"\#(standard)A"}"#]) } != nil)
    }

    @Test func coordinatesMayHaveMoreOrFewerLeadingZeros() throws {
        // Every other coordinate of P-521 begins with a zero.
        var point: (x: [UInt8], y: [UInt8]) = ([], [])
        while point.x.first != 0 {
            let key = try #require(PrivateKey(generating: .p521))
            if case .curve(_, let x, let y) = key.publicKey.numbers { point = (x, y) }
        }
        func loads(_ x: [UInt8]) -> Bool {
            let numbers = #""x":"\#(Base64URL.encode(x))","y":"\#(Base64URL.encode(point.y))""#
            return problem { try keys([#"{"kty":"EC","crv":"P-521",\#(numbers)}"#], nil) } == nil
        }
        #expect([Array(point.x.dropFirst()), [0] + point.x, [1] + point.x].map(loads) == [true, true, false])
    }

    @Test func anEmptyFieldOfAKeyIsNotSet() throws {
        #expect(rejection(try keys([entry(1, #","use":"","alg":"","key_ops":[]"#)]), token(1)) == nil)
    }

    @Test(arguments: [JWTAlgorithm.es256, .edDSA])
    func aTokenMayHaveThePaddingOfAmazonsLoadBalancers(_ algorithm: JWTAlgorithm) throws {
        let key = try #require(PrivateKey(generating: algorithm == .es256 ? .p256 : .ed25519))
        let keys = try JWTKeySet(file: Array(key.publicKey.pem.utf8), algorithms: nil)
        let parts = [#"{"alg": "\#(algorithm.rawValue)"}"#, #"{"iss":"a","exp":2000}"#]
        let signed = Array(parts.map { Base64.encode(Array($0.utf8)) }.joined(separator: ".").utf8)
        let signature = signed.withUnsafeBytes {
            key.signature(of: $0, algorithm == .es256 ? .ecdsa(.sha256) : .ed25519)
        }
        let token = signed + Array(".\(Base64URL.encode(signature ?? []))".utf8)
        #expect(rejection(keys, token) == nil && JWTKeySet.unverifiedIssuer(of: token) == "a")
        #expect(rejection(keys, token + "==".utf8) == (algorithm == .es256 ? nil : "malformed signature"))
        #expect(rejection(keys, token + "=".utf8) == "malformed signature")
        #expect(rejection(keys, token.filter { $0 != UInt8(ascii: "=") }) == "the signature does not match")
    }

    @Test func aSecretHasAtLeast16Bytes() {
        #expect(problem { try JWTKeySet(secret: secret(1, bytes: 16), algorithms: [.hs256]) } == nil)
        #expect(problem { try JWTKeySet(secret: secret(1, bytes: 15), algorithms: [.hs256]) } != nil)
        #expect(problem { try keys([entry(1, bytes: 16)]) } == nil)
        #expect((try? keys([entry(1), entry(2, bytes: 15)]))?.skipped == "key 2: an HS secret has at least 16 bytes")
    }

    @Test func aSecretIsOnlyForTheListedSymmetricAlgorithms() throws {
        for algorithms: Set<JWTAlgorithm> in [[], [.rs256], [.hs256, .rs256]] {
            #expect(problem { try JWTKeySet(secret: secret(1), algorithms: algorithms) } != nil)
        }
        #expect(problem { try keys([entry(1)], [.rs256]) }?.contains("needs its HS algorithm") == true)
        #expect(rejection(try keys([entry(1)]), token(1, .hs384)) == "the algorithm is not accepted")
        let bound = try keys([entry(1, #","alg":"HS384""#)], [.hs256, .hs384])
        #expect(rejection(bound, token(1, .hs384)) == nil && rejection(bound, token(1)) == "no key for this token")
    }

    @Test func aSetHasAtMost64Keys() {
        #expect(problem { try keys((1...64).map { entry($0) }) } == nil)
        #expect(problem { try keys((1...65).map { entry($0) }) } == "more than 64 keys")
    }

    @Test func theIdOfATokenChoosesItsKey() throws {
        let keys = try keys([entry(1, #","kid":"a""#), entry(2, #","kid":"b""#), entry(3)])
        func accepted(_ header: String) -> [Int] {
            (1...3).filter { rejection(keys, token($0, header: header)) == nil }
        }
        #expect(accepted(#","kid":"b""#) == [2])
        #expect(accepted(#","kid":"other""#) == [3])
        #expect(accepted("") == [1, 2, 3])
    }

    @Test func atMostEightKeysAreTried() throws {
        let keys = try keys((1...9).map { entry($0) })
        #expect(rejection(keys, token(8)) == nil && rejection(keys, token(9)) == "the signature does not match")
    }

    @Test func keysOfUnknownKindsArePassedOver() throws {
        let keys = try keys([#"{"kty":"new"}"#, entry(1, #","alg":"new""#), entry(2)])
        #expect(rejection(keys, token(1)) != nil && rejection(keys, token(2)) == nil)
    }

    @Test func aSPIFFEBundleVerifiesWithItsTokenKeysOnly() throws {
        let keys = try keys([entry(1, #","use":"x509-svid""#), entry(2, #","use":"jwt-svid","kid":"b""#)])
        #expect(rejection(keys, token(2, header: #","kid":"b""#)) == nil)
        #expect(rejection(keys, token(1)) == "the signature does not match")
        #expect(keys.skipped == "key 1: its use is neither sig nor jwt-svid")
    }

    @Test(arguments: [
        #","use":"enc""#, #","use":1"#, #","key_ops":["sign"]"#, #","key_ops":"sign""#, #","alg":"none""#, #","alg":7"#,
        #","alg":"RS256""#,
    ])
    func aSkippedKeyVerifiesNothing(_ field: String) throws {
        let keys = try keys([entry(1, #","kid":"a""# + field), entry(2, #","use":null,"alg":null"#)])
        #expect(rejection(keys, token(2)) == nil && keys.skipped?.hasPrefix("key 1: its ") == true)
        #expect(rejection(keys, token(1)) != nil && rejection(keys, token(1, header: #","kid":"a""#)) != nil)
    }

    @Test(arguments: [
        "null", "[]", "{}", #"{"kty":"RSA","e":"AQAB"}"#, #"{"kty":"RSA","e":"AQAB","n":"!"}"#,
        #"{"kty":"RSA","e":"AQAB","n":"\#(Base64URL.encode([UInt8](repeating: 0xFF, count: 128)))"}"#,
        #"{"kty":"EC","crv":"P-256","x":"AQ","y":"AQ"}"#, #"{"kty":"EC","crv":"secp256k1"}"#,
        #"{"kty":"OKP","crv":"X25519"}"#, #"{"kty":"oct","k":"AQ"}"#,
    ])
    func anUnusableKeyIsAnErrorOnlyWithoutAGoodOne(_ key: String) throws {
        let set = try keys([entry(1), key])
        #expect(rejection(set, token(1)) == nil && set.skipped?.hasPrefix("key 2: ") == true)
        #expect(problem { try keys([key]) }?.hasPrefix("the key set has no usable key (key 1: ") == true)
    }

    @Test func theListOfSkippedKeysIsShort() throws {
        #expect(try keys([entry(1)]).skipped == nil)
        let skipped = try keys([entry(1)] + Array(repeating: "{}", count: 100)).skipped
        #expect(skipped?.hasSuffix("key 9: its type or curve is not supported; and 92 more") == true)
    }

    @Test func anUnusableBlockOfAPEMFileIsSkipped() throws {
        let good = try #require(PrivateKey(generating: .ed25519)).publicKey.pem
        let text = "-----BEGIN PUBLIC KEY-----\nAA==\n-----END PUBLIC KEY-----\n" + good
        #expect(try JWTKeySet(file: Array(text.utf8), algorithms: nil).skipped?.hasPrefix("key 1: ") == true)
    }

    @Test func everyBlockOfAPEMFileIsAKey() throws {
        let pair = try (0..<2).map { _ in try #require(PrivateKey(generating: .ed25519)) }
        let text = pair.map(\.publicKey.pem).joined(separator: "a comment\n")
        let keys = try JWTKeySet(file: Array(text.utf8), algorithms: nil)
        for key in pair {
            let token = JWTSigningKey.key(key).token(
                header: #"{"alg":"EdDSA"}"#, claims: #"{"exp":2000}"#, algorithm: .edDSA)
            #expect(rejection(keys, Array((token ?? "").utf8)) == nil)
            #expect(JWTSigningKey.key(key).token(header: "{}", claims: "{}", algorithm: .es256) == nil)
        }
        let cut = Array((text + "-----BEGIN PUBLIC KEY-----\n").utf8)
        #expect(problem { try JWTKeySet(file: cut, algorithms: nil) } == "a PEM block is not finished")
    }

    @Test func aTokenHasAtMost16KiBAndThreeParts() throws {
        let keys = try keys([entry(1)])
        #expect(rejection(keys, [UInt8](repeating: 65, count: 16_384)) == "not a token of three parts")
        #expect(rejection(keys, [UInt8](repeating: 65, count: 65_537)) == "the token is larger than 64 KiB")
        #expect(rejection(keys, token(1) + Array(".".utf8)) == "not a token of three parts")
    }

    @Test func claimsThatAreAskedForMustBeThere() throws {
        let keys = try keys([entry(1)])
        var options = JWTOptions()
        options.issuer = "me"
        options.audience = "kv"
        options.maxAge = 100
        options.required = ["sub"]
        let cases: [(String, String?)] = [
            (#""sub":1,"iss":"me","aud":"kv","iat":841"#, nil),
            (#""sub":1,"iss":"me","aud":"kv","iat":840"#, "the token is too old"),
            (#""sub":1,"iss":"me","aud":"kv""#, "the claim iat is missing"),
            (#""sub":1,"iss":"me","iat":900"#, "the audience is not accepted"),
            (#""sub":1,"iss":"me","aud":"kv2","iat":900"#, "the audience is not accepted"),
            (#""sub":1,"aud":"kv","iat":900"#, "the issuer is not accepted"),
            (#""iss":"me","aud":"kv","iat":900"#, "the claim sub is missing"),
            (#""sub":1,"iss":"me","aud":"kv","iat":900,"exp":940"#, "the token has expired"),
        ]
        for (claims, expected) in cases {
            #expect(rejection(keys, token(1, claims: "{\(claims)}"), options) == expected, "\(claims)")
        }
    }

    @Test func aPEMFileMayHaveTheLineEndsOfWindows() throws {
        let key = try #require(PrivateKey(generating: .ed25519))
        let text = key.publicKey.pem.replacing("\n", with: "\r\n")
        #expect(problem { try JWTKeySet(file: Array(text.utf8), algorithms: nil) } == nil)
    }
}
