import MoonraftBase
import MoonraftStateMachine

/// The plugins' preconditions for one request. The log entry holds the conditions. This object holds the plugin that set
/// each one, and the client's error. Confined to the request's event loop.
package final class RequestPreconditions {
    /// A precondition and the plugin that set it.
    package struct Item {
        let precondition: HookPrecondition
        package let plugin: LoadedPlugin
        package let hook: PluginHook
        let counters: HookCounters
    }

    /// The preconditions in their log entry encoding.
    package let encoded: [UInt8]
    private let items: [Item]

    package init(_ items: [Item]) {
        self.items = items
        encoded = Precondition.encode(
            items.map {
                Precondition(
                    $0.precondition.alternatives, isAdvisory: $0.plugin.mode != .enforce,
                    operation: $0.precondition.operation)
            })
    }

    /// Whether one of them belongs to a single operation. The entry then needs a write set.
    package var namesOperations: Bool { items.contains { $0.precondition.operation != nil } }

    /// Like ``encoded``, but no lease is short enough. A trial uses it to check whether the TTL of a lease matters.
    var encodedAgainstLeases: [UInt8] {
        Precondition.encode(
            items.map { item in
                var alternatives = item.precondition.alternatives
                for i in alternatives.indices where alternatives[i].kind == .leaseAtMost { alternatives[i].limit = 0 }
                return Precondition(alternatives, operation: item.precondition.operation)
            })
    }

    /// The consequences of unmet preconditions.
    package struct Outcome {
        /// Why the request was rejected; nil if all of them were only advisory.
        package var denial: RPCStatus?
        package var warnings: [String] = []
        /// For the audit record.
        package var decisions: [DecisionRecord] = []
    }

    /// - Parameter unmet: `ApplyResult.unmet`.
    package func outcome(_ unmet: [Int]) -> Outcome {
        var outcome = Outcome()
        for item in items(at: unmet) {
            let plugin = item.plugin
            let text = item.precondition.text
            let isBinding = plugin.mode == .enforce
            if isBinding {
                outcome.denial = outcome.denial ?? RPCStatus(item.precondition.code, plugin: plugin.id, text)
            } else if plugin.mode == .warn {
                outcome.warnings.append("\(plugin.id): \(text)")
            }
            outcome.decisions.append(
                DecisionRecord(
                    plugin: plugin.label, hook: item.hook, verdict: isBinding ? .deny : .wouldDeny, microseconds: 0,
                    detail: DecisionRecord.Detail(text: text, annotations: [])))
        }
        return outcome
    }

    /// Counts and logs the preconditions that were not met, and returns their ``outcome(_:)``.
    package func failed(_ unmet: [Int], _ request: PluginRequest, _ identity: PluginIdentity) -> Outcome {
        compareShadows(unmet, request, identity)
        for item in items(at: unmet) {
            let plugin = item.plugin
            let text = item.precondition.text
            let isBinding = plugin.mode == .enforce
            if isBinding { item.counters.denied(item.hook) } else { item.counters.warned(item.hook) }
            if plugin.mode == .warn { plugin.shared.warned(text, now: plugin.environment.clock.monotonic()) }
            if plugin.mode != .audit && plugin.mode != .shadow {
                plugin.logBounded(
                    .warning, isBinding ? "request rejected" : "would deny",
                    HookScope.described(request, identity, item.hook, text))
            }
        }
        return outcome(unmet)
    }

    private func items(at positions: [Int]) -> [Item] { positions.filter(items.indices.contains).map { items[$0] } }

    /// Counts the shadows that disagree with their plugin about the write.
    private func compareShadows(_ unmet: [Int], _ request: PluginRequest, _ identity: PluginIdentity) {
        let rejecting = Set(items(at: unmet).map(\.plugin.id))
        var compared: Set<String> = []
        for item in items {
            guard let id = item.plugin.shadowOf, compared.insert(item.plugin.id).inserted,
                rejecting.contains(id) != rejecting.contains(item.plugin.id)
            else { continue }
            item.counters.differed(item.hook)
            let (original, own) = rejecting.contains(id) ? ("rejects", "accepts") : ("accepts", "rejects")
            item.plugin.differed(
                item.hook, request: HookScope.described(request, identity, item.hook, ""), original: original, own: own)
        }
    }

}
