/// The order of the `admit_mutate` hooks of a set.
///
/// A hook sees only what earlier hooks have done, so a plugin that reacts to keys runs after the plugins that write them.
/// `order` decides the rest. Plugins that derive keys run as late as they can, because they need the final request.
package struct MutationOrder {
    /// Plugins of which each writes keys that the next one follows, and the last one those of the first.
    struct Cycle: CustomStringConvertible {
        let plugins: [LoadedPlugin]

        var description: String {
            let steps = zip(plugins, plugins.dropFirst() + plugins.prefix(1)).map { writer, follower in
                let prefix = HookScope.shown(writer.prefix(followedBy: follower) ?? [])
                return "\"\(writer.id)\" writes below \"\(prefix)\", which \"\(follower.id)\" follows"
            }
            return "the order of the plugins has a cycle: " + steps.joined(separator: "; ")
        }
    }

    /// In the order that holds where no plugin depends on another.
    private let plugins: [LoadedPlugin]

    /// - Parameter plugins: without shadows.
    package init(_ plugins: [LoadedPlugin]) {
        func rank(_ plugin: LoadedPlugin) -> (Int, Int, String) {
            (plugin.derived.isEmpty ? 0 : 1, plugin.order, plugin.id)
        }
        self.plugins = plugins.sorted { rank($0) < rank($1) }
    }

    /// A shortest cycle for each plugin that is part of one. It begins with that plugin.
    var cycles: [Cycle] {
        let graph = Graph(plugins) { $0.prefix(followedBy: $1) != nil }
        return plugins.indices.compactMap { graph.path(from: $0, to: $0) }.map { path in
            Cycle(plugins: path.map { plugins[$0] })
        }
    }

    /// - Throws: for a cycle, unless the operator has given each of its bindings an order.
    func checkCycles() throws(PluginError) {
        guard let cycle = cycles.first(where: { $0.plugins.contains { $0.binding.order == nil } }) else { return }
        throw PluginError(
            location: cycle.plugins.first?.binding.location,
            message: "\(cycle). Narrow their writes or match.prefixes, or give each of these bindings an order")
    }

    /// The plugins in the order in which they run. Within a cycle, only those that derive keys wait for the others.
    var sorted: [LoadedPlugin] {
        let graph = Graph(plugins) { $0.isFollowed(by: $1) || $0.mayChangeSources(of: $1) }
        let predecessors = plugins.indices.map { later in
            plugins.indices.filter { earlier in
                graph.successors[earlier].contains(later)
                    && (!plugins[later].derived.isEmpty || graph.path(from: later, to: earlier) == nil)
            }
        }
        var waiting = Array(plugins.indices)
        var sorted: [LoadedPlugin] = []
        while let next = waiting.firstIndex(where: { !predecessors[$0].contains(where: waiting.contains) }) {
            sorted.append(plugins[waiting.remove(at: next)])
        }
        precondition(waiting.isEmpty, "a checked set has a cycle among \(waiting.map { plugins[$0].id })")
        return sorted
    }

    /// A warning for each plugin that has to run before one whose writes it follows.
    package var warnings: [String] {
        let sorted = sorted
        return sorted.enumerated().compactMap { position, follower in
            let writers = sorted[(position + 1)...].filter { $0.isFollowed(by: follower) }
            if writers.isEmpty { return nil }
            let names = writers.map { "\"\($0.id)\"" }.joined(separator: ", ")
            return "because of a cycle in their order, \"\(follower.id)\" does not see the writes of \(names)"
        }
    }

    /// A directed graph over the positions of plugins.
    private struct Graph {
        let successors: [[Int]]

        init(_ plugins: [LoadedPlugin], hasEdge: (LoadedPlugin, LoadedPlugin) -> Bool) {
            successors = plugins.indices.map { from in
                plugins.indices.filter { $0 != from && hasEdge(plugins[from], plugins[$0]) }
            }
        }

        /// A shortest path with at least one edge, without its end.
        func path(from start: Int, to end: Int) -> [Int]? {
            var queue: ArraySlice = [(node: start, path: [start])]
            var seen: Set = [start]
            while let (node, path) = queue.popFirst() {
                if successors[node].contains(end) { return path }
                for next in successors[node] where seen.insert(next).inserted { queue.append((next, path + [next])) }
            }
            return nil
        }
    }
}

extension LoadedPlugin {
    /// The prefixes whose changes make its hook add writes, or whose values its rules edit, as far as it names them.
    private var followedPrefixes: [[UInt8]] {
        guard hooks.contains(.admitMutate) else { return [] }
        guard derived.isEmpty else { return derived.flatMap(\.sources) }
        guard manifest.ruleHooks.contains(.admitMutate) else { return writes.isEmpty ? [] : prefixes }
        return (rules ?? []).filter { $0.kind == .mutate }.flatMap(\.prefixes).filter { !$0.isEmpty }
    }

    /// A prefix in which its hook may write keys that the other plugin follows.
    fileprivate func prefix(followedBy other: LoadedPlugin) -> [UInt8]? {
        guard hooks.contains(.admitMutate) else { return nil }
        // A plugin that only edits has no reason to wait for derived keys, because it cannot edit them.
        let written = other.writes.isEmpty ? writes.filter { !derived.map(\.prefix).contains($0) } : writes
        return KeyMatch.firstPrefix(of: written, overlapping: other.followedPrefixes)
    }

    /// The same, also for a rule on all keys. Any two such plugins that write follow each other, so that is no reason to refuse a set.
    fileprivate func isFollowed(by other: LoadedPlugin) -> Bool {
        let followsAll = other.rules?.contains { $0.kind == .mutate && $0.prefixes.contains([]) } == true
        return prefix(followedBy: other) != nil || (followsAll && derived.isEmpty && !writes.isEmpty)
    }

    /// Whether its hook is there to change requests, and sees those for the sources of the other plugin.
    fileprivate func mayChangeSources(of other: LoadedPlugin) -> Bool {
        derived.isEmpty && KeyMatch.firstPrefix(of: prefixes, overlapping: other.derived.flatMap(\.sources)) != nil
    }
}
