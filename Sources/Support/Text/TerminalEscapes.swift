/// How a character is shown: as it is, as `\xNN` for each of its bytes, or as JSON's `\uNNNN`.
package enum Escape { case plain, bytes, json }

/// The bytes with `\xNN` for those that are not UTF-8.
///
/// - Parameter escape: decides about each character. It also gets the bytes from that character on.
package func escapedText(_ bytes: ArraySlice<UInt8>, _ escape: (Unicode.Scalar, ArraySlice<UInt8>) -> Escape) -> String
{
    var escaped: [UInt8] = []
    var rest = bytes
    var input = rest.makeIterator()
    var parser = UTF8.ForwardParser()
    func takeAsHex(_ count: Int) {
        for byte in rest.prefix(count) { escaped += "\\x\(Hex.encode([byte]))".utf8 }
        rest.removeFirst(count)
    }
    while true {
        switch parser.parseScalar(from: &input) {
        case .emptyInput: return String(decoding: escaped, as: UTF8.self)
        case .error(let length): takeAsHex(length)
        case .valid(let units):
            let scalar = UTF8.decode(units)
            switch escape(scalar, rest) {
            case .bytes: takeAsHex(units.count)
            case .json:
                escaped += "\\u\(Hex.encode([UInt8(scalar.value >> 8), UInt8(scalar.value & 0xFF)]))".utf8
                rest.removeFirst(units.count)
            case .plain:
                escaped += units
                rest.removeFirst(units.count)
            }
        }
    }
}

/// The bytes in a form that a terminal shows instead of obeying. Line breaks and tabs stay.
///
/// Characters that JSON allows in a string get an escape of JSON, so JSON stays valid.
package func escapedForTerminal(_ bytes: some Collection<UInt8>) -> [UInt8] {
    let text = escapedText(ArraySlice(bytes)) { scalar, rest in
        switch scalar.value {
        case 0..<0x20: scalar == "\t" || scalar == "\n" || rest.starts(with: [0x0D, 0x0A]) ? .plain : .bytes
        // Further controls, and the characters that change the direction of the text after them.
        case 0x7F...0x9F, 0x202A...0x202E, 0x2066...0x2069: .json
        default: .plain
        }
    }
    return Array(text.utf8)
}

/// Arguments of the commands that Moonraft suggests to an operator.
package enum ShellWord {
    /// The word as a POSIX shell reads it back: in single quotes, unless no character of it has a meaning there.
    package static func quoted(_ word: String) -> String {
        let isPlain =
            !word.isEmpty && word.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.:/@".contains($0)) }
        return isPlain ? word : "'" + word.replacing("'", with: #"'\''"#) + "'"
    }
}
