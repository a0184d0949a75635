/// The bytes in a form that a terminal shows instead of obeying. Line breaks and tabs stay.
///
/// Characters that JSON allows in a string get an escape of JSON, so JSON stays valid.
package func escapedForTerminal(_ bytes: some Collection<UInt8>) -> [UInt8] {
    var escaped: [UInt8] = []
    var rest = Array(bytes)[...]
    var input = rest.makeIterator()
    var parser = UTF8.ForwardParser()
    func takeAsHex(_ count: Int) {
        for byte in rest.prefix(count) { escaped += "\\x\(Hex.encode([byte]))".utf8 }
        rest.removeFirst(count)
    }
    while true {
        switch parser.parseScalar(from: &input) {
        case .emptyInput: return escaped
        case .error(let length): takeAsHex(length)
        case .valid(let units):
            let value = UTF8.decode(units).value
            let isLayout = value == 0x09 || value == 0x0A || rest.starts(with: [0x0D, 0x0A])
            switch value {
            case 0..<0x20 where !isLayout: takeAsHex(1)
            // Further controls, and the characters that change the direction of the text after them.
            case 0x7F...0x9F, 0x202A...0x202E, 0x2066...0x2069:
                escaped += "\\u\(Hex.encode([UInt8(value >> 8), UInt8(value & 0xFF)]))".utf8
                rest.removeFirst(units.count)
            default:
                escaped += units
                rest.removeFirst(units.count)
            }
        }
    }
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
