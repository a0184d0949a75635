// Encrypts and decrypts files of age in pieces (https://c2sp.org/age). After the header comes a nonce, and then the content in chunks
// of 64 KiB. Each chunk is sealed with its number and with whether it is the last, so none can be moved or cut off.
//
// Debian packages no library for age in C or Swift. The primitives are OpenSSL's.

import CMoonraftCrypto

/// ChaCha20-Poly1305 with one key.
struct ChunkCipher {
    static let chunkBytes = 64 << 10
    static let tagBytes = Int(MOONRAFT_TAG_BYTES)
    static let payloadNonceBytes = 16

    let key: [UInt8]

    private func nonce(_ number: UInt64, _ isLast: Bool) -> [UInt8] {
        [0, 0, 0] + withUnsafeBytes(of: number.bigEndian, Array.init) + [isLast ? 1 : 0]
    }

    func seal(_ plain: ArraySlice<UInt8>, number: UInt64 = 0, isLast: Bool = false, into output: inout [UInt8]) {
        let isDone = Self.append(plain.count + Self.tagBytes, from: plain, to: &output) {
            moonraft_seal(key, nonce(number, isLast), $0, Int32(plain.count), $1)
        }
        precondition(isDone, "libcrypto did not encrypt \(plain.count) bytes")
    }

    /// Returns false, and adds nothing, if the tag is wrong.
    func open(_ sealed: ArraySlice<UInt8>, number: UInt64 = 0, isLast: Bool = false, into output: inout [UInt8]) -> Bool
    {
        let count = sealed.count - Self.tagBytes
        return count >= 0
            && Self.append(count, from: sealed, to: &output) {
                moonraft_unseal(key, nonce(number, isLast), $0, Int32(count), $1)
            }
    }

    private static func append(
        _ count: Int, from input: ArraySlice<UInt8>, to output: inout [UInt8],
        _ transform: (UnsafePointer<UInt8>?, UnsafeMutablePointer<UInt8>?) -> Int32
    ) -> Bool {
        let start = output.count
        output += [UInt8](repeating: 0, count: count)
        let result = input.withUnsafeBufferPointer { input in
            output.withUnsafeMutableBufferPointer { transform(input.baseAddress, $0.baseAddress.map { $0 + start }) }
        }
        if result != 1 { output.removeLast(count) }
        return result == 1
    }
}

extension ChunkCipher {
    fileprivate init(fileKey: [UInt8], nonce: [UInt8]) {
        self.init(key: deriveKey(from: fileKey, salt: nonce, info: "payload"))
    }
}

/// Encrypts one file. The results of all calls, in order, are the file.
package struct AgeEncryptor {
    private let cipher: ChunkCipher
    private var header: [UInt8]
    private var pending: [UInt8] = []
    private var number: UInt64 = 0

    /// Nil without recipients.
    package init?(for recipients: [AgeRecipient]) {
        if recipients.isEmpty { return nil }
        let fileKey = Secret.random(AgeHeader.keyBytes)
        let nonce = Secret.random(ChunkCipher.payloadNonceBytes)
        header = AgeHeader.encode(fileKey: fileKey, for: recipients) + nonce
        cipher = ChunkCipher(fileKey: fileKey, nonce: nonce)
    }

    package mutating func update(_ bytes: [UInt8]) -> [UInt8] {
        var output = exchange(&header, with: [])
        pending += bytes
        output.reserveCapacity(output.count + pending.count + pending.count / 1024)
        var rest = pending[...]
        // A full chunk may still be the last one.
        while rest.count > ChunkCipher.chunkBytes {
            cipher.seal(rest.prefix(ChunkCipher.chunkBytes), number: number, into: &output)
            rest.removeFirst(ChunkCipher.chunkBytes)
            number += 1
        }
        pending = Array(rest)
        return output
    }

    package consuming func finish() -> [UInt8] {
        var output = header
        cipher.seal(pending[...], number: number, isLast: true, into: &output)
        return output
    }
}

/// Decrypts one file. Only ``finish()`` shows that the file was complete.
package struct AgeDecryptor {
    private static let sealedBytes = ChunkCipher.chunkBytes + ChunkCipher.tagBytes

    private let identities: [AgeIdentity]
    private var cipher: ChunkCipher?
    private var pending: [UInt8] = []
    private var number: UInt64 = 0

    package init(with identities: [AgeIdentity]) { self.identities = identities }

    package mutating func update(_ bytes: [UInt8]) throws(AgeError) -> [UInt8] {
        pending += bytes
        if cipher == nil, let (fileKey, length) = try AgeHeader.decode(pending, with: identities),
            pending.count >= length + ChunkCipher.payloadNonceBytes
        {
            cipher = ChunkCipher(
                fileKey: fileKey, nonce: Array(pending[length...].prefix(ChunkCipher.payloadNonceBytes)))
            pending.removeFirst(length + ChunkCipher.payloadNonceBytes)
        }
        guard let cipher else { return [] }
        var output: [UInt8] = []
        output.reserveCapacity(pending.count)
        var rest = pending[...]
        while rest.count > Self.sealedBytes {
            guard cipher.open(rest.prefix(Self.sealedBytes), number: number, into: &output) else { throw damage }
            rest.removeFirst(Self.sealedBytes)
            number += 1
        }
        pending = Array(rest)
        return output
    }

    package consuming func finish() throws(AgeError) -> [UInt8] {
        var output: [UInt8] = []
        guard cipher?.open(pending[...], number: number, isLast: true, into: &output) == true,
            !output.isEmpty || number == 0
        else { throw damage }
        return output
    }

    private var damage: AgeError {
        AgeError("it is damaged or cut short after \(number * UInt64(ChunkCipher.chunkBytes)) bytes")
    }
}
