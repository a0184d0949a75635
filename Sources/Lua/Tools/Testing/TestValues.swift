import MoonraftPluginRuntime
import MoonraftStateMachine

/// Requests, identities, credentials, records and events that tests write as tables.
enum TestValues {
    private static func check(_ value: LuaValue, _ what: String, _ known: [String]) throws(HostError) -> [LuaValue.Pair]
    {
        guard let pairs = value.pairs else { throw HostError("\(what) must be a table") }
        for pair in pairs where !known.contains(pair.key.described) {
            throw HostError("\(what) has an unknown field \(pair.key.described)")
        }
        return pairs
    }

    private static let opFields = [
        "kind", "path", "key", "range_end", "value", "lease", "limit", "revision", "prev_kv", "ignore_value",
        "ignore_lease",
        "keys_only", "count_only", "serializable", "target", "result", "number", "skipped", "author", "ttl",
    ]
    private static let requestFields =
        ["rpc", "ops", "lease", "lease_keys", "revision"] + RequestField.all.filter { $0.set != nil }.map(\.name)

    static func request(_ value: LuaValue, also: [String] = []) throws(HostError) -> PluginRequest {
        _ = try check(value, "the request", requestFields + opFields + also)
        guard let name = value["rpc"]?.string, let rpc = RPCKind(name: name) else {
            throw HostError("the request needs rpc, the name of a call")
        }
        var request = PluginRequest(rpc: rpc)
        for field in RequestField.all {
            if let given = value[field.name] { field.set?(&request, given) }
        }
        if let ops = value["ops"] {
            guard let items = ops.items else { throw HostError("ops must be an array") }
            for item in items {
                _ = try check(item, "an op", opFields)
                guard let kind = item["kind"]?.string, let parsed = kinds[kind] else {
                    throw HostError("an op needs its kind")
                }
                request.ops.append(op(item, parsed))
            }
        } else if value["key"] != nil {
            let kind: PluginOp.Kind
            switch rpc {
            case .put: kind = .put
            case .deleteRange: kind = .deleteRange
            case .watch: kind = .watch
            default: kind = value["kind"]?.string.flatMap { kinds[$0] } ?? .range
            }
            request.ops = [op(value, kind)]
        } else {
            request.lease = value["lease"]?.integer ?? 0
            request.revision = value["revision"]?.integer ?? 0
        }
        if let keys = value["lease_keys"] {
            guard let items = keys.items else { throw HostError("lease_keys must be an array") }
            request.attach(leaseKeys: items.compactMap(\.bytes))
        }
        return request
    }

    private static let kinds = Dictionary(
        uniqueKeysWithValues: PluginOp.Kind.allCases.map { ("\($0.name)", $0) })
    private static let targets = ["version", "create", "mod", "value", "lease"]
    private static let results = ["=", ">", "<", "!="]

    private static func op(_ value: LuaValue, _ kind: PluginOp.Kind) -> PluginOp {
        var op = PluginOp(
            kind: kind, key: value["key"]?.bytes ?? [], rangeEnd: value["range_end"]?.bytes ?? [],
            value: value["value"]?.bytes ?? [])
        op.path = value["path"]?.string ?? ""
        op.author = value["author"]?.string.map { PluginAuthor(id: $0) }
        if kind == .put { op.ttl = value["ttl"]?.integer ?? 0 }
        op.lease = value["lease"]?.integer ?? 0
        op.limit = value["limit"]?.integer ?? 0
        op.revision = value["revision"]?.integer ?? 0
        op.number = value["number"]?.integer ?? 0
        op.previousKV = value["prev_kv"]?.boolean ?? false
        op.ignoreValue = value["ignore_value"]?.boolean ?? false
        op.ignoreLease = value["ignore_lease"]?.boolean ?? false
        op.isSkipped = value["skipped"]?.boolean ?? false
        op.keysOnly = value["keys_only"]?.boolean ?? false
        op.countOnly = value["count_only"]?.boolean ?? false
        op.serializable = value["serializable"]?.boolean ?? false
        if let target = value["target"]?.string.flatMap({ targets.firstIndex(of: $0) }) {
            op.target = PluginOp.Target(rawValue: UInt8(target)) ?? .version
        }
        if let result = value["result"]?.string.flatMap({ results.firstIndex(of: $0) }) {
            op.result = PluginOp.Result(rawValue: UInt8(result)) ?? .equal
        }
        return op
    }

    /// A request in the form in which tests write it.
    static func table(_ request: PluginRequest) -> LuaValue {
        var pairs: [(String, LuaValue)] = [("rpc", .text("\(request.rpc.name)"))]
        if request.rpc != .txn, let op = request.ops.first { pairs.append(contentsOf: fields(op)) }
        return .table(pairs + [("ops", table(request.ops))])
    }

    static func table(_ ops: [PluginOp]) -> LuaValue {
        .array(ops.map { .table([("kind", .text("\($0.kind.name)")), ("path", .text($0.path))] + fields($0)) })
    }

    private static func fields(_ op: PluginOp) -> [(String, LuaValue)] {
        var pairs: [(String, LuaValue)] = [("key", .string(op.key))]
        if !op.rangeEnd.isEmpty { pairs.append(("range_end", .string(op.rangeEnd))) }
        if op.hasValue { pairs.append(("value", .string(op.value))) }
        if op.kind == .put { pairs.append(("lease", .integer(op.lease))) }
        if op.ttl != 0 { pairs.append(("ttl", .integer(op.ttl))) }
        if let author = op.author { pairs.append(("author", .text(author.id))) }
        if op.kind == .range { pairs.append(("limit", .integer(op.limit))) }
        return pairs
    }

    private static let identityFields = ["user", "roles", "claims", "peer", "source"]

    static func identity(_ value: LuaValue, also: [String] = []) throws(HostError) -> PluginIdentity {
        if case .null = value { return PluginIdentity() }
        _ = try check(value, "the identity", identityFields + also)
        let source = value["source"]?.string.flatMap { PluginIdentity.Source(rawValue: $0) }
        let user = value["user"]?.string ?? ""
        return PluginIdentity(
            user: user, roles: (value["roles"]?.items ?? []).compactMap(\.string),
            peer: value["peer"]?.string ?? "127.0.0.1:40000", source: source ?? (user.isEmpty ? .none : .plugin),
            claims: try Claims(value["claims"] ?? .map([])))
    }

    /// - Parameter plugin: the id of the binding, for a session.
    static func credential(_ value: LuaValue, _ peer: LuaValue, plugin: String) throws(HostError) -> AuthnRequest {
        _ = try check(
            value, "the credential", ["user", "password", "token", "session", "spiffe_id", "metadata", "kind"])
        var request: AuthnRequest
        if let password = value["password"]?.bytes {
            request = AuthnRequest(.password(user: value["user"]?.string ?? "", password: password))
        } else if let token = value["token"]?.bytes {
            request = AuthnRequest(.token(token))
        } else if let id = value["spiffe_id"]?.string {
            request = AuthnRequest(.certificate(spiffeID: id, expires: .infinity))
        } else if let session = value["session"]?.bytes {
            let user = value["user"]?.string ?? ""
            request = AuthnRequest(
                .login(
                    PluginLogin(
                        token: "", plugin: plugin, fingerprint: "", user: user, roles: [], expires: nil,
                        session: session)))
        } else {
            throw HostError("the credential needs password, token or session")
        }
        request.metadata = (value["metadata"]?.pairs ?? []).map { ($0.key.described, $0.value.described) }
        request.peer = "127.0.0.1:40000"
        if peer.pairs != nil {
            _ = try check(peer, "the peer", ["address"])
            request.peer = peer["address"]?.string ?? request.peer
        }
        return request
    }

    private static let recordFields =
        RecordField.all.map(\.name) + [
            // Accepted but ignored, as in the node. Tests use them to show that they never appear in a record.
            "token", "password",
        ]

    static func record(_ value: LuaValue, now: Double) throws(HostError) -> AuditRecord {
        let request = try request(value, also: recordFields + identityFields)
        let identity = try identity(value, also: recordFields + requestFields + opFields)
        let stageName = value["stage"]?.string ?? "decided"
        guard let stage = AuditRecord.Stage(rawValue: stageName) else { throw HostError("unknown stage \(stageName)") }
        var record = AuditRecord(
            stage: stage, id: "test", microseconds: try microseconds(now), clusterID: 0xC1, memberID: 0x01,
            request: request, identity: identity)
        record.isAllowed = value["code"]?.integer ?? 0 == 0
        for field in RecordField.all {
            guard let given = value[field.name] else { continue }
            switch field.access {
            case .integer(_, let set): if let number = given.integer { set(&record, number) }
            case .boolean(_, let set): if let truth = given.boolean { set(&record, truth) }
            case .microseconds(_, let set): if let time = given.number { set(&record, try microseconds(time)) }
            case .text(_, _, let set): if let text = given.string { set(&record, text) }
            }
        }
        return record
    }

    private static func microseconds(_ seconds: Double) throws(HostError) -> Int64 {
        guard seconds.isFinite, abs(seconds) < 1e11 else { throw HostError("time is out of range") }
        return Int64((seconds * 1e6).rounded())
    }

    /// A lease for `lease.get`, or nil if the value is not a lease. It was granted just now unless `remaining` is set.
    static func lease(_ value: LuaValue) -> PluginLease? {
        guard let ttl = value["ttl"]?.integer else { return nil }
        let keys = (value["keys"]?.items ?? []).compactMap(\.bytes)
        return PluginLease(
            ttl: ttl, remaining: value["remaining"]?.integer ?? ttl, keyCount: keys.count, keys: keys,
            owner: value["owner"]?.string ?? "")
    }

    static func event(_ value: LuaValue, number: Int, now: Double) throws(HostError) -> HookEvent {
        _ = try check(
            value, "an event",
            [
                "type", "id", "revision", "sub", "time", "source", "key", "value", "create_revision", "mod_revision",
                "version", "lease",
                "reason", "cause", "author", "user", "request_id", "old", "fields",
            ])
        guard let type = value["type"]?.string else { throw HostError("an event needs its type") }
        let revision = value["revision"]?.integer ?? Int64(number + 2)
        let sub = value["sub"]?.integer ?? 0
        var event = HookEvent(
            type: type, id: value["id"]?.string ?? "\(revision).\(sub)", revision: revision, sub: sub,
            time: value["time"]?.number ?? now, source: value["source"]?.string ?? "c1/1")
        if let key = value["key"]?.bytes {
            event.keyValue = PluginKeyValue(
                key: key, value: value["value"]?.bytes ?? [],
                createRevision: value["create_revision"]?.integer ?? revision,
                modRevision: value["mod_revision"]?.integer ?? revision, version: value["version"]?.integer ?? 1,
                lease: value["lease"]?.integer ?? 0)
            event.author = value["author"]?.string
            event.user = value["user"]?.string
            event.requestID = value["request_id"]?.string
            event.old = value["old"].map { old in
                guard let bytes = old["value"]?.bytes else { return .compacted }
                let revision = old["revision"]?.integer ?? revision - 1
                return .stored(
                    PluginKeyValue(
                        key: key, value: bytes, createRevision: revision, modRevision: revision, version: 1,
                        lease: old["lease"]?.integer ?? 0))
            }
            event.reason = value["reason"]?.string ?? value["cause"]?.string ?? "client"
        }
        event.fields = (value["fields"]?.pairs ?? []).map { ($0.key.described, $0.value) }
        return event
    }
}

extension PluginRequest {
    /// A transaction whose test names no paths has its operations in the branch `success`.
    var withPaths: PluginRequest {
        guard rpc == .txn, ops.allSatisfy(\.path.isEmpty) else { return self }
        var request = self
        var compares = 0
        var others = 0
        for (i, op) in ops.enumerated() where op.author == nil && op.kind != .leaseKey {
            request.ops[i].path = op.kind == .compare ? "compare.\(compares)" : "success.\(others)"
            if op.kind == .compare { compares += 1 } else { others += 1 }
        }
        return request
    }
}
