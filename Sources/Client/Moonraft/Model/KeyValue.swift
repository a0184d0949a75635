import MoonraftWire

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
