import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine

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
