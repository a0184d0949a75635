// The X25519 keys of age, as `age-keygen` writes them (https://c2sp.org/age).

import CMoonraftCrypto
import MoonraftText

/// Why a key or a file of age cannot be used. The text never contains a secret.
package struct AgeError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The file may be intact.
    package static let noIdentityFits = AgeError("it is encrypted for none of the given identities")

    package let description: String

    init(_ description: String) { self.description = description }
}

/// A public key: `age1…`.
package struct AgeRecipient: Hashable, Sendable {
    package let bytes: [UInt8]

    package init(_ text: String) throws(AgeError) {
        if text.uppercased().firstRange(of: AgeIdentity.prefix) != nil {
            throw AgeError("a recipient is the public key, which begins with age1, and not the secret one")
        }
        guard let bytes = Bech32.decode(text, prefix: "age"), bytes.count == Int(MOONRAFT_X25519_BYTES),
            AgeIdentity().sharedSecret(with: bytes) != nil
        else { throw AgeError("\"\(text.prefix(70))\" is not a public X25519 key of age, as age-keygen prints it") }
        self.bytes = bytes
    }

    package init(of identity: AgeIdentity) { bytes = identity.publicKey }

    package var text: String { Bech32.encode(bytes, prefix: "age") }
}

/// A secret key: `AGE-SECRET-KEY-1…`.
package struct AgeIdentity: Sendable {
    static let prefix = "AGE-SECRET-KEY-"

    private let secret: [UInt8]

    /// A new random key.
    package init() { secret = Secret.random(Int(MOONRAFT_X25519_BYTES)) }

    private init?(_ text: String) {
        guard let bytes = Bech32.decode(text, prefix: Self.prefix), bytes.count == Int(MOONRAFT_X25519_BYTES) else {
            return nil
        }
        secret = bytes
    }

    /// The keys in the text of an identity file, which has one on each line, and comments.
    package static func all(in text: String) throws(AgeError) -> [AgeIdentity] {
        var identities: [AgeIdentity] = []
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (number, line) in lines.map({ SettingText.trimmed(String($0)) }).enumerated()
        where !line.isEmpty && !line.hasPrefix("#") {
            guard let identity = AgeIdentity(line) else {
                throw AgeError("line \(number + 1) is not a secret X25519 key of age")
            }
            identities.append(identity)
        }
        if identities.isEmpty { throw AgeError("there is no secret key in it") }
        return identities
    }

    /// An identity file with this key.
    package var fileText: String {
        let key = Bech32.encode(secret, prefix: Self.prefix.lowercased()).uppercased()
        return "# public key: \(AgeRecipient(of: self).text)\n\(key)\n"
    }

    var publicKey: [UInt8] {
        guard let key = multiply(nil) else { preconditionFailure("libcrypto has no X25519") }
        return key
    }

    /// Nil if the other key has a low order.
    func sharedSecret(with other: [UInt8]) -> [UInt8]? { multiply(other) }

    private func multiply(_ point: [UInt8]?) -> [UInt8]? {
        var result = [UInt8](repeating: 0, count: Int(MOONRAFT_X25519_BYTES))
        return moonraft_x25519(secret, point, &result) == 1 ? result : nil
    }
}

/// BIP 173, without its limit on the length.
private enum Bech32 {
    private static let alphabet = Array("qpzry9x8gf2tvdw0s3jn54khce6mua7l".utf8)
    private static let generators: [UInt32] = [0x3B6A_57B2, 0x2650_8E6D, 0x1EA1_19FA, 0x3D42_33DD, 0x2A14_62B3]
    private static let checksumDigits = 6

    /// - Parameter prefix: in the case that the whole text must have.
    static func decode(_ text: String, prefix: String) -> [UInt8]? {
        guard text.hasPrefix(prefix + "1"), text == text.lowercased() || text == text.uppercased() else { return nil }
        let rest = text.lowercased().utf8.dropFirst(prefix.utf8.count + 1)
        let digits = rest.compactMap { alphabet.firstIndex(of: $0).map(UInt8.init) }
        guard digits.count == rest.count, digits.count >= checksumDigits,
            checksum(expanded(prefix.lowercased()) + digits) == 1
        else { return nil }
        var bytes: [UInt8] = []
        var pending: (value: UInt32, bits: UInt32) = (0, 0)
        for digit in digits.dropLast(checksumDigits) {
            pending = (pending.value << 5 | UInt32(digit), pending.bits + 5)
            guard pending.bits >= 8 else { continue }
            pending.bits -= 8
            bytes.append(UInt8(pending.value >> pending.bits))
            pending.value &= 1 << pending.bits - 1
        }
        return pending.bits < 5 && pending.value == 0 ? bytes : nil
    }

    /// - Parameter prefix: in lower case.
    static func encode(_ bytes: [UInt8], prefix: String) -> String {
        var digits: [UInt8] = []
        var pending: (value: UInt32, bits: UInt32) = (0, 0)
        for byte in bytes {
            pending = (pending.value << 8 | UInt32(byte), pending.bits + 8)
            while pending.bits >= 5 {
                pending.bits -= 5
                digits.append(UInt8(pending.value >> pending.bits & 31))
            }
        }
        if pending.bits > 0 { digits.append(UInt8(pending.value << (5 - pending.bits) & 31)) }
        let sum = checksum(expanded(prefix) + digits + [UInt8](repeating: 0, count: checksumDigits)) ^ 1
        for place in (0..<checksumDigits).reversed() { digits.append(UInt8(sum >> (5 * place) & 31)) }
        return prefix + "1" + String(decoding: digits.map { alphabet[Int($0)] }, as: UTF8.self)
    }

    /// The digits with which the prefix enters the checksum.
    private static func expanded(_ prefix: String) -> [UInt8] {
        let name = Array(prefix.utf8)
        return name.map { $0 >> 5 } + [0] + name.map { $0 & 31 }
    }

    private static func checksum(_ digits: [UInt8]) -> UInt32 {
        digits.reduce(1) { sum, digit in
            var next = (sum & 0x1FF_FFFF) << 5 ^ UInt32(digit)
            for (bit, generator) in generators.enumerated() where sum >> (25 + bit) & 1 == 1 { next ^= generator }
            return next
        }
    }
}
