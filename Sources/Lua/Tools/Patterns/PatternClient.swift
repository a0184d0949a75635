import MoonraftPluginRuntime
import MoonraftText

/// The client of one run of a pattern. It turns steps into requests, and says if their results are not what it needs.
struct PatternClient {
    private static let leaseSeconds: Int64 = 60

    private let pattern: ClientPattern
    private let sample: PatternSample
    private let key: [UInt8]
    /// Where the key is, which differs if a plugin moves it.
    private var storedKey: [UInt8]
    /// The ids have the form that etcd's have, because they are a part of the keys of locks.
    private var nextLease: Int64 = 0x694d_7a3c_52f1_0b01
    /// The newest lease, or 0.
    private var lease: Int64 = 0
    /// The last value that the client has written.
    private var value: [UInt8] = []
    /// The key after that write; nil while it must not exist.
    private var stored: PluginKeyValue?

    init(_ pattern: ClientPattern, _ sample: PatternSample) {
        self.pattern = pattern
        self.sample = sample
        let name =
            switch pattern.key {
            case .sample: sample.name
            case .queued: "\(sample.name)/\(String(nextLease, radix: 16))"
            case .named(let name): name
            }
        key = Array((sample.prefix + name).utf8)
        storedKey = key
    }

    // MARK: Requests

    func request(_ request: ClientPattern.Request) -> PluginRequest {
        let rpc: RPCKind =
            switch request {
            case .grant: .leaseGrant
            case .keepAlive: .leaseKeepAlive
            case .revoke: .leaseRevoke
            case .put, .change: .put
            case .delete: .deleteRange
            case .get, .list, .first: .range
            case .watch: .watch
            case .txn: .txn
            }
        var result = PluginRequest(rpc: rpc, ops: ops(request, path: ""))
        if result.ops.isEmpty { result.lease = rpc == .leaseGrant ? nextLease : lease }
        if rpc == .leaseGrant { result.ttl = Self.leaseSeconds }
        return result
    }

    private func ops(_ request: ClientPattern.Request, path: String) -> [PluginOp] {
        var op = PluginOp(kind: .range, key: key)
        op.path = path
        switch request {
        case .grant, .keepAlive, .revoke: return []
        case .put, .change:
            op.kind = .put
            op.value = if case .change = request { sample.newValue } else { ownValue }
            op.lease = lease
        case .delete: op.kind = .deleteRange
        case .get: break
        case .list, .first, .watch:
            op.selectDirectory()
            if case .first = request { op.limit = 1 }
            if case .watch = request { op.kind = .watch }
        case .txn(let condition, let success, let failure):
            let start = path.isEmpty ? "" : path + "."
            func branch(_ name: String, _ requests: [ClientPattern.Request]) -> [PluginOp] {
                requests.enumerated().flatMap { ops($1, path: "\(start)\(name).\($0)") }
            }
            let compares = condition.map { [compare($0, path: start + "compare.0")] } ?? []
            return compares + branch("success", success) + branch("failure", failure)
        }
        return [op]
    }

    private var ownValue: [UInt8] { pattern.value.map { Array($0.utf8) } ?? sample.value }

    private func compare(_ compare: ClientPattern.Compare, path: String) -> PluginOp {
        var op = PluginOp(kind: .compare, key: key)
        op.path = path
        let modified = stored?.modRevision ?? 0
        (op.target, op.number) =
            switch compare {
            case .notCreated: (.create, 0)
            case .noVersion: (.version, 0)
            case .notModified: (.mod, 0)
            case .ownCreation: (.create, stored?.createRevision ?? 0)
            case .currentRevision: (.mod, modified)
            case .staleRevision: (.mod, modified - 1)
            case .ownValue: (.value, 0)
            }
        if op.target == .value { op.value = value }
        return op
    }

    // MARK: Results

    /// Takes the result of a step. Returns how it differs from what the client needs, or nil.
    mutating func receive(_ execution: FakeStore.Execution, of step: ClientPattern.Step, _ store: FakeStore) -> String?
    {
        guard execution.decision.isAllowed else { return Self.rejection(execution) }
        let sent = request(step.request)
        if case .lose = step {
            if execution.applied?.tookSuccessBranch == true { return "succeeds, but must take its failure branch" }
            return store.get(storedKey) == stored ? nil : "takes its failure branch, but the key changes"
        }
        if sent.rpc == .txn, execution.applied?.tookSuccessBranch != true {
            return "takes its failure branch" + (whyNoCompareHolds.map { ", because \($0)" } ?? "")
        }
        switch sent.rpc {
        case .leaseGrant:
            lease = nextLease
            nextLease += 1
        case .leaseRevoke: return noteDeletion(store)
        default: break
        }
        for (own, admitted) in zip(sent.ops, execution.run.request.ops) where !own.path.hasPrefix("failure") {
            if let problem = noteEffect(of: own, admittedAs: admitted, store) { return problem }
        }
        guard case .readBack = step, stored?.value != value else { return nil }
        return "returns a changed value, so each update without changes becomes a write"
    }

    private static func rejection(_ execution: FakeStore.Execution) -> String {
        guard case .deny(let status) = execution.decision else { return "waits for something that is not simulated" }
        // The client does not get the reason of `authz`, nor the error of a hook, but the author needs them.
        guard let record = execution.run.decidingRecord, record.hook == .authz || record.verdict == .error,
            let text = record.detail?.text
        else { return "is rejected: \(status.message)" }
        return "is rejected: plugin \(record.pluginID)\(record.verdict == .error ? " fails" : ""): \(text)"
    }

    private var whyNoCompareHolds: String? {
        if storedKey != key { return "the key was moved to \(storedKey.shownAsKey)" }
        return stored != nil && stored?.value != value ? "the value was changed" : nil
    }

    private mutating func noteEffect(of own: PluginOp, admittedAs admitted: PluginOp, _ store: FakeStore) -> String? {
        switch own.kind {
        case .put:
            storedKey = admitted.key
            value = own.value
            stored = store.get(storedKey)
            guard let stored else { return "succeeds, but the key does not exist" }
            if stored.lease == own.lease { return nil }
            if own.lease == 0 { return "gives the key a lease, so it ends although the client has not deleted it" }
            return stored.lease == 0
                ? "removes the client's lease, so the key outlives its owner"
                : "replaces the client's lease, so the key can end while its owner lives, or outlive it"
        case .deleteRange: return noteDeletion(store)
        case .range, .watch:
            return admitted.interval.contains(storedKey) ? nil : "misses the key, which is at \(storedKey.shownAsKey)"
        case .compare, .leaseKey: return nil
        }
    }

    private mutating func noteDeletion(_ store: FakeStore) -> String? {
        stored = store.get(storedKey)
        return stored == nil ? nil : "succeeds, but the key remains"
    }
}

extension PluginOp {
    /// Makes it cover all keys that begin like its key up to the last slash.
    fileprivate mutating func selectDirectory() {
        guard let slash = key.lastIndex(of: UInt8(ascii: "/")) else { return }
        rangeEnd = key[..<slash] + [key[slash] + 1]
        key = Array(key[...slash])
    }
}

extension [UInt8] {
    fileprivate var shownAsKey: String { String(decoding: self, as: UTF8.self).quotedForJSON }
}
