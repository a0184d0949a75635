import MoonraftWire

/// A put or a delete of one key.
public struct WatchEvent: Sendable, Hashable {
    /// The key that has changed.
    public let key: Key
    /// The events of one transaction have the same revision.
    public let revision: Revision
    /// The key after the change; nil if it was deleted.
    public let current: KeyValue?
    /// The key before the change, if the watch asked for it. Nil also if the key is new, or that version is compacted.
    public let previous: KeyValue?

    /// Whether the key was deleted, by a request or by the end of its lease.
    public var isDelete: Bool { current == nil }

    init(_ message: Mvccpb_Event) {
        key = Key(bytes: message.kv.key)
        revision = Revision(message.kv.modRevision)
        current = message.type == .put ? KeyValue(message.kv) : nil
        previous = message.hasPrevKv ? KeyValue(message.prevKv) : nil
    }
}

/// The events of one revision.
public struct WatchBatch: Sendable, Hashable {
    /// A program that has stored this revision can continue after it, also after its own restart.
    public let revision: Revision
    /// Never empty.
    public let events: [WatchEvent]
}
