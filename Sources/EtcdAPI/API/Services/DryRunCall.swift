// moonraftpb.Inspection/DryRun. The write takes the same admission as a real one, but in VMs without side effects. Then
// the state machine checks its entry instead of applying it.

import FoundationEssentials
import MoonraftAdminWire
import MoonraftBase
import MoonraftKVCodec
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire

/// One dry run, from its admission to its response. Confined to the request's event loop.
final class DryRunCall {
    /// Each write that is shown needs the plugins' permission to read its keys.
    private static let maxWrites = 128
    private static let checks: [AdmissionCheck] =
        [.plugins, .permissions] + AdmissionCheck.dryRunHooks + [.permissions]

    private var request: Request
    private let method: Method
    /// The operations as the client has sent them.
    private let sent: [PluginOp]
    private let admission: Admission
    private var response = Moonraftpb_DryRunResponse()

    private var context: LoopContext { request.context }
    private var evaluation: HookEvaluation? { admission.evaluation }
    private var outcome: HookEvaluation.Outcome? { evaluation?.outcome }

    static func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let (method, write) = try Self.write(in: message)
        // As for a real write, the size is checked before anything decodes the operations.
        if method == .txn, let error = request.context.operationCountError(ofTxn: write) { throw error }
        if let error = request.context.validationError(method, write) { throw error }
        request.admit(method, write, checks: [.current]) { request, write in
            var request = request
            request.hasReadIndex = true
            if method == .put, let put = try? PutRequestView(write), ScriptCall.isCall(put.key) {
                guard request.path.gate != nil else { throw RPCStatus.noPlugins }
                return try ScriptCall.message(of: put).withUnsafeBytes { message in
                    DryRunCall(request, .call, [], ScriptRequest(try ScriptCall(message))).admit(message)
                }
            }
            let sent = try RequestOps.request(method, .txn, write).ops
            if sent.contains(where: { $0.kind == .put && $0.key.withUnsafeBytes(ScriptCall.isCall) }) {
                throw RPCStatus.callInTransaction
            }
            DryRunCall(request, method, sent).admit(write)
        }
    }

    /// The bytes of the write as the client has encoded them, so they are decoded like those of a real one.
    private static func write(in message: UnsafeRawBufferPointer) throws -> (Method, UnsafeRawBufferPointer) {
        var found: (Method, UnsafeRawBufferPointer)?
        var fields = ProtoReader(message)
        while let tag = try fields.next() {
            if tag.field == 1 { found = try RequestOps.member(try fields.slice(tag)) } else { try fields.skip(tag) }
        }
        guard let found, found.0 != .range else {
            throw RPCStatus(.invalidArgument, "moonraft: a dry run needs a put, a delete or a transaction")
        }
        return found
    }

    private init(_ request: Request, _ method: Method, _ sent: [PluginOp], _ script: ScriptRequest? = nil) {
        self.request = request
        self.method = method
        self.sent = sent
        admission = Admission(request, method, Self.checks)
        admission.script = script
    }

    private func admit(_ message: UnsafeRawBufferPointer) {
        admission.run(message) { [self] admitted, rejection, message in
            request = admitted
            // The response has the warnings.
            request.call.dropTrailers()
            response.warnings = admission.state.warnings
            if let rejection { return finish(rejection) }
            check(entry(message))
        }
    }

    /// Applies the limits of a real write, but waits for no space and raises no alarm.
    private func check(_ entry: [UInt8]) {
        if context.isTooLarge(entry) { return finish(.requestTooLarge) }
        let cost = context.cost(of: entry, added: outcome?.draft?.writes)
        if let rejection = context.rejection(of: entry, costing: cost) { return finish(rejection) }
        let space = context.quota.verdict(on: cost, of: request.indexUser)
        if space == .diskFull { return finish(.diskFull) }
        if [.full, .fullOfTombstones, .exceedsShare].contains(space) { return finish(.noSpace) }
        let node = context.node
        request.ask(windowBytes: ProposalWindow.bytes(of: entry, costing: cost), { node.dryRun(entry, $0) }) {
            [self] result in
            guard let result else { throw RPCStatus.installingSnapshot }
            checked(result)
        }
    }

    private func entry(_ message: UnsafeRawBufferPointer) -> [UInt8] {
        let kind: Command.Kind = method == .put ? .put : method == .deleteRange ? .deleteRange : .txn
        let command = (admission.script?.call.command ?? message.array).withUnsafeBytes {
            Command.encode(kind: kind, body: $0, caller: request.caller, activation: request.activation)
        }
        return Command.entry(
            command, preconditions: outcome?.preconditions?.encoded, writeSet: outcome?.draft?.encoded)
    }

    private func checked(_ result: DryRunResult) {
        let unmet = outcome?.preconditions?.outcome(result.unmet)
        response.warnings += unmet?.warnings ?? []
        response.succeeded = result.succeeds
        if let error = result.error { return finish(unmet?.denial ?? RPCStatus(error), unmet?.decisions ?? []) }
        let writes = (evaluation?.request.ops ?? sent).enumerated().filter { _, op in
            (op.kind == .put || op.kind == .deleteRange) && (op.path.isEmpty || result.paths.contains(op.path))
        }
        request.path.decide(for: request.call) { [self] in
            writes.prefix(Self.maxWrites).map { describe($1, at: $0) }
        } then: { [self] described in
            response.writes = described
            response.moreWrites = Int64(writes.count - described.count)
            finish(.ok, unmet?.decisions ?? [])
        }
    }

    /// A script can copy anything into a write, so only a caller who may read its keys sees what scripts have made.
    private func describe(_ op: PluginOp, at position: Int) -> Moonraftpb_DryRunWrite {
        var write = Moonraftpb_DryRunWrite()
        write.isDelete = op.kind == .deleteRange
        write.plugin = op.author?.id ?? ""
        write.changed = op.author == nil && op != sent[position]
        write.ttl = op.ttl
        write.hidden = !request.mayReadValues(op.key, op.rangeEnd)
        if write.hidden && (write.changed || op.author != nil) { return write }
        write.key = Data(op.key)
        write.rangeEnd = Data(op.rangeEnd)
        write.value = Data(op.value)
        guard write.isDelete, !write.hidden else { return write }
        write.deleted = op.key.withUnsafeBytes { key in
            op.rangeEnd.withUnsafeBytes { Int64(context.node.store.total(key: key, rangeEnd: $0).keys) }
        }
        return write
    }

    /// The call succeeds whatever the write would get. The audit record has the status of the write.
    ///
    /// - Parameter later: the decisions about preconditions.
    private func finish(_ status: RPCStatus, _ later: [DecisionRecord] = []) {
        request.path.decide(for: request.call) { [self] in
            request.call.isOpen && outcome != nil && request.isFromAdministrator
        } then: { [self] in
            respond(status, later, toAdministrator: $0)
        }
    }

    private func respond(_ status: RPCStatus, _ later: [DecisionRecord], toAdministrator: Bool) {
        guard request.call.isOpen else { return request.reject(.abandoned) }
        response.header = context.generatedHeader()
        response.code = Int32(status.code.rawValue)
        response.message = status.message
        if let records = evaluation?.state.records, toAdministrator {
            if status.code == .ok { response.result = String(decoding: admission.script?.result ?? [], as: UTF8.self) }
            response.decisions = (records + later).map { record in
                .with {
                    $0.plugin = record.pluginID
                    $0.hook = record.hook.name
                    $0.verdict = record.verdict.name
                    $0.text = record.detail?.text ?? ""
                    $0.traceback = record.detail?.traceback ?? []
                }
            }
        }
        request.trail?.record.decisions += later
        request.trail.take()?.completed(status)
        request.respond(response.encoded)
    }
}

extension Request {
    /// Whether permissions and plugins would let the caller read these keys with their values. The plugins neither count
    /// nor log this check. Call it within ``RequestPath/decide(for:_:then:)``.
    package func mayReadValues(_ key: [UInt8], _ rangeEnd: [UInt8]) -> Bool {
        guard user?.mayRead(key, rangeEnd) ?? true else { return false }
        guard let gate = path.gate, gate.selects(.range) else { return true }
        let caller = user.map { .known(gate.identity(of: $0, call)) } ?? gate.identity(call)
        guard let identity = try? gate.resolve(caller, hasReadIndex: true)?.get() else { return false }
        let range = PluginRequest(rpc: .range, ops: [PluginOp(kind: .range, key: key, rangeEnd: rangeEnd)])
        let chain = gate.dryRunPlugins
        chain.beginRequest(providerCalls: gate.providerCalls(of: call))
        return chain.authorize(range, identity).isAllowed && chain.validate(range, identity).isAllowed
    }
}

extension RPCStatus {
    package static let installingSnapshot = RPCStatus(
        .unavailable, "moonraft: this member installs a snapshot", reason: .memberNotServing)
}
