// Runs shadow versions of a plugin alongside it, and counts the requests that they decide differently.
//
// A shadow sees each request as the plugin does, before the plugin changes it. If either must wait for a read index or
// a lease, both start again afterwards. Side effects are not repeated (HookReplay.swift).

extension HookChain {
    /// One version's decision about a request. The wording of a rejection is ignored.
    private struct Answer {
        enum Kind: String { case agrees, refuses, fails }

        var kind = Kind.agrees
        /// The operations afterwards, if the request continues.
        var ops: [PluginOp]
        var reason = ""

        func differs(from other: Answer) -> Bool {
            kind != other.kind || kind == .agrees && ops != other.ops
        }

        /// `refuses (the key is too long)`
        func described(besides other: Answer) -> String {
            if kind == .agrees && other.kind == .agrees { return "makes other changes" }
            return reason.isEmpty ? kind.rawValue : "\(kind.rawValue) (\(reason))"
        }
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
        var replays = (resumed ?? HookReplay()).separated(link.shadows.count + 1)
        func runPart(_ i: Int, _ part: Link, _ warnings: inout [String]) -> Decision? {
            discardedOps = nil
            resumed = replays[i]
            let decision = runOne(hook, part, position, &warnings)
            resumed = nil
            replays[i] = scope.replay
            guard case .wait? = decision else { return decision }
            // All of them run again.
            scope.replay = HookReplay(together: replays, waiting: i)
            records.removeLast(records.count - noted)
            return decision
        }
        var answers: [(shadow: Link, answer: Answer?)] = []
        for (i, shadow) in link.shadows.enumerated() {
            guard isAsked(shadow, request, identity, isShown: true) else {
                answers.append((shadow, Answer(ops: before)))
                continue
            }
            if let decision = runPart(i, shadow, &warnings) { return decision }
            answers.append((shadow, lastAnswer()))
        }
        let decision = runs ? runPart(link.shadows.count, link, &warnings) : nil
        if case .wait? = decision { return decision }
        guard let own = runs ? lastAnswer() : Answer(ops: before) else { return decision }
        for (shadow, answer) in answers {
            guard let answer, answer.differs(from: own) else { continue }
            shadow.vm.counters.differed(hook)
            let reason =
                "\(link.plugin.id) \(own.described(besides: answer)), "
                + "\(shadow.plugin.id) \(answer.described(besides: own))"
            shadow.plugin.logBounded(.info, "decision differs", scope.described(hook, reason))
        }
        return decision
    }

    /// The same for a credential.
    func authenticateWithShadows(_ link: Link, _ request: AuthnRequest, _ cacheKey: [UInt8]?) -> AuthnOutcome? {
        let noted = records.count
        var answers: [(shadow: Link, answer: String)] = []
        for shadow in link.shadows where shadow.plugin.hooks.contains(.authn) {
            let (outcome, answer) = identify(shadow, request, nil)
            // A shadow can wait only for a read index.
            if let outcome { return outcome }
            answers.append((shadow, answer))
        }
        let (outcome, own) = identify(link, request, cacheKey)
        if case .needsReadPoint? = outcome {
            records.removeLast(records.count - noted)
            return outcome
        }
        for (shadow, answer) in answers where answer != own {
            shadow.vm.counters.differed(.authn)
            let reason = "\(link.plugin.id) \(own), \(shadow.plugin.id) \(answer)"
            shadow.plugin.logBounded(.info, "decision differs", described(request, reason))
        }
        return outcome
    }

    private func identify(
        _ link: Link, _ request: AuthnRequest, _ cacheKey: [UInt8]?
    ) -> (AuthnOutcome?, answer: String) {
        foundIdentity = nil
        let noted = records.count
        let outcome = authenticateOne(link.plugin, link.vm, request, cacheKey)
        if let identity = foundIdentity {
            return (outcome, "finds \(identity.user) with the roles \(identity.roles.sorted())")
        }
        guard records.count > noted, let record = records.last else { return (outcome, "does not know it") }
        return (outcome, record.verdict == .error ? "fails" : "refuses it")
    }

    /// The decision of the hook that ran last; nil if the circuit breaker skipped it.
    private func lastAnswer() -> Answer? {
        guard let record = records.last else { return nil }
        let reason = record.detail?.text ?? ""
        switch record.verdict {
        case .allow, .changed: return Answer(ops: discardedOps ?? scope.request.ops)
        case .deny, .wouldDeny: return Answer(kind: .refuses, ops: [], reason: reason)
        case .error: return Answer(kind: .fails, ops: [], reason: reason)
        case .skipped: return nil
        }
    }
}
