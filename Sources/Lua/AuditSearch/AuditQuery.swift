import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftText

/// A filter for audit records. All conditions must hold.
package struct AuditQuery: Sendable {
    /// The id of a request, with or without its member.
    package var id: String?
    /// "" is an anonymous caller.
    package var user: String?
    /// The address of the client, without its port.
    package var address: String?
    /// Requests with an operation on a key below it.
    package var prefix: [UInt8]?
    /// Times as in the records.
    package var since: String?
    package var until: String?
    package var rpc: String?
    /// Requests that this plugin rejected, or would have rejected in another mode.
    package var plugin: String?
    package var isRejected = false
    /// Requests that have changed something or tried to, and the summaries of lost records, which may have been such requests.
    package var isWrite = false

    package init() {}

    /// Users often paste the whole end of an error message: `[id m1/abc-0.5]`.
    package static func id(in text: String) -> String {
        let start = text.hasPrefix("[id ") ? text.dropFirst(4) : text[...]
        return String(start.hasSuffix("]") ? start.dropLast() : start)
    }

    /// Nothing is known about lost records but their time, so any of them may have matched the other conditions.
    var findsLosses: Bool { id == nil && rpc == nil }

    /// Whether it filters by more than a time range.
    var hasFieldConditions: Bool {
        isRejected || isWrite || prefix != nil
            || [id, user, address, rpc, plugin].contains { $0 != nil }
    }
}

/// Finds the lines that match a query. A search reads millions of records and shows a few, so it scans the bytes of a
/// line before it parses it.
struct AuditMatcher {
    private let query: AuditQuery
    private let hasFieldConditions: Bool
    private let timeField = BytePattern(AuditMatcher.timeKey)
    private let rpcField = BytePattern(AuditMatcher.rpcKey)
    /// Every matching line contains at least one of these byte strings. Empty if there is no such string.
    let marks: [[UInt8]]

    private static let timeKey = Array("\"time\":\"".utf8)
    private static let rpcKey = Array("\"rpc\":\"".utf8)
    private static let lossMark = Array("\"lost records\"".utf8)
    private static let denials = ["deny", "error", "would_deny"]

    init(_ query: AuditQuery) {
        self.query = query
        hasFieldConditions = query.hasFieldConditions
        func field(_ name: String, _ value: [UInt8]) -> [UInt8] { Array("\"\(name)\":\"".utf8) + value + [0x22] }
        let marks: [[UInt8]]
        if let id = query.id.map(Self.escaped) {
            marks = [id + Array("\",\"stage\"".utf8)]
        } else if let user = query.user.map(Self.escaped), !user.isEmpty {
            marks =
                [field("user", user)] + (user.starts(with: "CN=".utf8) ? [field("certificate", Array(user[3...]))] : [])
        } else if let address = query.address.map(Self.escaped) {
            marks = [address]
        } else if let plugin = query.plugin.map(Self.escaped) {
            marks = [Array("{".utf8) + field("id", plugin), Array("plugin ".utf8) + plugin + Array(": ".utf8)]
        } else if query.isRejected {
            marks = [Array("\"allowed\":false".utf8)]
        } else if let prefix = query.prefix.map(Self.mark), !prefix.isEmpty {
            // A range can contain keys below the prefix without naming it.
            let others = ["\"range_end", "\"key_b64\"", "\"key_prefix", "\"writes_omitted\""]
            marks = [prefix] + others.map { Array($0.utf8) }
        } else if let rpc = query.rpc.map(Self.escaped) {
            marks = [field("rpc", rpc)]
        } else {
            marks = []
        }
        self.marks = marks.isEmpty || !query.findsLosses ? marks : marks + [Self.lossMark]
    }

    /// The text as it is between the quotes of a JSON string.
    private static func escaped(_ text: String) -> [UInt8] {
        let out = TextBuffer()
        out.add(json: text)
        return Array(out.copy.dropFirst().dropLast())
    }

    /// The start of a prefix as a record has it. The prefix may end inside a character.
    private static func mark(_ prefix: [UInt8]) -> [UInt8] {
        escaped(
            String(validating: prefix, as: UTF8.self) ?? String(decoding: prefix.prefix { $0 < 0x80 }, as: UTF8.self))
    }

    /// Whether the line is a record that matches the query.
    func fits(_ line: UnsafeRawBufferPointer) -> Bool {
        guard !CheckpointSigner.isCheckpoint(line), isInTime(line) else { return false }
        if !hasFieldConditions { return true }
        if query.isWrite, !mayWrite(line) { return false }
        guard let record = try? JSONValue.parse(Array(line), .lenient) else { return false }
        if query.findsLosses, Self.isLoss(record) { return true }
        if query.isWrite, !Self.isWrite(record) { return false }
        if let id = query.id, !Self.hasID(record, id) { return false }
        if let user = query.user, !Self.isOf(record, user) { return false }
        if let address = query.address, !Self.isFrom(record, address) { return false }
        if let rpc = query.rpc, record["rpc"]?.string != rpc { return false }
        if let plugin = query.plugin, !Self.isDenied(record, by: plugin) { return false }
        if query.isRejected, record["allowed"]?.boolean != false { return false }
        guard let prefix = query.prefix else { return true }
        // Writes that did not fit into the record may have any key, and so may a revocation whose range has a hidden end.
        let isRevocation = record["rpc"]?.string == "lease_revoke"
        let hasHiddenEnd = isRevocation && record["ops"]?.items?.contains { $0["range_end_hash"] != nil } == true
        if hasHiddenEnd || record["writes_omitted"] != nil { return true }
        // With the skipped operations, both stages of a transaction match. Its decision alone would look like a write.
        return ["ops", "skipped"].contains { record[$0]?.items?.contains { Self.touches($0, prefix) } ?? false }
    }

    /// The record's own time is the first in its line. Times have a fixed format, so they can be compared as strings.
    func time(in line: UnsafeRawBufferPointer) -> Slice<UnsafeRawBufferPointer>? {
        timeField.first(in: line, from: 0).map {
            line[($0 + Self.timeKey.count)...].prefix { $0 != UInt8(ascii: "\"") }
        }
    }

    /// Names are compared as bytes, because Swift's strings compare by Unicode canonical equivalence.
    private static func isOf(_ record: JSONValue, _ user: String) -> Bool {
        [record["user"]?.string ?? "", record["certificate"]?.string.map { "CN=" + $0 }]
            .contains { $0?.utf8.elementsEqual(user.utf8) == true }
    }

    private static func isLoss(_ record: JSONValue) -> Bool {
        record["rpc"]?.string == "summary" && record["name"]?.string == "lost records"
    }

    /// Most records are reads, which need not be parsed.
    private func mayWrite(_ line: UnsafeRawBufferPointer) -> Bool {
        guard let start = rpcField.first(in: line, from: 0) else { return false }
        let name = line[(start + Self.rpcKey.count)...].prefix { $0 != UInt8(ascii: "\"") }
        return Self.writeCalls.contains(String(decoding: name, as: UTF8.self))
    }

    /// For a record that ``mayWrite(_:)``. Both stages count, because a crash can lose the result of a write.
    private static func isWrite(_ record: JSONValue) -> Bool {
        switch record["rpc"]?.string {
        // A query for alarms has no name.
        case "alarm": return record["name"] != nil
        case "summary": return isLoss(record)
        case "txn":
            // The level of a record can hide its writes, but not that it was proposed.
            if ["index", "outcome", "rebuilt", "writes_omitted"].contains(where: { record[$0] != nil }) { return true }
            guard record["ops"] != nil else { return record["allowed"]?.boolean == false }
            return ["ops", "skipped"].flatMap { record[$0]?.items ?? [] }
                .contains { writeCalls.contains($0["kind"]?.string ?? "") }
        default: return true
        }
    }

    private static let writeCalls = Set(
        (RPCKind.allCases.filter(\.changesState) + [.txn, .summary]).map { "\($0.name)" })

    private func isInTime(_ line: UnsafeRawBufferPointer) -> Bool {
        guard let time = time(in: line) else { return false }
        if let since = query.since, time.lexicographicallyPrecedes(since.utf8) { return false }
        return query.until.map { time.lexicographicallyPrecedes($0.utf8) } ?? true
    }

    private static func isFrom(_ record: JSONValue, _ address: String) -> Bool {
        guard let peer = record["peer"]?.string else { return false }
        return peer == address || peer.hasPrefix(address + ":") || peer.hasPrefix("[\(address)]:")
    }

    private static func hasID(_ record: JSONValue, _ id: String) -> Bool {
        record["id"]?.string.map { $0 == id || $0.hasSuffix("/" + id) } ?? false
    }

    private static func isDenied(_ record: JSONValue, by plugin: String) -> Bool {
        // A condition that failed when the write was applied is only in the message of the response.
        if record["message"]?.string?.utf8.starts(with: "plugin \(plugin): ".utf8) == true { return true }
        return (record["plugins"]?.items ?? []).contains { decision in
            decision["id"]?.string == plugin && denials.contains(decision["verdict"]?.string ?? "")
        }
    }

    private static func touches(_ op: JSONValue, _ prefix: [UInt8]) -> Bool {
        guard let key = bytes(op, "key") ?? bytes(op, "key_prefix") else { return false }
        var end = bytes(op, "range_end") ?? bytes(op, "range_end_prefix") ?? []
        // The real range end sorts after its recorded prefix.
        if op["range_end_size"] != nil { end.append(0xFF) }
        return KeyMatch.touches(key, end, prefix) || (op["key_size"] != nil && prefix.starts(with: key))
    }

    /// A field that is written as text, or in Base64 under `NAME_b64`.
    private static func bytes(_ op: JSONValue, _ name: String) -> [UInt8]? {
        if let text = op[name]?.string { return Array(text.utf8) }
        return op[name + "_b64"]?.string.flatMap { Base64.decode($0.utf8) }
    }
}

/// Searches for a sequence of bytes (Horspool's algorithm). It skips most bytes of a text without reading them.
struct BytePattern {
    private let bytes: [UInt8]
    /// The shift after a mismatch, by the last byte of the window.
    private let steps: [Int]

    /// - Parameter bytes: not empty.
    init(_ bytes: [UInt8]) {
        precondition(!bytes.isEmpty, "an empty pattern is everywhere")
        self.bytes = bytes
        var steps = [Int](repeating: bytes.count, count: 256)
        for (i, byte) in bytes.dropLast().enumerated() { steps[Int(byte)] = bytes.count - 1 - i }
        self.steps = steps
    }

    /// The offset of the first match from `start` on, or nil.
    func first(in text: UnsafeRawBufferPointer, from start: Int) -> Int? {
        let count = bytes.count
        return bytes.withUnsafeBufferPointer { bytes in
            steps.withUnsafeBufferPointer { steps in
                var place = start
                while place + count <= text.count {
                    let last = text[place + count - 1]
                    if last == bytes[count - 1] {
                        var i = 0
                        while i < count - 1 && text[place + i] == bytes[i] { i += 1 }
                        if i == count - 1 { return place }
                    }
                    place += steps[Int(last)]
                }
                return nil
            }
        }
    }
}
