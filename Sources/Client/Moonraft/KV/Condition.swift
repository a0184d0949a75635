import MoonraftWire

/// A test of a key, on which a ``Transaction`` depends.
public struct Condition: Sendable {
    /// How the stored side compares with the given one. Values are compared by their bytes.
    public enum Comparison: Sendable {
        case equal, notEqual, less, greater
    }

    let message: Etcdserverpb_Compare

    private init(
        _ range: KeyRange, _ target: Etcdserverpb_Compare.CompareTarget, _ comparison: Comparison,
        _ operand: Etcdserverpb_Compare.OneOf_TargetUnion
    ) {
        message = .with {
            ($0.key, $0.rangeEnd) = range.encoded
            $0.target = target
            $0.targetUnion = operand
            $0.result =
                switch comparison {
                case .equal: .equal
                case .notEqual: .notEqual
                case .less: .less
                case .greater: .greater
                }
        }
    }

    /// The key exists.
    public static func exists(_ key: Key) -> Condition { version(of: key, .greater, 0) }

    /// The key does not exist.
    public static func absent(_ key: Key) -> Condition { version(of: key, .equal, 0) }

    /// The range has no key.
    public static func empty(_ range: KeyRange) -> Condition { Condition(range, .version, .equal, .version(0)) }

    /// Nobody has put or deleted the key since `old` was read.
    public static func unchanged(_ old: KeyValue) -> Condition { modRevision(of: old.key, .equal, old.modRevision) }

    /// The key exists **and** its value compares like this. So `notEqual` fails for a missing key too.
    public static func existingValue(of key: Key, _ comparison: Comparison, _ value: Value) -> Condition {
        Condition(.key(key), .value, comparison, .value(value.bytes))
    }

    /// A missing key has the version 0.
    public static func version(of key: Key, _ comparison: Comparison, _ version: Int64) -> Condition {
        Condition(.key(key), .version, comparison, .version(version))
    }

    /// A missing key has the revision 0.
    public static func createRevision(of key: Key, _ comparison: Comparison, _ revision: Revision) -> Condition {
        Condition(.key(key), .create, comparison, .createRevision(revision.rawValue))
    }

    /// A missing key has the revision 0.
    public static func modRevision(of key: Key, _ comparison: Comparison, _ revision: Revision) -> Condition {
        Condition(.key(key), .mod, comparison, .modRevision(revision.rawValue))
    }

    /// The key has this lease. With nil, it has none or does not exist.
    public static func lease(of key: Key, is lease: LeaseID?) -> Condition {
        Condition(.key(key), .lease, .equal, .lease(lease?.rawValue ?? 0))
    }
}
