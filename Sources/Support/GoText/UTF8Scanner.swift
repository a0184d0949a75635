/// Splits bytes into UTF-8 characters. As in Go, invalid bytes are returned one at a time.
package struct UTF8Scanner {
    package enum Chunk: Equatable {
        case scalar(Unicode.Scalar)
        case invalid(UInt8)
    }

    private var rest: ArraySlice<UInt8>

    package init(_ bytes: some Collection<UInt8>) { rest = Array(bytes)[...] }

    package mutating func next() -> Chunk? {
        guard let first = rest.first else { return nil }
        let length =
            switch first {
            case 0x00...0x7F: 1
            case 0xC2...0xDF: 2
            case 0xE0...0xEF: 3
            case 0xF0...0xF4: 4
            default: 0
            }
        let bytes = rest.prefix(length)
        if length > 0, bytes.count == length,
            let text = String(validating: bytes, as: UTF8.self), let scalar = text.unicodeScalars.first
        {
            rest = rest.dropFirst(length)
            return .scalar(scalar)
        }
        rest = rest.dropFirst()
        return .invalid(first)
    }
}
