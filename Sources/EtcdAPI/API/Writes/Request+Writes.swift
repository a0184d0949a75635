// The ways into the ``WritePipeline``.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine

extension Request {
    /// Proposes a message of the client, and responds with its result.
    ///
    /// - Parameters:
    ///   - response: the fields of the response after its header, if they do not come from the command.
    ///   - requester: the client, for changes that are logged with their requester.
    package func propose(
        _ kind: Command.Kind, _ body: UnsafeRawBufferPointer, response: [UInt8]? = nil, requester: String? = nil
    ) {
        let command = Command.encode(kind: kind, body: body, caller: caller, activation: activation)
        WritePipeline(command, of: self, for: .client(showsRevision: true, body: response), requester: requester)
            .start()
    }

    /// The same for a command that the service has built.
    ///
    /// - Parameter showsRevision: whether the response's header contains the store's revision.
    func propose(_ command: [UInt8], showsRevision: Bool = true, requester: String? = nil) {
        let command = Command.evaluated(command, under: activation)
        let recipient = WritePipeline.Recipient.client(showsRevision: showsRevision, body: nil)
        WritePipeline(command, of: self, for: recipient, requester: requester).start()
    }

    /// Proposes an admitted request of a lock, an election or a script, and leaves the call open. After a conflict the completion is not
    /// called, because the admission completes again.
    ///
    /// - Parameters:
    ///   - status: translates the errors of the state machine.
    ///   - outlivesCall: whether the write goes ahead although the call has ended.
    func propose(
        _ kind: Command.Kind, _ body: [UInt8], origin: Command.Origin,
        status: @escaping (ApplyError) -> RPCStatus = RPCStatus.init, outlivesCall: Bool = false,
        then completion: @escaping WritePipeline.Completion
    ) {
        let command = body.withUnsafeBytes {
            Command.encode(kind: kind, origin: origin, body: $0, caller: caller, activation: activation)
        }
        WritePipeline(command, of: self, for: .service(status: status, completion), outlivesCall: outlivesCall).start()
    }
}

extension RequestPath {
    /// Proposes a command of the member itself, which no plugin evaluates. `done` gets nil once it is applied, or why it has failed.
    func propose(_ command: [UInt8], then done: @escaping (RPCStatus?) -> Void) {
        let call = ServerCall.withoutClient(Method.txn.id, on: context.loop)
        call.requestClass = .critical
        let recipient = WritePipeline.Recipient.service(status: RPCStatus.init) { result in
            if case .failure(let status) = result { done(status) } else { done(nil) }
        }
        WritePipeline(command, of: Request(call, self), for: recipient).start()
    }
}

extension Request {
    /// Adds the id of this request and its user to an entry that changes keys. The member's own commands have neither.
    func signing(_ entry: [UInt8]) -> [UInt8] {
        guard let gate = path.gate, Command.kind(of: entry)?.writesKeys == true, Command.origin(of: entry) != .core
        else {
            return entry
        }
        return Command.signing(entry, with: gate.outbox.signature(request: number, user: authorName(gate)))
    }

    private func authorName(_ gate: PolicyGate) -> String {
        if let identity, case .success(let caller)? = gate.resolve(identity, hasReadIndex: true) {
            return caller.authorName
        }
        if let user { return user.policyIdentity?.authorName ?? user.name.text }
        // No hook is bound to the keys, so nothing has looked at the credential yet.
        return gate.auditedIdentity(call, Method(call), nil, asksPlugins: true).authorName
    }
}
