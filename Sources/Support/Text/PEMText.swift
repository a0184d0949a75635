/// Certificates and keys in PEM, as people paste and join them.
package enum PEMText {
    private static let begin = Array("-----BEGIN ".utf8)
    private static let end = Array("-----END ".utf8)
    /// Shorter Base64 cannot hold a key, so it is probably an ordinary word.
    private static let minimumBase64Bytes = 32

    /// The file with each block at the start of a line, because OpenSSL skips all others in silence. The comments between
    /// the blocks may have any encoding.
    ///
    /// - Throws: the form of the file, if it has no block and is recognizably something else.
    package static func cleaned(_ bytes: [UInt8]) throws(SettingText.Problem) -> [UInt8] {
        var cleaned: [UInt8] = []
        var hasBlock = false
        for written in bytes.split(separator: 0x0A) {
            var line = TextFile.withoutMark(written).drop(while: isSpace)
            // `cat` has joined two files, and the first had no final line break.
            if line.starts(with: end), let next = line.firstRange(of: begin) {
                cleaned += line[..<next.lowerBound].prefix { $0 < 0x80 } + [0x0A]
                line = line[next.lowerBound...]
            }
            while line.last.map(isSpace) == true { line.removeLast() }
            if line.isEmpty { continue }
            hasBlock = hasBlock || line.starts(with: begin)
            cleaned += line + [0x0A]
        }
        if hasBlock { return cleaned }
        guard (try? TextFile.text(bytes)) != nil else {
            throw .init(message: "it is not UTF-8 text; convert DER, PKCS #12 or UTF-16 to plain PEM")
        }
        guard let decoded = Base64.decode(cleaned.filter { $0 != 0x0A }), decoded.count >= minimumBase64Bytes else {
            return bytes
        }
        throw .init(
            message: decoded.firstRange(of: begin) == nil
                ? "it is Base64 without the BEGIN and END lines of PEM"
                : "it is PEM encoded in Base64; decode it with base64 -d")
    }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0D }
}
