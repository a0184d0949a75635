import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC

/// An event as `on_event` gets it (docs/plugins/reference/sinks.md#events).
package struct HookEvent: Sendable {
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
    /// The plugin that has added this write, if that is known.
    package var author: String?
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
    package init(_ changes: EventBatch, _ sub: Int, time: Double, source: String) throws {
        let event = changes.events[sub]
        self.init(
            type: event.isDelete ? "delete" : "put", id: "\(changes.revision).\(sub)", revision: changes.revision,
            sub: Int64(sub), time: time, source: source)
        author = changes.author(of: sub)
        reason = (author == nil ? changes.reason : .plugin).pluginName
        keyValue = try changes.with(event.record) { record in
            let view = try KeyValueView(record)
            return PluginKeyValue(
                key: view.key.array, value: view.value.array, createRevision: view.createRevision,
                modRevision: view.modRevision, version: view.version, lease: view.lease)
        }
    }

    /// Of a put or a delete.
    var cause: ChangeCause {
        if author != nil { return .plugin }
        switch reason {
        case "client", "txn": return .client
        case "lease_expired", "lease_revoked": return .lease
        default: return ChangeCause(rawValue: reason ?? "") ?? .unknown
        }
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
        if !fields.isEmpty { pairs.append(("fields", .table(fields))) }
        return .table(pairs)
    }
}

extension EventReason {
    /// The name that scripts see. For events from history, the reason is unknown.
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
