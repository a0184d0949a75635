/// A point in the history of a cluster. Each transaction that changes a key raises it by one.
public struct Revision: Sendable, Hashable, Comparable, Codable, RawRepresentable, CustomStringConvertible {
    /// The number. An empty cluster is at 1.
    public let rawValue: Int64

    /// Takes a number that was stored, for example to resume a watch.
    public init(rawValue: Int64) { self.rawValue = rawValue }
    /// The same as ``init(rawValue:)``.
    public init(_ number: Int64) { rawValue = number }

    /// The decimal number.
    public var description: String { "\(rawValue)" }

    /// Whether `left` is the earlier revision.
    public static func < (left: Revision, right: Revision) -> Bool { left.rawValue < right.rawValue }
}

/// The id of a lease. Its text is hexadecimal, as `moonctl` and `etcdctl` print and read it.
public struct LeaseID: Sendable, Hashable, RawRepresentable, LosslessStringConvertible {
    /// The number in etcd's API and in its JSON output.
    public let rawValue: Int64

    /// Takes the number in etcd's API.
    public init(rawValue: Int64) { self.rawValue = rawValue }

    /// Nil unless the text is a hexadecimal number.
    public init?(_ hexadecimal: String) {
        guard let number = Int64(hexadecimal, radix: 16) else { return nil }
        rawValue = number
    }

    /// The hexadecimal number.
    public var description: String { String(rawValue, radix: 16) }
}

/// The id of a member. Its text is hexadecimal, as `moonctl` and `etcdctl` print and read it.
public struct MemberID: Sendable, Hashable, RawRepresentable, LosslessStringConvertible {
    /// The number in etcd's API and in its JSON output.
    public let rawValue: UInt64

    /// Takes the number in etcd's API.
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// Nil unless the text is a hexadecimal number.
    public init?(_ hexadecimal: String) {
        guard let number = UInt64(hexadecimal, radix: 16) else { return nil }
        rawValue = number
    }

    /// The hexadecimal number.
    public var description: String { String(rawValue, radix: 16) }
}
