// Asks each admission hook by itself, for callers that know only a part of a request and must learn whether the rest matters.

import CMoonraftLua
import MoonraftStateMachine

/// What one hook says about a request, whatever the mode of its plugin.
package struct HookVerdict {
    package enum Outcome: Equatable {
        case allowed(isChanged: Bool)
        case rejected(String)
        case failed(String)
    }

    package let plugin: LoadedPlugin
    package let hook: PluginHook
    package let outcome: Outcome
    package let circumstances: Circumstances
    package let preconditions: [(precondition: Precondition, text: String)]
    /// Also those of a hook that has rejected the request afterwards.
    package let addedWrites: [PluginOp]
}

package struct HookSurvey {
    private static let nobody = PluginIdentity()

    private let chain: HookChain
    private var scope: HookScope { chain.scope }

    /// - Parameter chain: one for dry runs.
    package init(_ chain: HookChain) {
        precondition(chain.scope.isDryRun, "only dry runs ask each hook")
        self.chain = chain
    }

    /// Runs every admission hook that can be bound to a request, without a caller, and also after a rejection. The request takes
    /// the changes that it would get if all plugins were enforced.
    ///
    /// - Parameter body: called after each hook.
    package func askEachHook(about request: inout PluginRequest, _ body: (HookVerdict) -> Void) {
        for hook in [PluginHook.admitMutate, .admitValidate] {
            for link in chain.chain(hook).flatMap({ [$0] + $0.shadows })
            where link.selection.contains(request, for: link.plugin) && request.ops.contains(where: link.plugin.covers)
            {
                let verdict = ask(hook, link, request)
                if verdict.outcome == .allowed(isChanged: true), link.plugin.shadowOf == nil {
                    request.ops = scope.request.ops
                }
                body(verdict)
            }
        }
        scope.request.ops = []
    }

    private func ask(_ hook: PluginHook, _ link: HookChain.Link, _ request: PluginRequest) -> HookVerdict {
        chain.beginRequest()
        scope.clearNotes()
        scope.request = request
        scope.isChanged = false
        scope.show(Self.nobody)
        scope.circumstances = link.plugin.match.users == nil && link.plugin.match.roles == nil ? [] : .caller
        _ = moonraft_view_take_reads(scope.view)
        let outcome: HookVerdict.Outcome =
            switch chain.outcome(of: hook, link, []) {
            case .allowed(let isChanged, _): .allowed(isChanged: isChanged)
            case .rejected(let reason, _): .rejected(reason)
            case .failed(let detail, _, _): .failed(detail)
            case nil: .failed("the hook would have to wait")
            }
        var read = Circumstances(rawValue: moonraft_view_take_reads(scope.view))
        if !request.usesLeases { read.remove(.lease) }
        return HookVerdict(
            plugin: link.plugin, hook: hook, outcome: outcome,
            circumstances: read.union(scope.circumstances.take() ?? []),
            preconditions: scope.notes.preconditions.map {
                (Precondition($0.alternatives, operation: $0.operation), $0.text)
            }, addedWrites: scope.notes.added)
    }
}
