// What a request means for derived prefixes: whose hooks have seen it, and whether it writes where it must not.

import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine

extension HookChain {
    /// Updates ``HookState/seenBy`` after an enforced plugin has allowed the request in a hook that can write.
    ///
    /// - Parameters:
    ///   - before: the operations before that hook.
    ///   - unclaimed: the prefixes below which its writes were dropped.
    func noteSeen(by plugin: LoadedPlugin, in hook: PluginHook, before: [PluginOp], unclaimed: [[UInt8]]) {
        for derivation in set.derivations {
            let isOwn = derivation.plugin == plugin.id && !unclaimed.contains(where: derivation.prefixes.contains)
            let ownHookHasRun = isOwn && hook == .admitMutate
            if !ownHookHasRun, scope.isChanged, !derivation.hasSameSourceWrites(before, scope.request.ops) {
                state.seenBy.removeAll { $0 == derivation.fingerprint }
            } else if isOwn, !ownHookHasRun || plugin.subscribesToEnds, !state.seenBy.contains(derivation.fingerprint) {
                state.seenBy.append(derivation.fingerprint)
            }
        }
    }

    /// Nil unless somebody writes below a derived prefix who must not.
    func foreignWriteRejection(_ request: PluginRequest) -> RPCStatus? {
        let ops = request.endsLease ? request.added : request.ops[...]
        for derivation in set.derivations {
            for prefix in derivation.prefixes {
                lazy var isClaimed = scope.storeView?.unclaimedPrefixes(of: derivation).contains(prefix) != true
                for i in ops.indices where ops[i].changesKeys && KeyMatch.touches(ops[i].key, ops[i].rangeEnd, prefix) {
                    guard let reason = derivation.objection(to: ops[i], below: prefix, isClaimed, scope.storeView)
                    else {
                        continue
                    }
                    let text = "the keys below \"\(HookScope.shown(prefix))\" \(reason)"
                    return RPCStatus(.invalidArgument, plugin: derivation.plugin, text)
                }
            }
        }
        return nil
    }

    /// The derived prefixes of a plugin that its jobs have not claimed. Its hook still decides, but writes nothing there.
    func unclaimedPrefixes(of plugin: LoadedPlugin) -> [[UInt8]] {
        guard !plugin.derived.isEmpty, let store = scope.storeView else { return [] }
        return set.derivations.filter { $0.plugin == plugin.id }.flatMap(store.unclaimedPrefixes)
    }

    /// The end of a rejection, if waiting for the job will not help; otherwise empty.
    func obstacle(among unclaimed: [[UInt8]]) -> String {
        unclaimed.first { scope.storeView?.hasKeys(below: $0) == true }.map { " (\(Derivation.obstacleText($0)))" }
            ?? ""
    }
}

extension Derivation {
    /// A claimed prefix belongs to its plugin. Clients keep one that is not claimed for as long as it has keys.
    fileprivate func objection(
        to op: PluginOp, below prefix: [UInt8], _ isClaimed: Bool, _ store: (any PluginStoreView)?
    ) -> String? {
        if op.author?.id == plugin { return isClaimed ? nil : "do not belong to this plugin yet" }
        if sources.allSatisfy(op.deletesAll) || (!isClaimed && store?.hasKeys(below: prefix) == true) { return nil }
        return "are derived, and only this plugin writes them"
    }

    fileprivate func hasSameSourceWrites(_ before: [PluginOp], _ after: [PluginOp]) -> Bool {
        func writesSource(_ op: PluginOp) -> Bool {
            op.changesKeys && sources.contains { KeyMatch.touches(op.key, op.rangeEnd, $0) }
        }
        return before.filter(writesSource).elementsEqual(after.filter(writesSource)) {
            $0.key == $1.key && $0.rangeEnd == $1.rangeEnd && $0.value == $1.value
        }
    }
}

extension PluginOp {
    fileprivate func deletesAll(below prefix: [UInt8]) -> Bool {
        interval.joined(with: KeyInterval(prefix: prefix)) == interval
    }
}

extension PluginSet {
    /// Whether there are operations, and each is a write of a plugin to one of its derived prefixes.
    func derivesAll(_ ops: [PluginOp]) -> Bool {
        !ops.isEmpty
            && ops.allSatisfy { op in
                guard let author = op.author, let plugin = self[author.id] else { return false }
                return plugin.derived.contains { KeyMatch.within(op.key, op.rangeEnd, $0.prefix) }
            }
    }

    /// Checks that each derived prefix has one plugin, and does not depend on itself.
    ///
    /// - Parameter plugins: without shadows.
    static func checkDerivedPrefixes(_ plugins: [LoadedPlugin]) throws(PluginError) {
        let running = plugins.filter { $0.mode != .off }
        let owners = running.filter { !$0.derived.isEmpty }
        for owner in owners {
            for prefix in owner.derived.map(\.prefix) {
                // A plugin that may write a wider prefix need not write this part of it.
                let rival = running.first { $0 !== owner && $0.writes.contains { $0.starts(with: prefix) } }
                guard let rival else { continue }
                throw PluginError(
                    location: rival.binding.location,
                    message:
                        "\"\(rival.id)\" writes below \"\(HookScope.shown(prefix))\", which \"\(owner.id)\" derives")
            }
        }
        if let cycle = MutationOrder(owners).cycles.first {
            throw PluginError(location: cycle.plugins.first?.binding.location, message: cycle.description)
        }
    }
}
