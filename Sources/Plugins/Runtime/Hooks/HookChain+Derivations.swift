// What a request means for derived prefixes: whose hooks have seen it, and whether it writes where it must not.

import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine

extension HookChain {
    /// Updates ``HookScope/seenBy`` after an enforced plugin has allowed the request in a hook that can write.
    ///
    /// - Parameter before: the operations before that hook.
    func noteSeen(by plugin: LoadedPlugin, in hook: PluginHook, before: [PluginOp]) {
        for derivation in set.derivations {
            let isOwn = derivation.plugin == plugin.id
            let ownHookHasRun = isOwn && hook == .admitMutate
            if !ownHookHasRun, scope.isChanged, !derivation.hasSameSourceWrites(before, scope.request.ops) {
                scope.seenBy.removeAll { $0 == derivation.fingerprint }
            } else if isOwn, !ownHookHasRun || plugin.subscribesToEnds, !scope.seenBy.contains(derivation.fingerprint) {
                scope.seenBy.append(derivation.fingerprint)
            }
        }
    }

    /// Nil unless somebody other than its plugin writes below a derived prefix.
    func foreignWriteRejection(_ request: PluginRequest) -> RPCStatus? {
        for op in request.endsLease ? request.added : request.ops[...] where op.changesKeys {
            for derivation in set.derivations {
                guard let prefix = derivation.prefixes.first(where: { KeyMatch.touches(op.key, op.rangeEnd, $0) }),
                    op.author?.id != derivation.plugin, !derivation.sources.allSatisfy(op.deletesAll)
                else { continue }
                let text = "the keys below \"\(HookScope.shown(prefix))\" are derived, and only this plugin writes them"
                return RPCStatus(.invalidArgument, plugin: derivation.plugin, text)
            }
        }
        return nil
    }
}

extension Derivation {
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
    fileprivate var changesKeys: Bool { kind == .put || kind == .deleteRange }

    fileprivate func deletesAll(below prefix: [UInt8]) -> Bool {
        interval.joined(with: KeyInterval(prefix: prefix)) == interval
    }
}
