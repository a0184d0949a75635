import MoonraftWire

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// One version of a key.
public struct KeyValue: Sendable, Hashable {
    /// The name.
    public let key: Key
    /// Empty if only keys were listed.
    public let value: Value
    /// The revision at which the key was created. A key that is deleted and put again gets a new one.
    public let createRevision: Revision
    /// The revision of the last put.
    public let modRevision: Revision
    /// The number of puts since the key was created.
    public let version: Int64
    /// The lease at whose end the key is deleted.
    public let lease: LeaseID?

    /// Creates a pair, for example in a fake ``KeyValueStore``.
    public init(
        key: Key, value: Value, createRevision: Revision = Revision(1), modRevision: Revision = Revision(1),
        version: Int64 = 1,
        lease: LeaseID? = nil
    ) {
        self.key = key
        self.value = value
        self.createRevision = createRevision
        self.modRevision = modRevision
        self.version = version
        self.lease = lease
    }

    package var message: Mvccpb_KeyValue {
        .with {
            $0.key = key.bytes
            $0.value = value.bytes
            $0.version = version
            $0.lease = lease?.rawValue ?? 0
            $0.createRevision = createRevision.rawValue
            $0.modRevision = modRevision.rawValue
        }
    }

    init(_ message: Mvccpb_KeyValue) {
        key = Key(bytes: message.key)
        value = Value(bytes: message.value)
        createRevision = Revision(message.createRevision)
        modRevision = Revision(message.modRevision)
        version = message.version
        lease = message.lease == 0 ? nil : LeaseID(rawValue: message.lease)
    }
}

/// How new the result of a read must be.
public enum Consistency: Sendable {
    /// It has every write that ended before the read began. The member needs a leader.
    case linearizable
    /// It has what the member knows, which may be old.
    case serializable
}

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
