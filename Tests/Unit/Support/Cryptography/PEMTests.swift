// Which PEM texts are keys. All of them hold the same key on P-256, made by the command line tool of OpenSSL.

import MoonraftCryptography
import Testing

@Suite struct PEMTests {
    private static func block(_ name: String, _ body: String) -> [UInt8] {
        Array("-----BEGIN \(name)-----\n\(body)\n-----END \(name)-----\n".utf8)
    }

    private static let publicKey = block(
        "PUBLIC KEY",
        """
        MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEodzv95IUMKV3CdUzgoUKN8k8G0Cf
        qY7YFI9TnAVXkniGKe6W+rTGT+E76WvYQEU4YZr4OvOa3R+RiX4FXJ4AOA==
        """)

    @Test func aCertificateHoldsAPublicKey() throws {
        let certificate = Self.block(
            "CERTIFICATE",
            """
            MIIBdjCCARugAwIBAgIUDa49kg3j630VVhU/O58IcVdwEUowCgYIKoZIzj0EAwIw
            DzENMAsGA1UEAwwEZXRjZDAgFw0yNjEyMjIwMDQ3MzJaGA8yMTI2MTEyODAwNDcz
            MlowDzENMAsGA1UEAwwEZXRjZDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABKHc
            7/eSFDCldwnVM4KFCjfJPBtAn6mO2BSPU5wFV5J4hinulvq0xk/hO+lr2EBFOGGa
            +Drzmt0fkYl+BVyeADijUzBRMB0GA1UdDgQWBBQkYoBXtWgg2Arp/0PCl1Wjl3W8
            EjAfBgNVHSMEGDAWgBQkYoBXtWgg2Arp/0PCl1Wjl3W8EjAPBgNVHRMBAf8EBTAD
            AQH/MAoGCCqGSM49BAMCA0kAMEYCIQD1riU/Qt4HT4alonyab5QO2W39hvOLQqha
            ZnII0LiYJQIhAIYUu0L35jrSOy6AOhwQ9+juhNVYI6feTzr6f4HlETuA
            """)
        let key = try #require(PublicKey(pem: certificate))
        #expect(key.kind == .p256 && key.pem == String(decoding: Self.publicKey, as: UTF8.self))
    }

    @Test func privateKeysHaveTwoForms() throws {
        let forms = [
            Self.block(
                "PRIVATE KEY",
                """
                MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg5YR8pE8V6uTfrlh+
                InFp29DMknaD8Lj2ZRTk97MmMJyhRANCAASh3O/3khQwpXcJ1TOChQo3yTwbQJ+p
                jtgUj1OcBVeSeIYp7pb6tMZP4Tvpa9hARThhmvg685rdH5GJfgVcngA4
                """),
            Self.block(
                "EC PRIVATE KEY",
                """
                MHcCAQEEIOWEfKRPFerk365YfiJxadvQzJJ2g/C49mUU5PezJjCcoAoGCCqGSM49
                AwEHoUQDQgAEodzv95IUMKV3CdUzgoUKN8k8G0CfqY7YFI9TnAVXkniGKe6W+rTG
                T+E76WvYQEU4YZr4OvOa3R+RiX4FXJ4AOA==
                """),
        ]
        for form in forms {
            #expect(
                try #require(PrivateKey(pem: form)).publicKey.pem == String(decoding: Self.publicKey, as: UTF8.self))
        }
    }

    /// The node has nobody to ask for the password.
    @Test func keysWithPasswordsAreRejected() {
        let encrypted = Self.block(
            "ENCRYPTED PRIVATE KEY",
            """
            MIHsMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAcBAjcBf4UB/PdCQICCAAw
            DAYIKoZIhvcNAgkFADAdBglghkgBZQMEAQIEEPWwhLKJbpaOFZG0mozkle0EgZDw
            GDZYrSHuPVZiqv5c3dcvNLrVz2v9taKYKlTVjYbGzZqZ5icMJc0v94gMXJF3OVjK
            +nuHG72bR3nsBdAYF4y1qjxcOZ3nampDkZg/FMMcYVY8YxhmLaMztQxKwLJyM5Sa
            4OTdQFEsxMXGXtvE+gp+ZepnZuKYYNTVkLmMPMtnOSJQ0jLFAGZKUJwAN8ZjU4k=
            """)
        #expect(PrivateKey(pem: encrypted) == nil)
    }

    @Test func otherTextsAndNumbersAreNoKeys() {
        let texts: [[UInt8]] = [
            [], [0], Array("hello".utf8), Self.publicKey.dropLast(40), Self.block("PUBLIC KEY", "AAAA"),
        ]
        for text in texts {
            #expect(PublicKey(pem: text) == nil && PrivateKey(pem: text) == nil)
        }
        let one = [UInt8](repeating: 1, count: 32)
        #expect(PublicKey(.curve(.p256, x: one, y: one)) == nil, "the point is not on the curve")
        #expect(PublicKey(.curve(.p256, x: [1], y: one)) == nil && PublicKey(.curve(.rsa, x: one, y: one)) == nil)
        #expect(PublicKey(.ed25519(x: [1])) == nil && PublicKey(.ed25519(x: [])) == nil)
        let modulus = [UInt8](repeating: 255, count: 256)
        #expect(PublicKey(.rsa(n: modulus, e: [1, 0, 1])) != nil)
        #expect(PublicKey(.rsa(n: modulus.dropLast() + [254], e: [1, 0, 1])) == nil, "an even modulus")
        #expect(PublicKey(.rsa(n: modulus, e: modulus)) == nil && PublicKey(.rsa(n: modulus, e: [1])) == nil)
        #expect(PublicKey(.rsa(n: [], e: [])) == nil && PrivateKey(.ed25519(x: one), .d([])) == nil)
    }
}
