/// A call of a procedure, or one step of a timer.
package struct ScriptCall: Sendable {
    /// A put below this prefix calls a procedure, and permissions on such keys say who may call.
    package static let keyPrefix = Array("moonraft:call/".utf8)

    /// A timer whose run has this many steps waits for its next time, so a script cannot keep the log busy for ever.
    package static let maxSteps: UInt64 = 10_000

    package let hook: PluginHook
    /// The id of the binding.
    package let plugin: String
    package let function: String
    /// Of a procedure: JSON text, or an empty string. Of a timer: a table.
    let argument: LuaValue

    /// - Parameter name: `BINDING/FUNCTION`.
    package init(procedure name: String, arguments: [UInt8]) {
        let parts = name.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        hook = .procedure
        plugin = parts[0]
        function = parts.count > 1 ? parts[1] : ""
        argument = .string(arguments)
    }

    /// - Parameters:
    ///   - startedAt: when the run began, in seconds since 1970.
    ///   - step: from 1.
    ///   - cursor: what the previous step of the run has returned.
    package init(timer function: String, of plugin: String, startedAt: Double, step: Int64, cursor: [UInt8]?) {
        let run: [(String, LuaValue)] = [("time", .number(startedAt)), ("step", .integer(step))]
        argument = .table(run + (cursor.map { [("cursor", .string($0))] } ?? []))
        hook = .timer
        self.plugin = plugin
        self.function = function
    }

    package var name: String { function.isEmpty ? plugin : "\(plugin)/\(function)" }

    /// The request that `authz` and `audit` see. A call has one operation: the put by which an etcd client makes it.
    package var request: PluginRequest {
        var request = PluginRequest(rpc: hook == .timer ? .timer : .call)
        request.name = name
        if hook == .procedure {
            request.ops = [PluginOp(kind: .put, key: Self.keyPrefix + name.utf8, value: argument.bytes ?? [])]
            request.ops[0].previousKV = true
        }
        return request
    }

    /// The caller of a timer.
    package var timerIdentity: PluginIdentity { PluginIdentity(user: "plugin:\(plugin)", source: .timer) }
}
