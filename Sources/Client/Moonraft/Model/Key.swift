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

/// A set of keys that are neighbours in the order of their bytes.
public struct KeyRange: Sendable, Hashable, CustomStringConvertible {
    /// The first key.
    public let start: Key
    /// The first key after the range; nil if the range has no end.
    public let end: Key?
    /// Such a range has all keys, which is a mistake in a delete more often than not.
    private(set) var isEmptyPrefix = false

    private init(_ start: Key, _ end: Key?) {
        self.start = start
        self.end = end
    }

    /// All keys.
    public static let all = KeyRange("", nil)

    /// Only this key.
    public static func key(_ key: Key) -> KeyRange { KeyRange(key, key.successor) }

    /// The keys that begin with these bytes. `user/1` is also a prefix of `user/10`; see ``directory(_:)``.
    public static func prefix(_ prefix: Key) -> KeyRange {
        var end = Array(prefix.bytes)
        while end.last == .max { end.removeLast() }
        if let last = end.popLast() { end.append(last + 1) }
        var range = KeyRange(prefix, end.isEmpty ? nil : Key(bytes: Data(end)))
        range.isEmptyPrefix = prefix.bytes.isEmpty
        return range
    }

    /// The keys that begin with `name` and a slash. The slash is added unless `name` ends with one.
    public static func directory(_ name: Key) -> KeyRange {
        prefix(name.bytes.last == UInt8(ascii: "/") ? name : name + "/")
    }

    /// The keys from `start` on, up to but not including `end`. The range is empty if `end` is not after `start`.
    public static func from(_ start: Key, upTo end: Key? = nil) -> KeyRange { KeyRange(start, end) }

    /// Whether the key is in the range.
    public func contains(_ key: Key) -> Bool { key >= start && end.map { key < $0 } ?? true }

    /// The key, or `[start, end)`.
    public var description: String { end == start.successor ? "\(start)" : "[\(start), \(end ?? "…"))" }

    // MARK: etcd's encoding

    private static let zero = Data([0])

    /// An empty end stands for one key, and a zero byte for no end. The empty key does not exist.
    package var encoded: (key: Data, end: Data) {
        let first = start.bytes.isEmpty ? Self.zero : start.bytes
        guard let end else { return (first, Self.zero) }
        if end == start.successor { return (start.bytes, Data()) }
        // An empty range must not be mistaken for either.
        return Key(bytes: first) < end ? (first, end.bytes) : (Data([1]), Data([1]))
    }

    package init(encodedKey key: Data, end: Data) {
        let start = Key(bytes: key)
        if end == Self.zero {
            self.init(key == Self.zero ? "" : start, nil)
        } else {
            self.init(start, end.isEmpty ? start.successor : Key(bytes: end))
        }
    }
}
