// The requests of a test that change its store: writes, leases, calls, timers and jobs.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftStateMachine

extension PluginUnderTest {
    private typealias Fields = [(String, LuaValue)]

    /// `p:write`
    func write(_ request: PluginRequest, _ identity: PluginIdentity) throws(HostError) -> LuaValue {
        guard RPCSet.writes.contains(request.rpc) || [.leaseGrant, .leaseRevoke, .leaseKeepAlive].contains(request.rpc)
        else {
            throw HostError("write takes a put, delete_range, txn, lease_grant, lease_revoke or lease_keep_alive")
        }
        guard
            request.rpc != .leaseGrant
                || (request.lease != 0 && request.ttl > 0 && store.lease(request.lease) == .absent)
        else {
            throw HostError("a lease_grant needs ttl, and an unused id in lease")
        }
        return .table(try execute(request, identity).fields)
    }

    /// Splits `ID/NAME`. A plain name belongs to the plugin under test.
    private func resolve(_ script: String) throws(HostError) -> (plugin: LoadedPlugin, name: String) {
        let parts = script.split(separator: "/", maxSplits: 1).map(String.init)
        guard parts.count == 2 else { return (set.plugins[0], script) }
        guard let plugin = set[parts[0]] else { throw HostError("the test has loaded no plugin \(parts[0])") }
        return (plugin, parts[1])
    }

    func call(_ name: String, _ arguments: [UInt8], _ identity: LuaValue) throws(HostError) -> LuaValue {
        let (plugin, name) = try resolve(name)
        let script = ScriptCall(procedure: "\(plugin.id)/\(name)", arguments: arguments)
        guard set.has(script) else { throw HostError("the manifest declares no procedure \(name)") }
        let (fields, run) = try execute(script.request, TestValues.identity(identity), script)
        return .table(fields + (run?.result.map { [("result", .string($0))] } ?? []))
    }

    /// Runs all steps of one run of a timer or a job. The decision is that of the last step.
    func run(_ hook: PluginHook, _ name: String, _ arguments: [UInt8] = []) throws(HostError) -> LuaValue {
        let (plugin, name) = try resolve(name)
        var state = ScriptCall.firstState(of: hook, version: plugin.version, now: clock.now)
        state.job?.arguments = arguments
        state.job?.revision = store.revision
        var findings: [LuaValue] = []
        let repairsEach = hook == .job && plugin.jobs[name]?.repairs == .each
        var misses = repairsEach ? store.missedEnds(of: plugin.id)?.recent[...] ?? [] : []
        if repairsEach, misses.isEmpty {
            throw HostError("the plugin has missed no keys; p:advance(seconds, { missed = true }) makes it")
        }
        while state.steps <= ScriptCall.maxSteps {
            let script = ScriptCall(step: name, of: plugin.id, state, missed: misses.first)
            guard set.has(script) else { throw HostError("the manifest declares no \(hook.name) \(name)") }
            let (fields, run) = try execute(script.request, script.timerIdentity, script)
            findings += (run?.findings ?? []).map { .table([("key", .string($0.key)), ("text", .text($0.text))]) }
            if run?.result == nil { _ = misses.popFirst() }
            guard let cursor = run?.result ?? (run != nil && !misses.isEmpty ? [] : nil) else {
                return .table(
                    fields + [("steps", .integer(Int64(state.steps)))]
                        + (hook == .job ? [("findings", .array(findings))] : []))
            }
            state.cursor = cursor
            state.steps += 1
        }
        throw HostError("the run has more than \(ScriptCall.maxSteps) steps")
    }

    /// Ends the leases whose time is up. Returns a decision for each one, with `lease` and `missed`.
    ///
    /// - Parameter areMissed: whether they end without the plugin.
    func expireLeases(areMissed: Bool) throws(HostError) -> LuaValue {
        let ids = set.plugins.map(\.id)
        return .array(
            try store.expiredLeases.map { lease throws(HostError) in
                let (fields, run) = areMissed ? ([], nil) : try execute(.expiry(of: lease), .member)
                // The store does not have the lease any more if the plugin's writes were applied.
                if run == nil { store.expire(lease, missedBy: ids) }
                return .table(fields + [("lease", .integer(lease)), ("missed", .boolean(run == nil))])
            })
    }

    /// Takes a request through all its hooks, and applies it to the store.
    ///
    /// - Returns: the fields of the decision, and the run if the request has succeeded.
    private func execute(_ original: PluginRequest, _ identity: PluginIdentity, _ script: ScriptCall? = nil)
        throws(HostError) -> (fields: Fields, run: PolicyRun?)
    {
        let execution = store.execute(original.withPaths, identity, script: script, through: loop)
        if let own = loop.records.last(where: { $0.pluginID == set.plugins[0].id }) {
            note(own.hook, loop.lastStatistics(0))
        }
        try observe(execution.applied, by: identity)
        let fields = Self.fields(of: execution.decision, execution.run.decidingRecord, execution.run.request)
        return (fields, execution.decision.isAllowed ? execution.run : nil)
    }
}
