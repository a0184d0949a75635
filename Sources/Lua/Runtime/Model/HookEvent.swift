import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC

/// An event as `on_event` gets it (docs/plugins/other-systems.md#events).
package struct HookEvent: Sendable {
    /// A key before or after a change.
    package enum Side: Sendable {
        case stored(PluginKeyValue)
        /// The key has existed, but a compaction has removed that version.
        case compacted

        package var pair: PluginKeyValue? { if case .stored(let pair) = self { pair } else { nil } }
    }

    /// `put`, `delete`, `compact`, `lease_grant` …
    package var type: String
    /// `REVISION.SUB`, or `TERM.INDEX` for events without a revision.
    package var id: String
    package var revision: Int64
    package var sub: Int64
    /// Seconds since 1970.
    package var time: Double
    /// `CLUSTER/MEMBER` in hex.
    package var source: String
    /// Put and delete: the key; put: the value and its metadata.
    package var keyValue: PluginKeyValue?
    package var reason: String?
    /// The plugin that has added this write.
    package var author: String?
    /// Nil if the caller was anonymous, or if no request has made the change.
    package var user: String?
    package var requestID: String?
    /// Nil if the key did not exist, or if the plugin has not asked.
    package var old: Side?
    /// Other events.
    package var fields: [(String, LuaValue)] = []

    package init(type: String, id: String, revision: Int64, sub: Int64, time: Double, source: String) {
        self.type = type
        self.id = id
        self.revision = revision
        self.sub = sub
        self.time = time
        self.source = source
    }

    /// The change at a position of a revision.
    package init(_ changes: EventBatch, _ sub: Int, time: Double, source: String) {
        let event = changes.events[sub]
        self.init(
            type: event.isDelete ? "delete" : "put", id: "\(changes.revision).\(sub)", revision: changes.revision,
            sub: Int64(sub), time: time, source: source)
        let origin = changes.author(of: sub)
        author = origin.plugin
        reason = origin.reason.pluginName
        user = origin.user?.isEmpty == false ? origin.user : nil
        requestID = origin.requestID
        keyValue = changes.with(event.record, Self.pair)
    }

    /// Reads the key of a change as it was before its revision.
    package mutating func readOld(of event: EventRecord, from store: MVCCStore, reader: RecordReader) throws(MVCCError)
    {
        if let record = try store.previousRecord(of: event, at: revision, reader: reader) {
            old = .stored(record.withUnsafeBytes(Self.pair))
        } else if event.previous != nil || (revision <= store.compactRevision && !event.created) {
            old = .compacted
        }
    }

    private static func pair(_ record: UnsafeRawBufferPointer) -> PluginKeyValue {
        guard let view = try? KeyValueView(record) else { preconditionFailure("a checked record cannot be decoded") }
        return PluginKeyValue(
            key: view.key.array, value: view.value.array, createRevision: view.createRevision,
            modRevision: view.modRevision, version: view.version, lease: view.lease)
    }

    /// The bytes of its key and its values.
    package var byteCount: Int {
        (keyValue?.key.count ?? 0) + (keyValue?.value.count ?? 0) + (old?.pair?.value.count ?? 0)
    }

    /// Of a put or a delete.
    var cause: ChangeCause {
        if author != nil { return .plugin }
        return EventReason.allCases.first { $0.pluginName == reason }?.cause ?? ChangeCause(rawValue: reason ?? "")
            ?? .unknown
    }

    /// - Parameter hidesValue: whether the value must not be written to a file.
    func luaValue(hidesValue: Bool) -> LuaValue {
        var pairs: [(String, LuaValue)] = [
            ("type", .text(type)), ("id", .text(id)), ("revision", .integer(revision)), ("sub", .integer(sub)),
            ("time", .number(time)), ("source", .text(source)),
        ]
        if let kv = keyValue {
            pairs.append(("key", .string(kv.key)))
            pairs.append(("cause", .text(cause.rawValue)))
            pairs.append(("mod_revision", .integer(kv.modRevision)))
            if type == "put" {
                if !hidesValue { pairs.append(("value", .string(kv.value))) }
                pairs.append(("create_revision", .integer(kv.createRevision)))
                pairs.append(("version", .integer(kv.version)))
                pairs.append(("lease", .integer(kv.lease)))
            }
        }
        if let reason { pairs.append(("reason", .text(reason))) }
        if let author { pairs.append(("author", .text(author))) }
        if let user { pairs.append(("user", .text(user))) }
        if let requestID { pairs.append(("request_id", .text(requestID))) }
        if let old { pairs.append(("old", old.luaValue(hidesValue: hidesValue))) }
        if !fields.isEmpty { pairs.append(("fields", .table(fields))) }
        return .table(pairs)
    }
}

extension HookEvent.Side {
    func luaValue(hidesValue: Bool) -> LuaValue {
        guard let pair else { return .table([("compacted", .boolean(true))]) }
        let place: [(String, LuaValue)] = [("lease", .integer(pair.lease)), ("revision", .integer(pair.modRevision))]
        return .table(place + (hidesValue ? [] : [("value", .string(pair.value))]))
    }
}

extension EventReason {
    package var cause: ChangeCause {
        switch self {
        case .client, .transaction: .client
        case .leaseExpired, .leaseRevoked: .lease
        case .plugin: .plugin
        case .unknown: .unknown
        }
    }

    /// The name that scripts see.
    package var pluginName: String {
        switch self {
        case .client: "client"
        case .transaction: "txn"
        case .leaseExpired: "lease_expired"
        case .leaseRevoked: "lease_revoked"
        case .plugin: "plugin"
        case .unknown: "unknown"
        }
    }
}
