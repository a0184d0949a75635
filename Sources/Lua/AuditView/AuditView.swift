import MoonraftText

/// Formats audit records for people: one line for each request, or all details of one request.
package struct AuditView {
    /// The record of one request: that of its result, or that of the decision if there is no other.
    package struct Row {
        package let record: JSONValue
        /// The record as it is in its file.
        package let line: [UInt8]
        package let time: String
        package let id: String

        /// Which of the records of a request says the most.
        fileprivate var rank: Int { record["rebuilt"] != nil ? 1 : record["stage"]?.string == "completed" ? 2 : 0 }
    }

    /// The records by time, one for each request.
    package static func rows(_ lines: [[UInt8]]) -> [Row] {
        merged(
            lines.compactMap { line in
                guard let record = try? JSONValue.parse(line, .lenient), let id = record["id"]?.string,
                    let time = record["time"]?.string
                else { return nil }
                return Row(record: record, line: line, time: time, id: id)
            })
    }

    /// The same for rows from several sources.
    package static func merged(_ all: [Row]) -> [Row] {
        var rows: [Row] = []
        var places: [String: Int] = [:]
        for row in all {
            if let place = places[row.id] {
                if row.rank > 0, row.rank >= rows[place].rank { rows[place] = row }
            } else {
                places[row.id] = rows.count
                rows.append(row)
            }
        }
        return rows.enumerated().sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }.map(\.element)
    }

    /// A rebuilt record has only the second of its write. This puts it in its place among the other writes.
    package static func inOrderOfWrites(_ rows: [Row]) -> [Row] {
        func revision(_ row: Row) -> Int64 { row.record["revision"]?.integer ?? 0 }
        guard rows.contains(where: { $0.record["rebuilt"] != nil }) else { return rows }
        var writes = rows.filter { revision($0) > 0 }.sorted { revision($0) < revision($1) }[...]
        return rows.map { revision($0) > 0 ? writes.removeFirst() : $0 }
    }

    // MARK: - One line

    package static func line(_ row: Row) -> String {
        let record = row.record
        let known = record["rebuilt"] == nil ? row.time.prefix(23) : row.time.prefix(20) + "???"
        let time = String(known).replacing("T", with: " ") + "Z"
        let result = outcome(record)
        let outcome = result + String(repeating: " ", count: 7 - result.count)
        var parts: [String] = [time, outcome, who(record), call(record)]
        if let message = record["message"]?.string { parts.append(shown(message)) }
        parts += objections(record)
        return parts.joined(separator: "  ") + "  [id \(shown(row.id))]"
    }

    /// Rejections that were not enforced. The result does not show them, but `--plugin` matches them.
    private static func objections(_ record: JSONValue) -> [String] {
        (record["plugins"]?.items ?? []).filter { $0["verdict"]?.string == "would_deny" }.map { decision in
            let reason = decision["text"]?.string.map { ": " + shown($0) } ?? ""
            return "plugin \(shown(decision["id"]?.string ?? "")) would reject\(reason)"
        }
    }

    private static func outcome(_ record: JSONValue) -> String {
        if case .boolean(false)? = record["allowed"] { return "refused" }
        // The node stopped before it could write how the request ended, or no plugin wants that record.
        if record["stage"]?.string == "decided" { return "allowed" }
        if record["outcome"]?.string == "unknown" { return "unknown" }
        return record["code"]?.integer == 0 ? "done" : "failed"
    }

    private static func who(_ record: JSONValue) -> String {
        let user = record["user"]?.string.map(shown) ?? record["certificate"]?.string.map { "CN=" + shown($0) } ?? "-"
        guard let peer = record["peer"]?.string else { return user }
        return "\(user)@\(peer)"
    }

    private static let operationsInLine = 3

    /// Whether it is the notice of records that were lost in an unknown number.
    package static func isGap(_ record: JSONValue) -> Bool {
        record["rpc"]?.string == "summary" && record["details"]?["reason"] != nil
    }

    private static func isDryRun(_ record: JSONValue) -> Bool { record["rpc"]?.string == "dry_run" }

    /// The operations that ran. A dry run has none, so its skipped ones are shown.
    private static func operations(_ record: JSONValue) -> [JSONValue] {
        record[isDryRun(record) ? "skipped" : "ops"]?.items ?? []
    }

    private static func call(_ record: JSONValue) -> String {
        let ops = operations(record)
        let isAlone = ops.count == 1 && ops[0]["kind"]?.string == record["rpc"]?.string
        var text = ops.prefix(operationsInLine).map { operation($0, isAlone: isAlone) }.joined(separator: ", ")
        let more = max(0, ops.count - operationsInLine) + omitted(record)
        if more > 0 { text += " and \(more) more" }
        return ([subject(record), text] + effects(record).map { "(\($0))" }).filter { !$0.isEmpty }.joined(
            separator: " ")
    }

    private static func omitted(_ record: JSONValue) -> Int {
        Int(Int32(clamping: record["ops_omitted"]?.integer ?? 0))
    }

    /// What the request did, beyond its code.
    private static func effects(_ record: JSONValue) -> [String] {
        var effects: [String] = []
        if let branch = record["branch"]?.string { effects.append("\(shown(branch)) branch") }
        if let deleted = record["deleted"]?.integer { effects.append("\(deleted) deleted") }
        if record["applied"] != nil { effects.append("applied despite the error") }
        if record["rebuilt"] != nil { effects.append("rebuilt from history") }
        if isGap(record), let reason = record["details"]?["reason"]?.string { effects.append(shown(reason)) }
        if let count = record["details"]?["count"]?.integer { effects.append("count \(count)") }
        return effects
    }

    /// The call and its arguments other than keys.
    private static func subject(_ record: JSONValue) -> String {
        var text = record["rpc"]?.string ?? ""
        if let name = record["name"]?.string { text += " " + shown(name) }
        if let lease = record["lease"]?.string { text += " lease " + shown(lease) }
        return text
    }

    /// - Parameter isAlone: whether the call has already named the operation.
    private static func operation(_ op: JSONValue, isAlone: Bool = false) -> String {
        var parts: [String] = isAlone ? [] : [op["kind"]?.string ?? ""]
        func key(_ name: String, isWhole: Bool = true) -> String? {
            if let text = op[name]?.string { return shown(text) }
            if let text = op[name + "_b64"]?.string { return "base64:" + text }
            if isWhole, let start = key(name + "_prefix", isWhole: false) {
                return "\(start)… (\(op[name + "_size"]?.integer ?? 0) bytes)"
            }
            return op[name + "_hash"]?.string.map { "hash:" + $0 }
        }
        if let start = key("key") { parts.append(key("range_end").map { range(op, from: start, to: $0) } ?? start) }
        if let size = op["value_size"]?.integer { parts.append("(\(counted(size, "byte")))") }
        return parts.joined(separator: " ")
    }

    private static func range(_ op: JSONValue, from start: String, to end: String) -> String {
        if let key = bytes(op, "key"), let rangeEnd = bytes(op, "range_end") {
            if rangeEnd == [0] { return key == [0] ? "all keys" : "from \(start)" }
            if let last = key.lastIndex(where: { $0 < 0xFF }), rangeEnd == key[..<last] + [key[last] + 1] {
                return "prefix \(start)"
            }
        }
        return "[\(start), \(end))"
    }

    private static func bytes(_ op: JSONValue, _ name: String) -> [UInt8]? {
        op[name]?.string.map { Array($0.utf8) } ?? op[name + "_b64"]?.string.flatMap { Base64.decode($0.utf8) }
    }

    /// A string from a client. It is quoted if it has control characters, which could change what the terminal shows.
    private static func shown(_ text: String) -> String {
        let isPlain = text.unicodeScalars.allSatisfy { scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator, .surrogate, .unassigned: false
            default: true
            }
        }
        if isPlain { return text.isEmpty ? "\"\"" : text }
        return "\"" + text.unicodeScalars.map { $0.escaped(asASCII: true) }.joined() + "\""
    }

    // MARK: - Details of one request

    package static func details(_ row: Row) -> String {
        let record = row.record
        var lines: [(String, String)] = [("id", shown(row.id)), ("time", shown(row.time))]
        if let member = record["member"]?.string { lines.append(("member", member)) }
        lines.append(("user", who(record) + roles(record)))
        lines.append(("call", subject(record)))
        for op in operations(record) {
            var text = operation(op)
            if let path = op["path"]?.string { text = "\(path): \(text)" }
            if let value = op["value"]?.string { text += " = " + shown(value) }
            if let deleted = op["deleted"]?.integer { text += " (\(deleted) deleted)" }
            lines.append(("", text))
        }
        if !isDryRun(record), let skipped = record["skipped"]?.items?.count {
            lines.append(("", "\(skipped) more did not run"))
        }
        if omitted(record) > 0 { lines.append(("", "\(omitted(record)) more did not fit into the record")) }
        if case .object(let details)? = record["details"] {
            for (name, value) in details {
                for item in value.items ?? [value] { lines.append(("", "\(shown(name)): \(words(item))")) }
            }
        }
        var result = ([outcome(record)] + effects(record)).joined(separator: ", ")
        if let code = record["code"]?.integer, code != 0 { result += ", " + name(ofCode: Int(clamping: code)) }
        if let message = record["message"]?.string { result += ": " + shown(message) }
        lines.append(("result", result))
        for decision in record["plugins"]?.items ?? [] {
            let parts = ["id", "hook", "verdict", "text"].compactMap { decision[$0]?.string }
            lines.append(("plugin", parts.map(shown).joined(separator: "  ")))
        }
        if let revision = record["revision"]?.integer { lines.append(("revision", "\(revision)")) }
        if let total = record["us"]?["total"]?.number { lines.append(("took", "\(total / 1000) ms")) }
        return lines.map { name, text in
            name + String(repeating: " ", count: max(1, 10 - name.count)) + text + "\n"
        }.joined()
    }

    private static func words(_ value: JSONValue) -> String {
        switch value {
        case .string(let text): shown(text)
        case .integer(let number): "\(number)"
        case .boolean(let flag): "\(flag)"
        case .object(let fields): fields.map { "\(shown($0.key))=\(words($0.value))" }.joined(separator: " ")
        case .null, .number, .array: ""
        }
    }

    private static let codes = [
        "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
        "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented",
        "Internal", "Unavailable", "DataLoss", "Unauthenticated",
    ]

    private static func name(ofCode code: Int) -> String {
        codes.indices.contains(code) ? codes[code] : "code \(code)"
    }

    private static func roles(_ record: JSONValue) -> String {
        let roles = record["roles"]?.items?.compactMap(\.string) ?? []
        return roles.isEmpty ? "" : " (\(roles.map(shown).joined(separator: ", ")))"
    }
}
