// Tokens of users with every method that etcd's `--auth-token` knows, and values of the flag that are wrong.

import MoonraftCryptography
import MoonraftText
import Testing

@Suite struct TokenSignerTests {
    private static let now = 1_700_000_000.5

    /// A signer whose key files are these texts.
    private func signer(_ value: String, _ files: [String: String] = [:]) throws(JWTError) -> TokenSigner {
        guard let options = try TokenOptions(authToken: value) else { throw JWTError("simple") }
        return try TokenSigner(options) { name throws(JWTError) in
            guard let text = files[name] else { throw JWTError("\(name): no such file") }
            return Array(text.utf8)
        }
    }

    private func rejection(_ body: () throws(JWTError) -> Void) -> String {
        do throws(JWTError) {
            try body()
            return "accepted"
        } catch {
            return error.message
        }
    }

    private func rejection(_ value: String, _ files: [String: String] = [:]) -> String {
        rejection { () throws(JWTError) in _ = try signer(value, files) }
    }

    private static let rsa = PrivateKey(generating: .rsa)

    private func key(_ algorithm: JWTAlgorithm) throws -> PrivateKey {
        let kind = try #require(algorithm.keyKind)
        return try #require(kind == .rsa ? Self.rsa : PrivateKey(generating: kind))
    }

    // MARK: Tokens

    @Test(arguments: JWTAlgorithm.allCases.filter { !$0.isSymmetric })
    func pairsOfKeys(_ algorithm: JWTAlgorithm) throws {
        let key = try key(algorithm)
        let files = ["private.pem": key.pem, "public.pem": key.publicKey.pem]
        let method = "sign-method=\(algorithm.rawValue)"
        let both = try signer("jwt,pub-key=public.pem,priv-key=private.pem,\(method),ttl=1m30s", files)
        let token = Array(try both.sign(user: "änn\n", revision: 7, now: Self.now).utf8)
        let claims = try both.verify(token, now: Self.now)
        #expect(claims.user == "änn\n" && claims.revision == 7 && claims.expires == 1_700_000_090)
        #expect(try signer("jwt,priv-key=private.pem,\(method)", files).verify(token, now: Self.now) == claims)

        let reader = try signer("jwt,pub-key=public.pem,\(method)", files)
        #expect(try reader.verify(token, now: Self.now) == claims)
        #expect(
            rejection { () throws(JWTError) in _ = try reader.sign(user: "ann", revision: 7, now: 0) }.contains(
                "priv-key"))
        #expect(
            rejection { () throws(JWTError) in _ = try both.verify(token, now: 1_700_000_090) }
                == "the token has expired"
        )
        #expect(
            rejection { () throws(JWTError) in _ = try both.verify(token.dropLast(8), now: Self.now) } != "accepted")
    }

    @Test(arguments: [JWTAlgorithm.hs256, .hs384, .hs512])
    func sharedSecrets(_ algorithm: JWTAlgorithm) throws {
        let value = "jwt,priv-key=secret,sign-method=\(algorithm.rawValue)"
        let signer = try signer(value, ["secret": "short"])
        let token = Array(try signer.sign(user: "ann", revision: 1, now: Self.now).utf8)
        // Five minutes, unless the flag says otherwise.
        #expect(try signer.verify(token, now: Self.now).expires == 1_700_000_300)
        let other = try self.signer(value, ["secret": "other"])
        #expect(
            rejection { () throws(JWTError) in _ = try other.verify(token, now: 0) } == "the signature does not match")
        #expect(rejection("jwt,pub-key=secret,sign-method=\(algorithm.rawValue)", ["secret": "x"]).contains("priv-key"))
    }

    /// The form of etcd's own tokens, so that members of both kinds accept them.
    @Test func theFormIsThatOfEtcd() throws {
        let signer = try signer("jwt,priv-key=secret,sign-method=HS256", ["secret": "secret"])
        let token = try signer.sign(user: "ann", revision: 3, now: Self.now)
        let parts = token.split(separator: ".").map { Base64URL.decode(String($0)) ?? [] }
        #expect(String(decoding: parts[0], as: UTF8.self) == #"{"alg":"HS256","typ":"JWT"}"#)
        #expect(String(decoding: parts[1], as: UTF8.self) == #"{"exp":1700000300,"revision":3,"username":"ann"}"#)
    }

    @Test func claimsOfOthers() throws {
        let signer = try signer("jwt,priv-key=secret,sign-method=HS256", ["secret": "secret"])
        func verify(_ claims: String, _ algorithm: JWTAlgorithm = .hs256) -> String {
            let key = JWTSigningKey.secret(Array("secret".utf8))
            let token = key.token(header: #"{"alg":"\#(algorithm.rawValue)"}"#, claims: claims, algorithm: algorithm)
            return rejection { () throws(JWTError) in _ = try signer.verify(Array((token ?? "").utf8), now: Self.now) }
        }
        #expect(verify(#"{"username":"ann","revision":1}"#) == "accepted")
        #expect(verify(#"{"username":"ann","revision":1}"#, .hs512) == "the algorithm is not accepted")
        #expect(verify(#"{"username":"ann"}"#) == "the claim revision is missing")
        #expect(verify(#"{"revision":1}"#) == "the claim username is missing")
        #expect(verify(#"{"username":1,"revision":1}"#) == "the claim username is not a string")
        for revision in ["-1", "1e300", "\"1\""] {
            #expect(verify(#"{"username":"ann","revision":\#(revision)}"#) == "the claim revision is not a revision")
        }
        #expect(verify(#"{"username":"ann","revision":1,"exp":1700000000}"#) == "the token has expired")
    }

    // MARK: The flag

    @Test func valuesOfTheFlag() throws {
        #expect(try TokenOptions(authToken: "simple") == nil)
        let options = try #require(try TokenOptions(authToken: "jwt,priv-key=a,pub-key=,sign-method=PS384"))
        #expect(options.algorithm == .ps384 && options.privateKeyFile == "a" && options.publicKeyFile == nil)
        #expect(options.lifetime == .seconds(300))
        for (value, problem) in [
            ("", "expected \"simple\""), ("JWT", "expected \"simple\""), ("jwt", "sign-method is \"\""),
            ("jwt,sign-method=none", "sign-method is \"none\", but must be one of RS256"),
            ("jwt,sign-method", "expected NAME=VALUE"), ("jwt,sign-method=RS256,kid=1", "unknown option"),
            ("jwt,a=b=c", "expected NAME=VALUE"), ("jwt,ttl=1m,ttl=2m", "ttl is given twice"),
            ("jwt,sign-method=RS256,ttl=5", "ttl: expected a duration"),
            ("jwt,sign-method=RS256,ttl=0", "ttl must be longer"),
            ("jwt,sign-method=RS256", "RS256 needs pub-key, priv-key or both"),
            ("jwt,sign-method=RS256,pub-key=a", "a: no such file"),
        ] {
            #expect(rejection(value).hasPrefix(problem), "\(value): \(rejection(value))")
        }
    }

    @Test func keysThatDoNotFit() throws {
        let one = try key(.es256)
        let two = try key(.es256)
        let files = ["one": one.pem, "two": two.pem, "public": two.publicKey.pem, "text": "hello", "empty": ""]
        for (value, problem) in [
            ("priv-key=one,pub-key=public,sign-method=ES256", "pub-key and priv-key do not belong together"),
            ("priv-key=one,sign-method=ES384", "the key is not for ES384"),
            ("pub-key=public,sign-method=RS256", "the key is not for RS256"),
            ("priv-key=public,sign-method=ES256", "public: not a private key in PEM without a password"),
            ("pub-key=text,sign-method=ES256", "text: neither a public key nor a certificate in PEM"),
            ("priv-key=empty,sign-method=HS256", "empty: the secret is empty"),
        ] {
            #expect(rejection("jwt,\(value)", files) == problem)
        }
    }
}
