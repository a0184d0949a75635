// Decides what each policy would have done to a change, although the request is unknown.
//
// The hooks run on each request that can have made the change. A verdict counts if they all agree on it, and if no hook has
// read anything that only the real request could tell, such as the user.

import MoonraftMigrationMessages
import MoonraftPluginRuntime

typealias Finding = Moonraftpb_PolicyFindings.Finding

/// What a plugin has against a request, or what it would need to know.
struct Verdict: Equatable {
    /// Nil if the plugin allows the request.
    var kind: Finding.Kind?
    var unknown = Finding.Unknown.nothing
    var hook = ""
    var message = ""
    var hasReadCompares = false

    mutating func object(_ kind: Finding.Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }
}

final class Judge {
    /// Those that decide about writes.
    let plugins: [LoadedPlugin]
    let store: PastStore
    private let chain: HookChain

    /// What all plugins say about one request.
    private struct Evaluation {
        var verdicts: [String: Verdict] = [:]
        /// Of the hooks that derive keys.
        var derivations: [HookVerdict] = []
    }

    static func plugins(of set: PluginSet) -> [LoadedPlugin] {
        set.inOrder.filter { !$0.hooks.isDisjoint(with: [.authn, .authz, .admitMutate, .admitValidate]) }
    }

    init(_ set: PluginSet, _ store: PastStore) {
        plugins = Self.plugins(of: set)
        self.store = store
        chain = HookChain(set, storeView: store, isDryRun: true)
    }

    /// Judges the revision that follows the store's, or else the creation of the store's hidden key.
    ///
    /// - Returns: the verdicts of the plugins that are bound to the change, and what their hooks would have derived.
    func verdicts(on change: Change) -> (byPlugin: [String: [Verdict]], derivations: [HookVerdict]) {
        let bound = plugins.filter { change.writes.contains(where: $0.covers) || $0.hooks.contains(.authn) }
        guard !bound.isEmpty else { return ([:], []) }
        let evaluations = change.requests(store).map { evaluate($0, of: change) }
        var byPlugin: [String: [Verdict]] = [:]
        for plugin in bound {
            let candidates = evaluations.map { $0.verdicts[plugin.id] }
            var verdicts = candidates.contains { $0 != nil } ? [conclude(candidates, by: plugin, on: change)] : []
            for hook in [PluginHook.authn, .authz] where plugin.hooks.contains(hook) && store.hidden == nil {
                verdicts.append(Verdict(kind: .notJudged, unknown: .user, hook: hook.name))
            }
            if !verdicts.isEmpty { byPlugin[plugin.id] = verdicts.filter { $0.kind != nil } }
        }
        return (byPlugin, evaluations[0].derivations)
    }

    /// The key to which a verdict is due: the first one that gets it also when it is written alone.
    func key(causing verdict: Verdict, of plugin: String, in change: Change) -> [UInt8] {
        let covered = change.writes.indices.filter { chain.set[plugin]?.covers(change.writes[$0]) == true }
        guard covered.count > 1, !verdict.message.isEmpty else { return change.writes[covered.first ?? 0].key }
        let cause = covered.prefix(Change.maxTransactionOps).first { index in
            verdicts(on: change[index]).byPlugin[plugin]?.contains { $0.message == verdict.message } == true
        }
        return change.writes[cause ?? covered[0]].key
    }

    /// Updates the derived keys. etcd has made the change in any case, so they must also follow one that their hook rejects.
    func derive(_ derivations: [HookVerdict], from change: Change) {
        for derivation in derivations {
            switch derivation.outcome {
            case .allowed: store.derived.apply(derivation.addedWrites)
            case .failed: store.derived.lose()
            case .rejected where store.hidden != nil: store.derived.apply(derivation.addedWrites)
            case .rejected: change.writes.forEach { deriveInTwoSteps($0, by: derivation.plugin) }
            }
        }
    }

    /// A hook may reject a put before it has removed what the old value has left, so the key is deleted first.
    private func deriveInTwoSteps(_ write: PluginOp, by plugin: LoadedPlugin) {
        func run(_ rpc: RPCKind, _ op: PluginOp) {
            var request = PluginRequest(rpc: rpc, ops: [op])
            var added: [PluginOp] = []
            HookSurvey(chain).askEachHook(about: &request) { if $0.plugin === plugin { added += $0.addedWrites } }
            store.derived.apply(added)
        }
        run(.deleteRange, PluginOp(kind: .deleteRange, key: write.key))
        guard write.kind == .put else { return }
        store.hidden = store.get(write.key)
        run(.put, write)
        store.hidden = nil
    }

    /// - Parameter candidates: one for each possible request; nil if the plugin is not bound to it.
    private func conclude(_ candidates: [Verdict?], by plugin: LoadedPlugin, on change: Change) -> Verdict {
        let asked = candidates.compactMap(\.self)
        if let open = asked.first(where: { $0.kind == .notJudged }) { return open }
        guard var objection = asked.first(where: { $0.kind != nil }) else { return Verdict() }
        // For a stored key, only its value is in question.
        if store.hidden != nil, asked.contains(where: { $0.kind == nil }) { return Verdict() }
        let isUnanimous = store.hidden != nil || candidates.allSatisfy { $0?.kind != nil }
        if !isUnanimous || change.mayEndLease(store) || wantsOtherCompare(objection, by: plugin, on: change) {
            objection.kind = .notJudged
            objection.unknown = .form
        }
        return objection
    }

    /// A plugin that treats the compares of the written keys like a useless one may be looking for a third kind.
    private func wantsOtherCompare(_ objection: Verdict, by plugin: LoadedPlugin, on change: Change) -> Bool {
        objection.hasReadCompares
            && evaluate(change.carelessTransaction, of: change).verdicts[plugin.id]?.message == objection.message
    }

    private func evaluate(_ original: PluginRequest, of change: Change) -> Evaluation {
        var request = original
        var hooks: [(HookVerdict, Finding.Unknown)] = []
        // What the changes of earlier hooks depend on.
        var inherited = Finding.Unknown.nothing
        store.hasReadUnknownKeys = false
        HookSurvey(chain).askEachHook(about: &request) { hook in
            var unknown = Finding.Unknown(hook.circumstances) ?? (store.hasReadUnknownKeys ? .addedWrites : .nothing)
            store.hasReadUnknownKeys = false
            if hook.outcome == .allowed(isChanged: true), inherited == .nothing { inherited = unknown }
            if case .rejected = hook.outcome, unknown == .nothing { unknown = inherited }
            hooks.append((hook, unknown))
        }
        let writes = request.ops.filter(\.isWrite).flatMap {
            $0.author != nil || $0.rangeEnd.isEmpty ? [$0] : change.writes
        }
        var evaluation = Evaluation()
        for (hook, unknown) in hooks {
            let verdict = verdict(of: hook, dependingOn: unknown, writes)
            if evaluation.verdicts[hook.plugin.id]?.kind == nil { evaluation.verdicts[hook.plugin.id] = verdict }
            if hook.hook == .admitMutate, !hook.plugin.derived.isEmpty, hook.plugin.shadowOf == nil {
                evaluation.derivations.append(hook)
            }
        }
        return evaluation
    }

    private func verdict(of hook: HookVerdict, dependingOn unknown: Finding.Unknown, _ writes: [PluginOp]) -> Verdict {
        var verdict = Verdict(
            unknown: unknown, hook: hook.hook.name, hasReadCompares: hook.circumstances.contains(.compares))
        switch hook.outcome {
        case .rejected(let message): verdict.object(.rejected, message)
        // Without its provider or its lease, a hook fails for a reason that says nothing.
        case .failed(let message): if unknown == .nothing { verdict.object(.failed, message) }
        case .allowed:
            for (precondition, text) in hook.preconditions {
                store.hasReadUnknownKeys = false
                let answer = store.holds(precondition, for: writes)
                if store.hasReadUnknownKeys { verdict.unknown = .addedWrites }
                if case .unknown(let reason) = answer { verdict.unknown = reason }
                guard answer == .known(false) else { continue }
                verdict.object(.rejected, text)
                if !store.hasReadUnknownKeys { verdict.unknown = unknown }
                break
            }
        }
        if verdict.unknown != .nothing { verdict.kind = .notJudged }
        return verdict
    }
}

extension Finding.Unknown {
    fileprivate init?(_ read: Circumstances) {
        let reasons: [(Circumstances, Self)] = [
            (.caller, .user), (.provider, .provider), (.counters, .counters), (.lease, .lease), (.time, .time),
        ]
        guard let first = reasons.first(where: { read.contains($0.0) }) else { return nil }
        self = first.1
    }
}
