// Keys and signatures against the published examples of RFC 7515 (RSA and curves) and RFC 8037 (Ed25519).

import Foundation
import MoonraftCryptography
import Testing

@Suite struct SignatureTests {
    private static func decode(_ text: String) -> [UInt8] {
        let standard = text.replacingOccurrences(of: "-", with: "+").replacingOccurrences(of: "_", with: "/")
        let padding = String(repeating: "=", count: (4 - standard.count % 4) % 4)
        return Array(Data(base64Encoded: standard + padding) ?? Data())
    }

    private func sign(_ key: PrivateKey, _ text: String, _ method: SignatureMethod) -> [UInt8]? {
        Array(text.utf8).withUnsafeBytes { key.signature(of: $0, method) }
    }

    private func verify(_ key: PublicKey, _ signature: [UInt8], _ text: String, _ method: SignatureMethod) -> Bool {
        Array(text.utf8).withUnsafeBytes { key.isValid(signature, of: $0, method) }
    }

    private static let methods: [(KeyKind, SignatureMethod)] =
        [HashFunction.sha256, .sha384, .sha512].flatMap { [(.rsa, .rsa($0)), (.rsa, .pss($0))] }
        + [(.p256, .ecdsa(.sha256)), (.p384, .ecdsa(.sha384)), (.p521, .ecdsa(.sha512)), (.ed25519, .ed25519)]

    // MARK: Published examples

    private static let claims =
        "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ"
    private static let n =
        "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZ"
        + "S-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2"
        + "R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcD"
        + "TW9gb54h4FRWyuXpoQ"
    private static let d =
        "Eq5xpGnNCivDflJsRQBXHx1hdR1k6Ulwe2JZD50LpXyWPEAeP88vLNO97IjlA7_GQ5sLKMgvfTeXZx9SE-7YwVol2NXOoAJe46sui395IW_G"
        + "O-pWJ1O0BkTGoVEn2bKVRUCgu-GjBVaYLU6f3l9kJfFNS3E0QbVdxzubSu3Mkqzjkn439X0M_V51gfpRLI9JYanrC4D4qAdGcopV_0ZHHzQl"
        + "BjudU2QvXt4ehNYTCBr6XCLQUShb1juUO1ZdiYoFaFQT5Tw8bGUl_x_jTj3ccPDVZFD9pIuhLhBOneufuBiB4cS98l2SR_RQyGWSeWjnczT0"
        + "QU91p1DhOVRuOopznQ"
    private static let factors = [
        "4BzEEOtIpmVdVEZNCqS7baC4crd0pqnRH_5IB3jw3bcxGn6QLvnEtfdUdiYrqBdss1l58BQ3KhooKeQTa9AB0Hw_Py5PJdTJNPY8cQn7ouZ2"
            + "KKDcmnPGBY5t7yLc1QlQ5xHdwW1VhvKn-nXqhJTBgIPgtldC-KDV5z-y2XDwGUc",
        "uQPEfgmVtjL0Uyyx88GZFF1fOunH3-7cepKmtH4pxhtCoHqpWmT8YAmZxaewHgHAjLYsp1ZSe7zFYHj7C6ul7TjeLQeZD_YwD66t62wDmpe_"
            + "HlB-TnBA-njbglfIsRLtXlnDzQkv5dTltRJ11BKBBypeeF6689rjcJIDEz9RWdc",
        "BwKfV3Akq5_MFZDFZCnW-wzl-CCo83WoZvnLQwCTeDv8uzluRSnm71I3QCLdhrqE2e9YkxvuxdBfpT_PI7Yz-FOKnu1R6HsJeDCjn12Sk3vm"
            + "AktV2zb34MCdy7cpdTh_YVr7tss2u6vneTwrA86rZtu5Mbr1C1XsmvkxHQAdYo0",
        "h_96-mK1R_7glhsum81dZxjTnYynPbZpHziZjeeHcXYsXaaMwkOlODsWa7I9xXDoRwbKgB719rrmI2oKr6N3Do9U0ajaHF-NKJnwgjMd2w9c"
            + "jz3_-kyNlxAr2v4IKhGNpmM5iIgOS1VZnOZ68m6_pbLBSp3nssTdlqvd0tIiTHU",
        "IYd7DHOhrWvxkwPQsRM2tOgrjbcrfvtQJipd-DlcxyVuuM9sQLdgjVk2oy26F0EmpScGLq2MowX7fhd_QJQ3ydy5cY7YIBi87w93IKLEdfnb"
            + "JtoOPLUW0ITrJReOgo1cq9SbsxYawBgfp_gh6A5603k2-ZQwVK0JKSHuLFkuQ3U",
    ].map(decode)

    @Test func publishedRSA() throws {
        let numbers = PublicNumbers.rsa(n: Self.decode(Self.n), e: Self.decode("AQAB"))
        let p = Self.factors[0]
        let q = Self.factors[1]
        let dp = Self.factors[2]
        let secret = PrivateNumbers.rsa(
            d: Self.decode(Self.d), p: p, q: q, dp: dp, dq: Self.factors[3], qi: Self.factors[4])
        let key = try #require(PrivateKey(numbers, secret))
        let expected = Self.decode(
            "cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CU"
                + "Ar7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383Lc"
                + "OLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWy"
                + "wlVmtVrBp0igcN_IoypGlUPQGe77Rw")
        let text = "eyJhbGciOiJSUzI1NiJ9." + Self.claims
        #expect(sign(key, text, .rsa(.sha256)) == expected)
        let publicKey = try #require(PublicKey(numbers))
        #expect(verify(publicKey, expected, text, .rsa(.sha256)))
        #expect(!verify(publicKey, expected, text, .rsa(.sha384)) && !verify(publicKey, expected, text, .pss(.sha256)))
        #expect(publicKey.bits == 2048 && publicKey.numbers == numbers)
        // The secret numbers of another key.
        let other = PrivateNumbers.rsa(d: p, p: p, q: q, dp: dp, dq: Self.factors[3], qi: p)
        #expect(PrivateKey(numbers, other) == nil)
    }

    @Test func publishedCurves() throws {
        let p256 = PublicNumbers.curve(
            .p256, x: Self.decode("f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU"),
            y: Self.decode("x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"))
        let signature = Self.decode(
            "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q")
        let text = "eyJhbGciOiJFUzI1NiJ9." + Self.claims
        #expect(verify(try #require(PublicKey(p256)), signature, text, .ecdsa(.sha256)))
        let key = try #require(PrivateKey(p256, .d(Self.decode("jpsQnnGQmL-YBIffH1136cspYG6-0iY7X1fCE9-E9LI"))))
        let again = try #require(sign(key, text, .ecdsa(.sha256)))
        #expect(verify(try #require(PublicKey(p256)), again, text, .ecdsa(.sha256)))

        let p521 = PublicNumbers.curve(
            .p521,
            x: Self.decode("AekpBQ8ST8a8VcfVOTNl353vSrDCLLJXmPk06wTjxrrjcBpXp5EOnYG_NjFZ6OvLFV1jSfS9tsz4qUxcWceqwQGk"),
            y: Self.decode("ADSmRA43Z1DSNx_RvcLI87cdL07l6jQyyBXMoxVg_l2Th-x3S1WDhjDly79ajL4Kkd0AZMaZmh9ubmf63e3kyMj2"))
        let long = Self.decode(
            "AdwMgeerwtHoh-l192l60hp9wAHZFVJbLfD_UxMi70cwnZOYaRI1bKPWROc-mZZqwqT2SI-KGDKB34XO0aw_7XdtAG8GaSwFKdCAPZgoXD2Y"
                + "BJZCPEX3xKpRwcdOO8KpEHwJjyqOgzDO7iKvU8vcnwNrmxYbSW9ERBXukOXolLzeO_Jn")
        #expect(verify(try #require(PublicKey(p521)), long, "eyJhbGciOiJFUzUxMiJ9.UGF5bG9hZA", .ecdsa(.sha512)))
    }

    @Test func publishedEd25519() throws {
        let numbers = PublicNumbers.ed25519(x: Self.decode("11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"))
        let key = try #require(PrivateKey(numbers, .d(Self.decode("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A"))))
        let expected = Self.decode(
            "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg")
        let text = "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc"
        #expect(sign(key, text, .ed25519) == expected)
        #expect(verify(key.publicKey, expected, text, .ed25519))
        // A public half that belongs to another key.
        #expect(
            PrivateKey(.ed25519(x: Self.decode(String(repeating: "A", count: 43))), .d(expected.dropLast(32))) == nil)
    }

    // MARK: Every kind of key

    @Test func eachMethodVerifiesOnlyItsOwnSignatures() throws {
        let keys = try KeyKind.allCases.map { kind in try #require(PrivateKey(generating: kind)) }
        for (kind, method) in Self.methods {
            for key in keys {
                guard let signature = sign(key, "text", method) else {
                    #expect(key.publicKey.kind != kind)
                    #expect(!verify(key.publicKey, [UInt8](repeating: 1, count: 64), "text", method))
                    continue
                }
                #expect(verify(key.publicKey, signature, "text", method))
                #expect(!verify(key.publicKey, signature, "texts", method))
                for (_, other) in Self.methods where other != method {
                    #expect(!verify(key.publicKey, signature, "text", other), "\(method) as \(other)")
                }
            }
        }
    }

    @Test func damagedSignaturesAreInvalid() throws {
        let rsa = try #require(PrivateKey(generating: .rsa))
        for (kind, method) in Self.methods {
            let key = try kind == .rsa ? rsa : #require(PrivateKey(generating: kind))
            let signature = try #require(sign(key, "text", method))
            var damaged: [[UInt8]] = [
                [], [0], signature.dropLast(), signature + [0], [UInt8](repeating: 0, count: signature.count),
            ]
            damaged.append([UInt8](repeating: 255, count: signature.count))
            damaged.append([UInt8](repeating: 48, count: 10_000))
            for index in [0, signature.count / 2, signature.count - 1] {
                var changed = signature
                changed[index] ^= 1
                damaged.append(changed)
            }
            for bytes in damaged { #expect(!verify(key.publicKey, bytes, "text", method), "\(method) \(bytes.count)") }
        }
    }

    @Test func keysReadBack() throws {
        for kind in KeyKind.allCases {
            let key = try #require(PrivateKey(generating: kind))
            let again = try #require(PrivateKey(pem: Array(key.pem.utf8)))
            let publicKey = try #require(PublicKey(pem: Array(key.publicKey.pem.utf8)))
            #expect(publicKey.kind == kind && publicKey.numbers == again.publicKey.numbers)
            #expect(PublicKey(publicKey.numbers)?.pem == publicKey.pem)
            #expect(PublicKey(pem: Array(key.pem.utf8)) == nil && PrivateKey(pem: Array(publicKey.pem.utf8)) == nil)
        }
    }
}
