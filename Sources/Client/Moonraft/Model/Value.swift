#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// What is stored under a key: any bytes, often text or JSON.
public struct Value: Sendable, Hashable, ExpressibleByStringInterpolation, CustomStringConvertible {
    /// By default, a server accepts requests of up to 1.5 MiB.
    public var bytes: Data

    /// The UTF-8 bytes of a text.
    public init(_ text: some StringProtocol) { bytes = Data(text.utf8) }
    /// A binary value.
    public init(bytes: Data) { self.bytes = bytes }
    /// The UTF-8 bytes of a literal.
    public init(stringLiteral text: String) { self.init(text) }

    /// The JSON text of `value`. The members of objects are sorted, so equal values have equal bytes.
    public static func json(_ value: some Encodable) throws -> Value {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Value(bytes: try encoder.encode(value))
    }

    /// Reads the value as JSON.
    public func decode<Decoded: Decodable>(_ type: Decoded.Type = Decoded.self) throws -> Decoded {
        try JSONDecoder().decode(type, from: bytes)
    }

    /// The same, with an error that names the key.
    func decode<Decoded: Decodable>(_ type: Decoded.Type, of key: Key) throws -> Decoded {
        do { return try decode(type) } catch {
            throw MoonraftError(.undecodable, "the value of \(key) is no \(type): \(error)")
        }
    }

    /// The value as text; nil if it is not UTF-8.
    public var string: String? { String(validating: bytes, as: UTF8.self) }

    /// The text, or the length of a value that is not UTF-8.
    public var description: String { string ?? "\(bytes.count) bytes" }
}
