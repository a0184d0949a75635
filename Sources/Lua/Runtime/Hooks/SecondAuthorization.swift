/// Runs the `authz` hooks for `id:may_write`, while the chain of the request is in the middle of another hook.
final class SecondAuthorization {
    private let set: PluginSet
    private unowned let scope: HookScope
    private lazy var chain = HookChain(set, storeView: scope.storeView, isDryRun: true)

    init(_ set: PluginSet, for scope: HookScope) {
        self.set = set
        self.scope = scope
    }

    /// Nil if a hook must wait. The hook that has asked then waits in its place, and asks again.
    func allows(_ request: PluginRequest, _ identity: PluginIdentity) throws(HostError) -> Bool? {
        chain.beginRequest(providerCalls: scope.state.providerCalls)
        chain.scope.asker = scope
        switch chain.authorize(request, identity) {
        case .allow: return true
        case .wait(let dependency):
            scope.notes.waitsForProvider = dependency == .provider
            return nil
        case .deny:
            guard let failed = chain.records.last, failed.verdict == .error else { return false }
            throw scope.refuse("the authz hook of \(failed.pluginID) has failed", detail: failed.detail?.text)
        }
    }
}
