// Digests and codes against the published examples of FIPS 180-4 and RFC 4231.

import Foundation
import MoonraftCryptography
import Testing

@Suite struct HashTests {
    private func hex(_ digest: Digest) -> String { digest.bytes.map { String(format: "%02x", $0) }.joined() }

    /// A process reads OpenSSL's configuration only once.
    @Test func theChecksumOfS3ExistsInFIPSMode() async {
        await #expect(processExitsWith: .success) {
            let file = FileManager.default.temporaryDirectory.appendingPathComponent("openssl-\(getpid()).cnf")
            let text = "openssl_conf = init\n[init]\nalg_section = rules\n[rules]\ndefault_properties = fips=yes\n"
            try text.write(to: file, atomically: false, encoding: .utf8)
            defer { try? FileManager.default.removeItem(at: file) }
            setenv("OPENSSL_CONF", file.path, 1)
            precondition(!HashFunction.sha256.isAvailable, "without a FIPS provider, this mode has no algorithm")
            precondition(HashFunction.md5.hash(Array("abc".utf8)).bytes.starts(with: [0x90, 0x01, 0x50, 0x98]))
        }
    }

    private static let digestsOfABC: [(HashFunction, String)] = [
        (.sha1, "a9993e364706816aba3e25717850c26c9cd0d89d"),
        (.sha256, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
        (
            .sha384,
            "cb00753f45a35e8bb5a03d699ac65007272c32ab0eded1631a8b605a43ff5bed8086072ba1e7cc2358baeca134c825a7"
        ),
        (
            .sha512,
            "ddaf35a193617abacc417349ae20413112e6fa4e89a97ea20a9eeee64b55d39a"
                + "2192992a274fc1a836ba3c23a3feebbd454d4423643ce80e2a9ac94fa54ca49f"
        ),
    ]

    @Test func digests() {
        for (function, expected) in Self.digestsOfABC {
            #expect(hex(function.hash(Array("abc".utf8))) == expected)
        }
        #expect(
            hex(HashFunction.sha256.hash([]))
                == "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855")
    }

    @Test func inputInChunks() {
        for (function, expected) in Self.digestsOfABC {
            let hash = RunningHash(function)
            hash.update(Array("ab".utf8))
            // Looking at the digest does not end the input.
            #expect(hex(hash.digest) == hex(function.hash(Array("ab".utf8))))
            hash.update([])
            hash.update(Array("c".utf8))
            #expect(hex(hash.digest) == expected)
        }
    }

    @Test func authenticationCodes() {
        let codes: [(HashFunction, String)] = [
            (.sha256, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"),
            (
                .sha384,
                "af45d2e376484031617f78d2b58a6b1b9c7ef464f5a01b47e42ec3736322445e8e2240ca5e69e2c78b3239ecfab21649"
            ),
            (
                .sha512,
                "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea250554"
                    + "9758bf75c05a994a6d034f65f8f0e6fdcaeab1a34d4a6b4b636e070a38bce737"
            ),
        ]
        let text = Array("what do ya want for nothing?".utf8)
        for (function, expected) in codes {
            let key = HMACKey(function, Array("Jefe".utf8))
            // A key serves many texts.
            for _ in 0..<2 { #expect(hex(key.code(text)) == expected) }
            let code = key.code(text).bytes
            text.withUnsafeBytes { text in
                #expect(key.isCode(code, of: text))
                #expect(!key.isCode(code.dropLast(), of: text))
                #expect(!key.isCode([code[0] ^ 1] + code.dropFirst(), of: text))
            }
        }
        let long = HMACKey(.sha256, [UInt8](repeating: 0xAA, count: 131))
        #expect(
            hex(long.code(Array("Test Using Larger Than Block-Size Key - Hash Key First".utf8)))
                == "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54")
        #expect(
            hex(HMACKey(.sha256, []).code([]))
                == "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad")
    }

    /// All threads share a key.
    @Test func oneKeyOnManyThreads() async {
        let key = HMACKey(.sha256, Array("Jefe".utf8))
        let expected = (0..<50).map { key.code([UInt8($0)]).bytes }
        await withTaskGroup(of: Bool.self) { group in
            for _ in 0..<4 {
                group.addTask { (0..<50).allSatisfy { key.code([UInt8($0)]).bytes == expected[$0] } }
            }
            for await isCorrect in group { #expect(isCorrect) }
        }
    }

    @Test func secrets() {
        #expect(Secret.equal([1, 2], [1, 2]) && Secret.equal([], []))
        #expect(!Secret.equal([1, 2], [1, 3]) && !Secret.equal([1], [1, 2]))
        #expect(Secret.random(32).count == 32 && Secret.random(0).isEmpty)
        #expect(Secret.random(32) != Secret.random(32))
    }
}
