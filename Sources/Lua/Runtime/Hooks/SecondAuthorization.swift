/// Runs the `authz` hooks for `id:may_write`, while the chain of the request is in the middle of another hook.
final class SecondAuthorization {
    private let set: PluginSet
    private unowned let scope: HookScope
    private lazy var chain = HookChain(set, storeView: scope.storeView, isDryRun: true)

    init(_ set: PluginSet, for scope: HookScope) {
        self.set = set
        self.scope = scope
    }

    func allows(_ request: PluginRequest, _ identity: PluginIdentity) -> Bool {
        chain.beginRequest()
        return chain.authorize(request, identity).isAllowed
    }
}
