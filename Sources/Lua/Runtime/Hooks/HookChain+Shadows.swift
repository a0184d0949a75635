// Runs shadow versions of a plugin alongside it, and counts the requests that they decide differently.
//
// A shadow sees each request as the plugin does, before the plugin changes it. If either must wait for a read index or
// a lease, both start again afterwards. Side effects are not repeated (HookReplay.swift).

import MoonraftText

extension HookChain {
    /// One version's decision about a request. The wording of a rejection is ignored.
    private struct VersionResult {
        enum Kind: String { case accepts, rejects, fails }

        var kind = Kind.accepts
        /// The operations afterwards, if the request continues.
        var ops: [PluginOp]
        /// What a procedure or timer has returned.
        var result: [UInt8]?
        var reason = ""

        func differs(from other: VersionResult) -> Bool {
            kind != other.kind || kind == .accepts && (ops != other.ops || result != other.result)
        }

        /// `rejects (the key is too long)`, or the first operation that differs.
        func described(besides other: VersionResult) -> String {
            guard kind == .accepts && other.kind == .accepts else {
                return reason.isEmpty ? kind.rawValue : "\(kind.rawValue) (\(reason))"
            }
            if ops == other.ops { return "returns " + (result.map(Self.summary) ?? "nothing") }
            let first = zip(ops, other.ops).prefix { $0 == $1 }.count(where: { _ in true })
            guard first < ops.count else { return first == 0 ? "writes nothing" : "adds nothing more" }
            let op = ops[first]
            var text = "\(op.author == nil ? "has" : "adds") \(op.kind.name) \"\(HookScope.shown(op.key))\""
            if !op.rangeEnd.isEmpty { text += " to \"\(HookScope.shown(op.rangeEnd))\"" }
            if op.kind == .put { text += " of \(Self.summary(op.value))" }
            if op.ttl != 0 { text += " for \(op.ttl) s" } else if op.lease != 0 { text += " with a lease" }
            return text
        }

        /// The readers of a difference may not be allowed to see values.
        private static func summary(_ value: [UInt8]) -> String { counted(value.count, "byte") }
    }

    /// Runs the shadows of a link, then the link, and compares. Returns nil if the chain continues.
    ///
    /// - Parameter runs: whether the plugin itself evaluates this request.
    func runWithShadows(
        _ hook: PluginHook, _ link: Link, _ position: Int, _ warnings: inout [String],
        _ request: PluginRequest, _ identity: PluginIdentity, runs: Bool
    ) -> Decision? {
        let before = scope.request.ops
        let noted = records.count
        // Each version has its own replay, because any of them can wait.
        var replays = (state.replay ?? HookReplay()).separated(link.shadows.count + 1)
        func runPart(_ i: Int, _ part: Link, _ warnings: inout [String]) -> Decision? {
            discardedOps = nil
            state.replay = replays[i]
            let decision = runOne(hook, part, position, &warnings)
            state.replay = nil
            replays[i] = scope.replay
            guard case .wait? = decision else { return decision }
            // All of them run again.
            scope.replay = HookReplay(together: replays, waiting: i)
            state.records.removeLast(records.count - noted)
            return decision
        }
        var responses: [(shadow: Link, result: VersionResult?)] = []
        for (i, shadow) in link.shadows.enumerated() {
            guard isAsked(shadow, request, identity, isShown: true) else {
                responses.append((shadow, VersionResult(ops: before)))
                continue
            }
            if let decision = runPart(i, shadow, &warnings) { return decision }
            responses.append((shadow, lastResponse()))
        }
        let decision = runs ? runPart(link.shadows.count, link, &warnings) : nil
        if case .wait? = decision { return decision }
        guard !scope.isDryRun, let own = runs ? lastResponse() : VersionResult(ops: before) else { return decision }
        for (shadow, result) in responses {
            guard let result, result.differs(from: own), state.sideEffects.reportsFirst(.difference, of: shadow) else {
                continue
            }
            shadow.vm.counters.differed(hook)
            let original = own.described(besides: result)
            let text = result.described(besides: own)
            shadow.plugin.differed(
                hook, request: scope.described(hook, ""), original: original,
                own: text == original ? "\(text), but with other content" : text)
        }
        return decision
    }

    /// The same for a credential.
    func authenticateWithShadows(_ link: Link, _ request: AuthnRequest, _ cacheKey: [UInt8]?) -> AuthnOutcome? {
        let noted = records.count
        var responses: [(shadow: Link, result: String)] = []
        for shadow in link.shadows where shadow.plugin.hooks.contains(.authn) {
            let (outcome, result) = identify(shadow, request, nil)
            // A shadow can wait only for a read index or a provider.
            if let outcome { return outcome }
            responses.append((shadow, result))
        }
        let (outcome, own) = identify(link, request, cacheKey)
        switch outcome {
        case .needsReadIndex, .needsProvider:
            state.records.removeLast(records.count - noted)
            return outcome
        default: break
        }
        for (shadow, result) in responses where result != own {
            shadow.vm.counters.differed(.authn)
            shadow.plugin.differed(.authn, request: described(request, ""), original: own, own: result)
        }
        return outcome
    }

    private func identify(
        _ link: Link, _ request: AuthnRequest, _ cacheKey: [UInt8]?
    ) -> (AuthnOutcome?, result: String) {
        foundIdentity = nil
        let noted = records.count
        let outcome = authenticateOne(link.plugin, link.vm, request, cacheKey)
        if let identity = foundIdentity {
            return (outcome, "finds \(identity.user) with the roles \(identity.roles.sorted())")
        }
        guard records.count > noted, let record = records.last else { return (outcome, "does not know it") }
        return (outcome, record.verdict == .error ? "fails" : "rejects it")
    }

    /// The decision of the hook that ran last; nil if the circuit breaker skipped it.
    private func lastResponse() -> VersionResult? {
        guard let record = records.last else { return nil }
        let reason = record.detail?.text ?? ""
        switch record.verdict {
        case .allow, .changed: return VersionResult(ops: discardedOps ?? scope.request.ops, result: scope.scriptResult)
        case .deny, .wouldDeny: return VersionResult(kind: .rejects, ops: [], reason: reason)
        case .error: return VersionResult(kind: .fails, ops: [], reason: reason)
        case .skipped: return nil
        }
    }
}
