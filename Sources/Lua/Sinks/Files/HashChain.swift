import CMoonraftSupport
import Glibc
import MoonraftCryptography
import MoonraftText

/// The hash chain of a sink. Each line contains its number, the hash of the previous line and its own hash, so `audit
/// verify` finds changed and missing lines, in whatever order it gets them.
///
/// A line `{…}` becomes `{…,"seq":N,"prev":"HEX","hash":"HEX"}`. `hash` is the SHA-256, or with a key the HMAC-SHA256,
/// of the line up to `,"hash"`, which includes `prev`. The first line has number 1 and a `prev` of 64 zeros.
///
/// Without a key, anyone who can write the file can also recompute the chain. Lines removed at the end are only noticed
/// if the last number and hash are stored elsewhere.
package struct HashChain: Sendable {
    package private(set) var sequence: UInt64 = 0
    /// The hash of the previous line, as 64 hexadecimal digits.
    package private(set) var last = start
    package static let start = [UInt8](repeating: UInt8(ascii: "0"), count: 64)
    private let key: HMACKey?

    package init(key: [UInt8]?) { self.key = key.map { HMACKey(.sha256, $0) } }

    /// Adds the hash of these bytes, as hexadecimal text.
    private func addHash(of bytes: UnsafeRawBufferPointer, to out: TextBuffer) {
        (key?.code(bytes) ?? HashFunction.sha256.hash(bytes)).withUnsafeBytes { out.add(hex: $0) }
    }

    /// Adds one line with its chain fields to `out`. Returns false and adds nothing if the line is not a JSON object.
    package mutating func append(_ line: UnsafeRawBufferPointer, to out: TextBuffer) -> Bool {
        guard line.count >= 2, line.first == UInt8(ascii: "{"), line.last == UInt8(ascii: "}") else { return false }
        let start = out.count
        out.add(UnsafeRawBufferPointer(rebasing: line.dropLast()))
        out.add(line.count > 2 ? ",\"seq\":" : "\"seq\":")
        out.add(decimal: sequence + 1)
        out.add(",\"prev\":\"")
        out.add(last)
        out.add("\"")
        let end = out.count
        out.add(",\"hash\":\"")
        let hash = out.count
        addHash(of: UnsafeRawBufferPointer(rebasing: out.bytes(from: start).prefix(end - start)), to: out)
        last.withUnsafeMutableBytes { $0.copyMemory(from: out.bytes(from: hash)) }
        out.add("\"}")
        sequence += 1
        return true
    }

    /// The chain fields of a written line.
    struct Link {
        let sequence: UInt64
        let previous: [UInt8]
        let hash: [UInt8]
        /// The bytes the hash covers.
        let covered: ArraySlice<UInt8>

        var head: Head { Head(sequence: sequence, hash: hash) }
    }

    static func link(_ line: ArraySlice<UInt8>) -> Link? {
        // From the end: `,"hash":"` 64 digits `"}`, before it `"prev":"` 64 digits `"`, before it `"seq":N,`.
        let hashMark = Array(",\"hash\":\"".utf8)
        let previousMark = Array(",\"prev\":\"".utf8)
        let sequenceMark = Array("\"seq\":".utf8)
        let tail = hashMark.count + 64 + 2
        guard line.count > tail, line.suffix(2).elementsEqual("\"}".utf8) else { return nil }
        let covered = line.dropLast(tail)
        guard line.suffix(tail).prefix(hashMark.count).elementsEqual(hashMark) else { return nil }
        let hash = line.suffix(66).prefix(64)
        let previousTail = previousMark.count + 65
        guard covered.count > previousTail, covered.last == UInt8(ascii: "\""),
            covered.suffix(previousTail).prefix(previousMark.count).elementsEqual(previousMark)
        else { return nil }
        let previous = covered.suffix(65).prefix(64)
        let before = covered.dropLast(previousTail)
        let digits = before.reversed().prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
        guard before.dropLast(digits.count).suffix(sequenceMark.count).elementsEqual(sequenceMark),
            // No real chain gets near the largest number, and continuing from there would overflow.
            let sequence = UInt64(String(decoding: digits.reversed(), as: UTF8.self)), sequence < 1 << 63
        else { return nil }
        return Link(sequence: sequence, previous: Array(previous), hash: Array(hash), covered: covered)
    }

    /// Whether a line has the hash that belongs to its bytes.
    func isIntact(_ link: Link) -> Bool {
        let hash = TextBuffer(capacity: 64)
        link.covered.withUnsafeBytes { addHash(of: $0, to: hash) }
        return hash.bytes().elementsEqual(link.hash)
    }

    /// The number and the hash of the last line.
    struct Head {
        var sequence: UInt64 = 0
        var hash = HashChain.start
    }

    var head: Head { Head(sequence: sequence, hash: last) }

    /// Continues after an earlier line, whose hash it does not check.
    mutating func resume(after head: Head) {
        sequence = head.sequence
        last = head.hash
    }
}

/// Stores the end of a chain, so that it continues when its lines are elsewhere. Confined to the sink's thread.
///
/// The file has the number as 20 digits, a space, the hash and a newline. It is overwritten in place, within one sector.
final class ChainHeadFile {
    static let digits = 20

    /// What the file had when it was opened.
    let head: HashChain.Head
    private let path: String
    private let descriptor: Int32

    init(_ file: AtomicFile) throws(SinkError) {
        path = file.path
        if let text = try file.read(maximum: 128) {
            let parts = text.utf8.dropLast().split(separator: UInt8(ascii: " ")).map(Array.init)
            guard parts.count == 2, parts[0].count == Self.digits, parts[1].count == HashChain.start.count,
                parts[1].allSatisfy({ Hex.value($0) != nil }),
                let sequence = UInt64(String(decoding: parts[0], as: UTF8.self)), sequence < 1 << 62
            else { throw SinkError("\(file.path): not the end of a chain; remove the file to start a new chain") }
            head = HashChain.Head(sequence: sequence, hash: parts[1])
        } else {
            head = HashChain.Head()
            try file.replace(String(decoding: Self.text(head), as: UTF8.self))
        }
        descriptor = moonraft_open(path, O_WRONLY | O_NOFOLLOW, 0)
        guard descriptor >= 0 else { throw SinkError(errnoAt: path) }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    func save(_ head: HashChain.Head, isSynced: Bool) throws(SinkError) {
        let text = Self.text(head)
        guard pwrite(descriptor, text, text.count, 0) == text.count, !isSynced || fdatasync(descriptor) == 0 else {
            throw SinkError(errnoAt: path)
        }
    }

    private static func text(_ head: HashChain.Head) -> [UInt8] {
        let out = TextBuffer(capacity: 128)
        out.add(padded: Int64(clamping: head.sequence), digits)
        out.add(" ")
        out.add(head.hash)
        out.add("\n")
        return out.copy
    }
}

/// Writes the checkpoints of a hash chain: lines with a signature. Each signs the number and hash of the line before it,
/// and so every line up to there.
///
/// A checkpoint is a JSON object with `stage` "checkpoint", `time`, `key` and `signature`, and the chain fields of every
/// line. The signature is that of ``message(sequence:hash:time:)``.
package struct CheckpointSigner {
    private let key: PrivateKey
    private let method: SignatureMethod
    private let name: String

    /// Nil if the text is not a private key.
    package init?(pem: [UInt8]) {
        guard let key = PrivateKey(pem: pem) else { return nil }
        self.key = key
        method = CheckpointKey.method(key.publicKey.kind)
        name = CheckpointKey.name(key.publicKey)
    }

    /// The next line of the chain, without its chain fields.
    func line(after chain: HashChain, now: Double) -> [UInt8] {
        let time = Timestamp.rfc3339(now) ?? ""
        let message = Self.message(sequence: chain.sequence, hash: chain.last, time: time)
        let signature = message.withUnsafeBytes { key.signature(of: $0, method) } ?? []
        return Self.mark
            + Array(
                ",\"time\":\"\(time)\",\"key\":\"\(name)\",\"signature\":\"\(Base64.encode(signature))\"}".utf8)
    }

    /// What is signed: four lines of text.
    ///
    /// - Parameters:
    ///   - sequence: the number of the line before the checkpoint.
    ///   - hash: the hash of that line, as hexadecimal text.
    static func message(sequence: UInt64, hash: [UInt8], time: String) -> [UInt8] {
        Array("moonraft audit checkpoint\n\(sequence)\n".utf8) + hash + Array("\n\(time)\n".utf8)
    }

    private static let mark = Array("{\"stage\":\"checkpoint\"".utf8)

    package static func isCheckpoint(_ line: some Collection<UInt8>) -> Bool { line.starts(with: mark) }
}

/// A public key that verifies checkpoints.
package struct CheckpointKey: Sendable {
    private let key: PublicKey
    /// The first 16 digits of the SHA-256 of the key in PEM form. Checkpoints name their key with it.
    package let name: String

    /// Nil if the text is neither a public key nor a certificate.
    package init?(pem: [UInt8]) {
        guard let key = PublicKey(pem: pem) else { return nil }
        self.key = key
        name = Self.name(key)
    }

    package static func name(_ key: PublicKey) -> String {
        String(Hex.encode(HashFunction.sha256.hash(Array(key.pem.utf8)).bytes).prefix(16))
    }

    static func method(_ kind: KeyKind) -> SignatureMethod {
        switch kind {
        case .rsa: .rsa(.sha256)
        case .p256, .p384, .p521: .ecdsa(.sha256)
        case .ed25519: .ed25519
        }
    }

    package func isValid(_ signature: [UInt8], of message: [UInt8]) -> Bool {
        message.withUnsafeBytes { key.isValid(signature, of: $0, Self.method(key.kind)) }
    }
}
