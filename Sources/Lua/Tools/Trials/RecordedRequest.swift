import MoonraftPluginRuntime
import MoonraftText

/// A past or hypothetical request.
package struct RecordedRequest: Sendable {
    package var request: PluginRequest
    package var identity = PluginIdentity()
    /// Seconds since 1970; nil if unknown.
    package var time: Double?
    /// Its source location, for messages.
    package var place: String
    /// Where the write was applied; 0 if unknown.
    package var revision: Int64 = 0
    package var wasRejected = false
    /// The ids of the plugins that rejected it.
    package var rejectingPlugins: Set<String> = []
    /// The values are zeros, because only their sizes are known.
    package var hidesValues = false
    /// Keys are unknown, so no policy can evaluate it.
    package var hidesKeys = false

    package init(_ request: PluginRequest, identity: PluginIdentity = PluginIdentity(), place: String) {
        self.request = request
        self.identity = identity
        self.place = place
    }
}

extension RecordedRequest {
    /// Reads a line of an audit file. Returns nil for records that no policy evaluates.
    init?(audit record: JSONValue, place: String) {
        guard let name = record["rpc"]?.string, let rpc = RPCKind(name: name),
            RPCSet.authorizable.contains(rpc) || rpc.runsScript
        else { return nil }
        var request = PluginRequest(rpc: rpc)
        request.name = record["name"]?.string ?? ""
        request.lease = record["lease"]?.lease ?? 0
        request.ttl = record["ttl"]?.integer ?? 0
        request.revision = record["at_revision"]?.integer ?? 0
        let user = record["user"]?.string ?? ""
        let source = record["source"]?.string.flatMap { PluginIdentity.Source(rawValue: $0) } ?? .none
        let identity = PluginIdentity(
            user: user, roles: (record["roles"]?.items ?? []).compactMap(\.string), peer: record["peer"]?.string ?? "",
            source: source, claims: source == .plugin ? nil : .empty)
        self.init(request, identity: identity, place: place)
        time = record["time"]?.string.flatMap(Timestamp.parse)
        revision = record["revision"]?.integer ?? 0
        wasRejected = record["allowed"]?.boolean == false
        if wasRejected { rejectingPlugins = Self.rejectingPlugins(in: record) }
        // A policy decides before the branch is known.
        let ops = (record["ops"]?.items ?? []) + (record["skipped"]?.items ?? [])
        hidesKeys = ops.isEmpty && [.put, .range, .deleteRange, .txn, .watch].contains(rpc)
        if record["ops_omitted"] != nil { hidesKeys = true }
        for op in ops where op["author"] == nil { add(op) }
        if record["skipped"] != nil || record["truncated"] != nil {
            self.request.ops.sort { Self.position($0.path).lexicographicallyPrecedes(Self.position($1.path)) }
        }
        for op in ops where op["author"] != nil { add(op) }
    }

    /// The position of an operation in its transaction, as numbers that sort in the order of the request.
    private static func position(_ path: String) -> [Int] {
        path.split(separator: ".").map { Int($0) ?? ["compare", "success", "failure"].firstIndex(of: $0) ?? 0 }
    }

    private static func rejectingPlugins(in record: JSONValue) -> Set<String> {
        let decisions = record["plugins"]?.items ?? []
        let denials = decisions.filter { $0["verdict"]?.string == "deny" }.compactMap { $0["id"]?.string }
        if !denials.isEmpty { return Set(denials) }
        // A failure that rejects the request ends the chain. Earlier failures were ignored.
        guard let last = decisions.last, last["verdict"]?.string == "error", let id = last["id"]?.string else {
            return []
        }
        return [id]
    }

    private mutating func add(_ record: JSONValue) {
        let kind = record["kind"]?.string
        guard let kind = PluginOp.Kind.allCases.first(where: { "\($0.name)" == kind }),
            let key = record.bytes("key", "key_b64")
        else {
            hidesKeys = true
            return
        }
        var op = PluginOp(kind: kind, key: key, rangeEnd: record.bytes("range_end", "range_end_b64") ?? [])
        if record["range_end_hash"] != nil { hidesKeys = true }
        op.path = record["path"]?.string ?? ""
        op.lease = record["lease"]?.lease ?? 0
        op.author = record["author"]?.string.map { PluginAuthor(id: $0) }
        // The member has chosen the lease of a key with a lifetime.
        if let ttl = record["ttl"]?.integer {
            op.ttl = op.author == nil ? 0 : ttl
            op.lease = 0
        }
        op.limit = record["limit"]?.integer ?? 0
        op.revision = record["revision"]?.integer ?? 0
        op.number = record["number"]?.integer ?? 0
        if kind == .compare && op.lease != 0 {
            op.number = op.lease
            op.lease = 0
        }
        op.previousKV = record["prev_kv"]?.boolean ?? false
        op.ignoreValue = record["ignore_value"]?.boolean ?? false
        op.ignoreLease = record["ignore_lease"]?.boolean ?? false
        op.keysOnly = record["keys_only"]?.boolean ?? false
        op.countOnly = record["count_only"]?.boolean ?? false
        op.serializable = record["serializable"]?.boolean ?? false
        let target = record["target"]?.string
        op.target = PluginOp.Target.allCases.first { "\($0.name)" == target } ?? .version
        let result = record["result"]?.string
        op.result = PluginOp.Result.allCases.first { "\($0.name)" == result } ?? .equal
        if let value = record.bytes("value", "value_b64") {
            op.value = value
        } else if let size = record["value_size"]?.integer, size > 0 {
            // The size is preserved, so a policy that only checks sizes can evaluate it.
            op.value = [UInt8](repeating: 0, count: Int(clamping: min(size, Int64(Self.largestValue))))
            hidesValues = true
        }
        request.ops.append(op)
    }

    /// More than any request can carry. A corrupt record could claim any size.
    private static let largestValue = 16 << 20
}

extension JSONValue {
    /// A lease id is hexadecimal text.
    fileprivate var lease: Int64? { string.flatMap { Int64($0, radix: 16) } }

    fileprivate func bytes(_ plain: String, _ encoded: String) -> [UInt8]? {
        if let text = self[plain]?.string { return Array(text.utf8) }
        guard let text = self[encoded]?.string else { return nil }
        return Base64.decode(text.utf8)
    }
}

/// The requests of audit files in the order of their times. The files can be rotated parts of one trail, or trails of
/// several members.
package struct RecordedRequests {
    private struct Source {
        let lines: NumberedLines
        var next: RecordedRequest?
    }

    private var sources: [Source] = []
    /// The stage to read, because a request can have a record in both.
    private var stage = AuditRecord.Stage.decided

    package init(_ paths: [String]) throws(PluginError) {
        for path in paths where try Self.hasCompleted(path) { stage = .completed }
        for path in paths {
            var source = Source(lines: try NumberedLines(path))
            try advance(&source)
            sources.append(source)
        }
    }

    /// Whether a file has records of the last stage, which also contains revisions.
    private static func hasCompleted(_ path: String) throws(PluginError) -> Bool {
        let lines = try NumberedLines(path)
        while let line = try lines.next() {
            if try parse(line, lines)["stage"]?.string == AuditRecord.Stage.completed.rawValue { return true }
        }
        return false
    }

    private static func parse(_ line: ArraySlice<UInt8>, _ lines: NumberedLines) throws(PluginError) -> JSONValue {
        do {
            return try JSONValue.parse(Array(line))
        } catch {
            throw PluginError(
                file: "\(lines.path):\(lines.number)", message: "not an audit record: \(error.message)")
        }
    }

    private func advance(_ source: inout Source) throws(PluginError) {
        source.next = nil
        while let line = try source.lines.next() {
            let record = try Self.parse(line, source.lines)
            guard record["stage"]?.string == stage.rawValue else { continue }
            let place = "\(source.lines.path):\(source.lines.number)"
            source.next = RecordedRequest(audit: record, place: place)
            if source.next != nil { return }
        }
    }

    package mutating func next() throws(PluginError) -> RecordedRequest? {
        var first: Int?
        for i in sources.indices {
            guard let time = sources[i].next.map({ $0.time ?? 0 }) else { continue }
            if let other = first, (sources[other].next?.time ?? 0) <= time { continue }
            first = i
        }
        guard let first, let found = sources[first].next else { return nil }
        try advance(&sources[first])
        return found
    }
}
