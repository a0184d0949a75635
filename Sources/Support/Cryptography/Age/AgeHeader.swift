// The header of an age file (https://c2sp.org/age). It holds the file's key once for each recipient:
//
//   age-encryption.org/v1
//   -> X25519 SHARE
//   WRAPPED-KEY
//   --- MAC

import MoonraftText

/// Writes and reads headers.
package enum AgeHeader {
    /// The first bytes of every file.
    package static let intro = Array("age-encryption.org/v1\n".utf8)
    /// Enough for some hundred recipients.
    static let maxBytes = 64 << 10
    static let keyBytes = 16

    private static let columns = 64
    private static let malformed = AgeError("its age header is malformed")

    static func encode(fileKey: [UInt8], for recipients: [AgeRecipient]) -> [UInt8] {
        var header = intro
        for recipient in recipients {
            let ephemeral = AgeIdentity()
            let share = ephemeral.publicKey
            guard let secret = ephemeral.sharedSecret(with: recipient.bytes) else {
                preconditionFailure("a recipient has a low order")
            }
            var wrapped: [UInt8] = []
            wrappingKey(secret, share: share, recipient: recipient.bytes).seal(fileKey[...], into: &wrapped)
            header += "-> X25519 \(text(share))\n\(text(wrapped))\n".utf8
        }
        header += "---".utf8
        return header + " \(text(code(of: header, fileKey)))\n".utf8
    }

    /// Finds the file's key with one of the identities.
    ///
    /// - Returns: the key and the length of the header; nil if `bytes` does not hold all of the header yet.
    static func decode(_ bytes: [UInt8], with identities: [AgeIdentity]) throws(AgeError) -> (
        fileKey: [UInt8], length: Int
    )? {
        guard zip(bytes, intro).allSatisfy(==) else { throw AgeError("it is not encrypted with age") }
        var lines = bytes.prefix(maxBytes).split(separator: 0x0A, omittingEmptySubsequences: false).dropLast()
        guard let end = lines.first(where: { $0.starts(with: "--- ".utf8) }) else {
            if bytes.count >= maxBytes { throw malformed }
            return nil
        }
        lines = lines.dropFirst().prefix { $0.startIndex < end.startIndex }
        var fileKey: [UInt8]?
        while !lines.isEmpty {
            let (arguments, body) = try takeStanza(from: &lines)
            guard fileKey == nil, arguments[0].elementsEqual("X25519".utf8) else { continue }
            fileKey = try unwrap(arguments, body, with: identities)
        }
        guard let fileKey else { throw AgeError.noIdentityFits }
        let expected = code(of: Array(bytes[..<(end.startIndex + 3)]), fileKey)
        guard Secret.equal(try decoded(end.dropFirst(4)), expected) else { throw AgeError("its age header is damaged") }
        return (fileKey, end.endIndex + 1)
    }

    private static func takeStanza(from lines: inout ArraySlice<ArraySlice<UInt8>>) throws(AgeError) -> (
        arguments: [ArraySlice<UInt8>], body: [UInt8]
    ) {
        guard let head = lines.popFirst(), head.starts(with: "-> ".utf8) else { throw malformed }
        let arguments = head.dropFirst(3).split(separator: 0x20, omittingEmptySubsequences: false)
        guard arguments.allSatisfy({ !$0.isEmpty && $0.allSatisfy { $0 > 0x20 && $0 < 0x7F } }) else { throw malformed }
        var body: [UInt8] = []
        while let line = lines.popFirst(), line.count <= columns {
            body += try decoded(line)
            if line.count < columns { return (arguments, body) }
        }
        throw malformed
    }

    /// Nil if the stanza is for somebody else.
    private static func unwrap(_ arguments: [ArraySlice<UInt8>], _ body: [UInt8], with identities: [AgeIdentity])
        throws(AgeError) -> [UInt8]?
    {
        guard arguments.count == 2, body.count == keyBytes + ChunkCipher.tagBytes else { throw malformed }
        let share = try decoded(arguments[1])
        for identity in identities {
            let own = identity.publicKey
            guard share.count == own.count, let secret = identity.sharedSecret(with: share) else { throw malformed }
            var key: [UInt8] = []
            if wrappingKey(secret, share: share, recipient: own).open(body[...], into: &key) { return key }
        }
        return nil
    }

    private static func wrappingKey(_ secret: [UInt8], share: [UInt8], recipient: [UInt8]) -> ChunkCipher {
        ChunkCipher(key: deriveKey(from: secret, salt: share + recipient, info: "age-encryption.org/v1/X25519"))
    }

    private static func code(of header: [UInt8], _ fileKey: [UInt8]) -> [UInt8] {
        HMACKey(.sha256, deriveKey(from: fileKey, salt: [], info: "header")).code(header).bytes
    }

    private static func text(_ bytes: [UInt8]) -> String { Base64.encode(bytes, isPadded: false) }

    /// The format allows only one spelling.
    private static func decoded(_ digits: ArraySlice<UInt8>) throws(AgeError) -> [UInt8] {
        guard let bytes = Base64.decode(digits), text(bytes).utf8.elementsEqual(digits) else { throw malformed }
        return bytes
    }
}

/// HKDF-SHA-256 (RFC 5869) for a key of 32 bytes, which is one block.
func deriveKey(from secret: [UInt8], salt: [UInt8], info: String) -> [UInt8] {
    HMACKey(.sha256, HMACKey(.sha256, salt).code(secret).bytes).code(Array(info.utf8) + [1]).bytes
}
