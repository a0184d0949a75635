/// A password, token or key that someone has saved in a file.
package enum SavedSecret {
    /// The content without what editors and `echo` add: a byte order mark, and line breaks at the end.
    package static func bytes(in file: [UInt8]) -> [UInt8] {
        var bytes = TextFile.withoutMark(file[...])
        while bytes.last == 0x0A || bytes.last == 0x0D { bytes.removeLast() }
        return Array(bytes)
    }

    /// Why this may not be the secret that was meant; nil if nothing suggests that. It never quotes the secret.
    package static func doubt(about secret: [UInt8]) -> String? {
        guard let text = try? TextFile.text(secret) else {
            return "is not UTF-8 text, so its bytes are used as they are"
        }
        // Text of several lines, such as a key in PEM, is parsed and not compared.
        let trimmed = SettingText.trimmed(text)
        guard trimmed != text, !trimmed.contains(where: \.isNewline) else { return nil }
        return "begins or ends with white space, which counts as part of it"
    }
}
