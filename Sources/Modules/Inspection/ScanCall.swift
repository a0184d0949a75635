// moonraftpb.Inspection/Scan: which stored values the bound plugins would reject. Each key is evaluated as the put that would
// write it as it is, in the VMs of dry runs.

import FoundationEssentials
import MoonraftAPI
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftKVCodec
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire

/// One page of a scan. Confined to the request's event loop.
final class ScanCall {
    /// A page ends at the first of these limits, because other clients wait for the loop meanwhile.
    private static let maxKeys = 1000
    private static let maxTime = Duration.milliseconds(10)
    private static let maxBytes = 1 << 20

    private let request: Request
    private let gate: PolicyGate
    private let store: MemberStore
    private let wanted: Moonraftpb_ScanRequest
    private var response = Moonraftpb_ScanResponse()
    /// The keys whose conditions the state machine still checks, and one for the evaluation itself.
    private var outstanding = 1
    private var failure: RPCStatus?

    static func serve(_ request: Request, _ message: UnsafeRawBufferPointer, _ store: MemberStore) throws {
        let wanted: Moonraftpb_ScanRequest = try decodeMessage(message)
        guard let gate = request.path.gate else { throw RPCStatus.noPlugins }
        request.whenReadable(serializable: false) {
            gate.refreshIfReloaded()
            if gate.isOutdated { throw RPCStatus.pluginsMissing }
            guard wanted.plugin.isEmpty || gate.plugins.set[wanted.plugin] != nil else {
                throw RPCStatus(
                    .notFound, "moonraft: no plugin has the id \"\(HookScope.shown(Array(wanted.plugin.utf8)))\"")
            }
            if wanted.verifyDerived { return try VerifyCall.serve(request, gate, store, plugin: wanted.plugin) }
            ScanCall(request, gate, store, wanted).run()
        }
    }

    private init(_ request: Request, _ gate: PolicyGate, _ store: MemberStore, _ wanted: Moonraftpb_ScanRequest) {
        self.request = request
        self.gate = gate
        self.store = store
        self.wanted = wanted
    }

    private func run() {
        let from = wanted.key.isEmpty ? [0] : Array(wanted.key)
        let end = wanted.key.isEmpty && wanted.rangeEnd.isEmpty ? [0] : Array(wanted.rangeEnd)
        let deadline = Instant.now + Self.maxTime
        let page = gate.store.range(from, end, limit: Self.maxKeys, maxBytes: Self.maxBytes, keysOnly: false)
        if gate.store.takeDamage() { return request.reject(RPCStatus(ApplyError.dataLoss)) }
        let identity = PluginIdentity(
            user: wanted.user, roles: wanted.roles, source: wanted.user.isEmpty ? .none : .core)
        // Each plugin is asked by itself, so the rejection of one does not hide that of the next.
        let plugins = gate.plugins.set.plugins.filter { plugin in
            !plugin.hooks.isDisjoint(with: [.admitMutate, .admitValidate])
                && (wanted.plugin.isEmpty || plugin.id == wanted.plugin)
        }
        for pair in page.keys {
            let verdicts = plugins.map { evaluate(pair, by: $0.id, identity) }
            if verdicts.contains(false) { response.unknown += 1 }
            response.scanned += 1
            if !end.isEmpty { response.next = Data(pair.key + [0]) }
            if Instant.now >= deadline { break }
        }
        if !response.next.isEmpty { response.remaining = Int64(gate.store.total(Array(response.next), end).keys) }
        if response.remaining == 0 { response.next = Data() }
        finishOne()
    }

    /// - Returns: false if the verdict needs a call of a provider, or the time of a lease, which only the leader knows.
    private func evaluate(_ pair: PluginKeyValue, by plugin: String, _ identity: PluginIdentity) -> Bool {
        var op = PluginOp(kind: .put, key: pair.key, value: pair.value)
        op.lease = pair.lease
        let put = PluginRequest(rpc: .put, ops: [op])
        let run = PolicyRun(put, identity, through: gate.dryRunPlugins, asksAuthz: false, only: plugin)
        if case .wait = run.decision { return false }
        if run.objection == nil, let preconditions = run.preconditions {
            check(preconditions, of: run, pair.key)
        } else {
            note(run, about: pair.key)
        }
        return true
    }

    private func note(_ run: PolicyRun, about key: [UInt8]) {
        guard let record = run.objection else { return }
        response.findings.append(
            .with {
                $0.key = Data(key)
                $0.plugin = record.pluginID
                $0.failed = record.verdict == .error
                $0.text = record.detail?.text ?? ""
            })
    }

    /// Only the state machine can evaluate conditions.
    private func check(_ preconditions: RequestPreconditions, of run: PolicyRun, _ key: [UInt8]) {
        var lease = Int64.max
        let command = RequestCommand(run.request, preconditions) { seconds in
            lease -= 1
            return SharedLease(id: lease, ttlSeconds: seconds, lifetimeSeconds: seconds)
        }
        let entry = command.entry(requiring: preconditions.encoded, origin: .plugin)
        let isQueued = store.dryRun(entry, for: request) { [self] response in
            switch response {
            case .success(let result):
                var run = run
                run.settle(unmet: result.unmet)
                note(run, about: key)
            case .failure(let status): failure = status
            }
            finishOne()
        }
        guard isQueued else { return failure = .tooManyRequests }
        outstanding += 1
    }

    private func finishOne() {
        outstanding -= 1
        guard outstanding == 0 else { return }
        if let failure { return request.reject(failure) }
        response.header = request.context.generatedHeader()
        response.findings.sort { $0.key.lexicographicallyPrecedes($1.key) }
        request.respond(response.encoded)
    }
}
