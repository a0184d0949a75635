// Procedures, timers and jobs. They run like `admit_mutate` hooks on a request that has no writes yet.

import MoonraftBase
import MoonraftStateMachine
import MoonraftText

extension HookChain {
    /// Runs a procedure, or one step of a timer or a job.
    ///
    /// - Parameter request: `script.request`. If the script succeeds, it becomes a transaction of the script's writes,
    ///   for the admission hooks.
    /// - Returns: the decision, and the result of a procedure as JSON or the cursor.
    package func run(
        _ script: ScriptCall, _ request: inout PluginRequest, _ identity: PluginIdentity
    ) -> (decision: Decision, result: [UInt8]?) {
        guard let link = scriptLinks[script.plugin]?[script.hook], link.plugin.manifest.declares(script) else {
            let name = HookScope.shown(Array(script.name.utf8))
            return (.deny(RPCStatus(.notFound, "moonraft: there is no \(script.hook.name) \"\(name)\"")), nil)
        }
        state.start = .first
        scope.request = request
        scope.script = script
        scope.scriptResult = nil
        scope.isChanged = false
        defer {
            scope.request.ops = []
            scope.script = nil
            scope.scriptResult = nil
        }
        scope.show(identity)
        var warnings: [String] = []
        discardedOps = nil
        let decision =
            link.shadows.isEmpty
            ? runOne(script.hook, link, 0, &warnings)
            : runWithShadows(script.hook, link, 0, &warnings, request, identity, runs: true)
        if let decision { return (decision, nil) }
        if let status = rejection(of: script, by: link.plugin, warnings) { return (.deny(status), nil) }
        request.rpc = .txn
        request.ops = Array(scope.request.added)
        // Without a write, no entry would check what the script has read.
        if request.ops.isEmpty && state.reads?.dependsOnPendingWrites == true {
            return (.wait(for: .appliedState), nil)
        }
        return (.allow(warnings: warnings), scope.scriptResult)
    }

    /// Why a script that has returned has no valid result.
    private func rejection(of script: ScriptCall, by plugin: LoadedPlugin, _ warnings: [String]) -> RPCStatus? {
        if script.hook != .procedure, scope.scriptResult?.count ?? 0 > TimerState.maxCursorBytes {
            let limit = TimerState.maxCursorBytes
            return RPCStatus(.failedPrecondition, plugin: plugin.id, "a cursor has at most \(limit) bytes")
        }
        guard let discarded = discardedOps?.count(where: { $0.author != nil }), plugin.mode != .enforce else {
            return nil
        }
        let text =
            "\(script.function) would make \(counted(discarded, "write")), but the plugin is in mode \(plugin.mode.rawValue)"
        if script.hook != .timer {
            // A client that does not read warnings would believe that the call or the job had taken effect.
            return RPCStatus(.failedPrecondition, plugin: plugin.id, text)
        }
        plugin.logBounded(.info, "would write", [("hook", script.hook.name), ("reason", text)])
        // The next step would find the same keys.
        scope.scriptResult = nil
        return nil
    }
}
