#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The name of a value: any bytes, usually text. Keys are ordered by their bytes.
public struct Key: Sendable, Hashable, Comparable, ExpressibleByStringInterpolation, CustomStringConvertible {
    /// A server rejects a key without bytes.
    public var bytes: Data

    /// The UTF-8 bytes of a text.
    public init(_ text: some StringProtocol) { bytes = Data(text.utf8) }
    /// A binary key.
    public init(bytes: Data) { self.bytes = bytes }
    /// The UTF-8 bytes of a literal.
    public init(stringLiteral text: String) { self.init(text) }

    /// The key as text. Bytes that are not UTF-8 are replaced, so use `+` to derive one binary key from another.
    public var description: String { String(decoding: bytes, as: UTF8.self) }

    /// The rest of the key after `prefix`; nil if it does not begin with it.
    public func removingPrefix(_ prefix: Key) -> Key? {
        bytes.starts(with: prefix.bytes) ? Key(bytes: Data(bytes.dropFirst(prefix.bytes.count))) : nil
    }

    /// Joins the bytes of two keys.
    public static func + (left: Key, right: Key) -> Key { Key(bytes: left.bytes + right.bytes) }
    /// The order in which servers list keys.
    public static func < (left: Key, right: Key) -> Bool { left.bytes.lexicographicallyPrecedes(right.bytes) }

    /// The smallest key after this one.
    var successor: Key { Key(bytes: bytes + [0]) }

    /// Whether the key is `directory/NAME`, and NAME has no slash.
    func isChild(of directory: Key) -> Bool {
        removingPrefix(directory + "/").map { !$0.bytes.contains(UInt8(ascii: "/")) } ?? false
    }
}
