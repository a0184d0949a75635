import MoonraftText

/// The order in which `AuditRecordJSON` writes fields. A hash covers the bytes of a record, but many log stores sort its
/// fields, escape its strings differently and add fields. With this order, the verifier gets the original bytes back.
enum RecordLayout {
    typealias Fields = [(key: String, value: JSONValue)]

    private static let record = ranks(
        """
        id stage time rpc allowed code rebuilt applied outcome branch deleted revision term index message cluster member
        trace_id peer user certificate roles source name lease ttl at_revision details plugins us extra ops skipped
        ops_omitted writes_omitted truncated sink seq prev hash
        """)
    private static let checkpoint = ranks("stage time key signature seq prev hash")
    private static let operation = ranks(
        """
        kind path author deleted key range_end value_size value_hash value lease ttl limit revision prev_kv ignore_value
        ignore_lease keys_only count_only serializable
        """)
    private static let compare = ranks(
        "kind path author key range_end value_size value_hash value target result lease number")
    private static let decision = ranks("id version hook verdict text annotations calls us")
    private static let times = ranks("hooks raft total")

    /// Each name also stands for the fields that replace or follow a long or binary value.
    private static func ranks(_ names: String) -> [String: Int] {
        let all = names.split(whereSeparator: \.isWhitespace).flatMap { name in
            ["", "_b64", "_prefix", "_prefix_b64", "_size", "_hash"].map { String(name) + $0 }
        }
        return Dictionary(zip(all, 0...)) { first, _ in first }
    }

    /// The record as a member would have written it, and the names of the fields that no member writes.
    static func restore(_ fields: Fields) -> (line: [UInt8], addedFields: [String]) {
        let ranks = JSONValue.object(fields)["stage"]?.string == "checkpoint" ? checkpoint : record
        let own = sorted(fields.filter { ranks[$0.key] != nil }, by: ranks).map { field in
            (key: field.key, value: ordered(field.value, below: field.key))
        }
        return (line(own), fields.map(\.key).filter { ranks[$0] == nil })
    }

    /// - Parameter name: the field of the record that has this value; nil further down.
    private static func ordered(_ value: JSONValue, below name: String?) -> JSONValue {
        if let items = value.items { return .array(items.map { ordered($0, below: name) }) }
        guard case .object(let fields) = value else { return value }
        let ranks: [String: Int] =
            switch name {
            case "ops", "skipped": value["kind"]?.string == "compare" ? compare : operation
            case "plugins": decision
            case "us": times
            default: [:]
            }
        return .object(sorted(fields, by: ranks).map { ($0.key, ordered($0.value, below: nil)) })
    }

    private static func sorted(_ fields: Fields, by ranks: [String: Int]) -> Fields {
        fields.sorted { (ranks[$0.key] ?? .max, $0.key) < (ranks[$1.key] ?? .max, $1.key) }
    }

    /// The fields in their present order, with a member's escapes and without spaces.
    static func line(_ fields: Fields) -> [UInt8] {
        let out = TextBuffer()
        add(.object(fields), to: out)
        return out.copy
    }

    private static func add(_ value: JSONValue, to out: TextBuffer) {
        switch value {
        case .null: out.add("null")
        case .boolean(let flag): out.add(flag ? "true" : "false")
        case .integer(let number): out.add(decimal: number)
        case .number(let number): out.add("\(number)")
        case .string(let text): out.add(json: text)
        case .array(let items):
            out.add("[")
            for (index, item) in items.enumerated() {
                if index > 0 { out.add(",") }
                add(item, to: out)
            }
            out.add("]")
        case .object(let fields):
            out.add("{")
            for (index, field) in fields.enumerated() {
                if index > 0 { out.add(",") }
                out.add(json: field.key)
                out.add(":")
                add(field.value, to: out)
            }
            out.add("}")
        }
    }
}
