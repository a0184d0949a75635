import Text

/// Which records of audit files are wanted. All conditions must hold.
package struct AuditQuery: Sendable {
    /// The id of a request, with or without its member.
    package var id: String?
    /// "" is a caller without a name.
    package var user: String?
    /// Requests with an operation on a key below it.
    package var prefix: String?
    /// Times as in the records.
    package var since: String?
    package var until: String?
    package var rpc: String?
    /// Requests that this plugin refused, or would have refused in another mode.
    package var plugin: String?
    package var isRefused = false

    package init() {}
}

/// Finds the lines that fit a query. It first looks for a text that all of them contain.
struct AuditMatcher {
    private let query: AuditQuery
    private let id: [UInt8]
    private let user: [UInt8]
    private let rpc: [UInt8]
    private let plugin: [UInt8]
    private let prefix: [UInt8]
    private let since: [UInt8]
    private let until: [UInt8]
    /// Every wanted line has at least one of these texts. Empty if there is no such text.
    let marks: [[UInt8]]

    init(_ query: AuditQuery) {
        self.query = query
        id = Self.escaped(query.id ?? "")
        user = Self.escaped(query.user ?? "")
        rpc = Array((query.rpc ?? "").utf8)
        plugin = Self.escaped(query.plugin ?? "")
        prefix = Array((query.prefix ?? "").utf8)
        since = Array((query.since ?? "").utf8)
        until = Array((query.until ?? "").utf8)
        func field(_ name: String, _ value: [UInt8]) -> [UInt8] { Array("\"\(name)\":\"".utf8) + value + [0x22] }
        if query.id != nil {
            marks = [id + Array("\",\"stage\"".utf8)]
        } else if !user.isEmpty {
            marks = [field("user", user)]
        } else if query.plugin != nil {
            marks = [Array("{".utf8) + field("id", plugin), Array("plugin ".utf8) + plugin + Array(": ".utf8)]
        } else if query.isRefused {
            marks = [Array("\"allowed\":false".utf8)]
        } else if !prefix.isEmpty {
            // A range can contain keys below the prefix without naming it.
            let others = ["\"range_end", "\"key_b64\"", "\"key_prefix"]
            marks = [Self.escaped(query.prefix ?? "")] + others.map { Array($0.utf8) }
        } else if query.rpc != nil {
            marks = [field("rpc", rpc)]
        } else {
            marks = []
        }
    }

    /// The text as it is between the quotes of a JSON string.
    private static func escaped(_ text: String) -> [UInt8] {
        let out = TextBuffer()
        out.add(json: text)
        return Array(out.copy.dropFirst().dropLast())
    }

    /// Whether the line is a record that the query asks for.
    func fits(_ line: UnsafeRawBufferPointer) -> Bool {
        var isRecord = false
        var isWanted = true
        var hasUser = query.user?.isEmpty ?? true
        var hasKey = query.prefix == nil
        var hasPlugin = query.plugin == nil
        RawJSON(bytes: line).forEachField { name, value in
            switch name.count {
            case 2 where name.isEqual("id"): isWanted = query.id == nil || isID(value)
            case 4 where name.isEqual("time"):
                isRecord = true
                isWanted = isInTime(value)
            case 4 where name.isEqual("user"):
                hasUser = query.user == nil || value.isString(user)
                isWanted = hasUser
            case 3 where name.isEqual("rpc"): isWanted = query.rpc == nil || value.isString(rpc)
            // With the skipped operations, both stages of a transaction fit. Its decision alone would look like a write.
            case 3 where name.isEqual("ops") && !hasKey, 7 where name.isEqual("skipped") && !hasKey:
                value.forEachItem { op in
                    hasKey = touchesPrefix(op)
                    return !hasKey
                }
            case 5 where name.isEqual("stage"): isWanted = !value.isString(Self.checkpoint)
            case 7 where name.isEqual("allowed"): isWanted = !query.isRefused || value.bytes.isEqual("false")
            case 7 where name.isEqual("message") && !hasPlugin: hasPlugin = isText(value)
            case 7 where name.isEqual("plugins") && !hasPlugin:
                value.forEachItem { decision in
                    hasPlugin = isDenial(decision)
                    return !hasPlugin
                }
            default: break
            }
            return isWanted
        }
        return isRecord && isWanted && hasUser && hasKey && hasPlugin
    }

    private func isID(_ value: RawJSON) -> Bool {
        guard let text = value.escaped, text.count >= id.count else { return false }
        guard text.suffix(id.count).elementsEqual(id) else { return false }
        return text.count == id.count || text[text.count - id.count - 1] == UInt8(ascii: "/")
    }

    /// Times in records have the same form, so their texts have the same order.
    private func isInTime(_ value: RawJSON) -> Bool {
        guard let time = value.escaped else { return false }
        if !since.isEmpty && time.lexicographicallyPrecedes(since) { return false }
        return until.isEmpty || time.lexicographicallyPrecedes(until)
    }

    private func touchesPrefix(_ op: RawJSON) -> Bool {
        var key: [UInt8]?
        var end: [UInt8] = []
        var isKeyCut = false
        op.forEachField { name, value in
            if name.isEqual("key") || name.isEqual("key_prefix") { key = value.text }
            if name.isEqual("key_b64") || name.isEqual("key_prefix_b64") { key = Self.decoded(value) }
            if name.isEqual("key_size") { isKeyCut = true }
            if name.isEqual("range_end") || name.isEqual("range_end_prefix") { end = value.text ?? [] }
            if name.isEqual("range_end_b64") || name.isEqual("range_end_prefix_b64") { end = Self.decoded(value) ?? [] }
            // The real end lies behind its prefix.
            if name.isEqual("range_end_size") { end.append(0xFF) }
            return !name.isEqual("value_size")
        }
        guard let key else { return false }
        return KeyMatch.touches(key, end, prefix) || (isKeyCut && prefix.starts(with: key))
    }

    private static let checkpoint = Array("checkpoint".utf8)
    private static let denials = ["deny", "error", "would_deny"].map { Array($0.utf8) }

    private static func decoded(_ value: RawJSON) -> [UInt8]? { value.escaped.flatMap { Base64.decode($0) } }

    private func isDenial(_ decision: RawJSON) -> Bool {
        var isPlugin = false
        var isDenial = false
        decision.forEachField { name, value in
            if name.isEqual("id") { isPlugin = value.isString(plugin) }
            if name.isEqual("verdict") { isDenial = Self.denials.contains { value.isString($0) } }
            return true
        }
        return isPlugin && isDenial
    }

    /// A condition that failed when the write was applied is only in the text of the answer.
    private func isText(_ message: RawJSON) -> Bool {
        message.escaped?.starts(with: Array("plugin ".utf8) + plugin + Array(": ".utf8)) ?? false
    }
}
