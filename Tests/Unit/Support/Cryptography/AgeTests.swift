import Testing

@testable import MoonraftCryptography

/// The end-to-end tests exchange files with the program `age`.
@Suite struct AgeTests {
    private let identity = AgeIdentity()

    private func encrypted(_ plain: [UInt8], for others: [AgeIdentity] = []) throws -> [UInt8] {
        var encryptor = try #require(AgeEncryptor(for: (others + [identity]).map(AgeRecipient.init(of:))))
        let pieces = stride(from: 0, to: plain.count, by: 50_000).map { Array(plain[$0...].prefix(50_000)) }
        let start = pieces.flatMap { encryptor.update($0) }
        return start + encryptor.finish()
    }

    private func decrypted(_ file: [UInt8], pieceBytes: Int = 1 << 20) throws -> [UInt8] {
        var decryptor = AgeDecryptor(with: [AgeIdentity(), identity])
        let start = try stride(from: 0, to: file.count, by: pieceBytes).flatMap {
            try decryptor.update(Array(file[$0...].prefix(pieceBytes)))
        }
        return try start + decryptor.finish()
    }

    @Test(arguments: [0, 1, 65_535, 65_536, 65_537, 131_072])
    func aFileIsReadInPiecesOfAnySize(count: Int) throws {
        let plain = Secret.random(count)
        let file = try encrypted(plain, for: [AgeIdentity()])
        for pieceBytes in [97, 65_552, 1 << 20] { #expect(try decrypted(file, pieceBytes: pieceBytes) == plain) }
    }

    @Test func everyChangedByteIsNoticed() throws {
        let file = try encrypted([1, 2, 3])
        for position in file.indices {
            var changed = file
            changed[position] ^= 1
            #expect(throws: AgeError.self) { try decrypted(changed) }
        }
    }

    @Test func aFileThatIsCutAtAChunkOrMadeLongerIsRejected() throws {
        let file = try encrypted(Secret.random(65_537))
        for changed in [Array(file.dropLast(17)), Array(file.prefix(100)), [], file + [0]] {
            #expect(throws: AgeError.self) { try decrypted(changed) }
        }
    }

    @Test func aMistypedRecipientIsRejected() throws {
        let text = "age18mg4nytrp3zazhl53yvzm6rnjwwhhjayml92rjngf2hvyyy7aeps4cs3yd"
        #expect(try AgeRecipient(text).bytes.count == 32)
        for wrong in [text.replacing("8mg", with: "8gm"), String(text.dropLast()), text.uppercased(), "age1", ""] {
            #expect(throws: AgeError.self) { try AgeRecipient(wrong) }
        }
    }

    @Test func anErrorInAnIdentityFileDoesNotShowItsText() {
        #expect(throws: AgeError("line 3 is not a secret X25519 key of age")) {
            try AgeIdentity.all(in: "# comment\n\nAGE-SECRET-KEY-1MISTYPED\n")
        }
    }
}
