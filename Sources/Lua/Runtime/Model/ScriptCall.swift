import MoonraftStateMachine

/// A call of a procedure, or one step of a timer or a job.
package final class ScriptCall: Sendable {
    /// A put below this prefix calls a procedure, and permissions on such keys say who may call.
    package static let keyPrefix = Array("moonraft:call/".utf8)

    /// A timer whose run has this many steps waits for its next time, so a script cannot keep the log busy for ever.
    package static let maxSteps: UInt64 = 10_000
    /// A job whose run has this many steps is cancelled.
    package static let maxJobSteps: UInt64 = 1_000_000

    package let hook: PluginHook
    /// The id of the binding.
    package let plugin: String
    package let function: String
    /// Of a procedure: JSON text, or an empty string. Otherwise a table.
    let argument: LuaValue
    package let name: String
    /// The request that `authz` and `audit` see. A call has one operation: the put by which an etcd client makes it.
    package let request: PluginRequest

    private init(_ hook: PluginHook, _ plugin: String, _ function: String, name: String, _ argument: LuaValue) {
        self.hook = hook
        self.plugin = plugin
        self.function = function
        self.argument = argument
        self.name = function.isEmpty ? plugin : name
        var request = PluginRequest(rpc: hook == .timer ? .timer : hook == .job ? .job : .call)
        request.name = self.name
        if hook == .procedure {
            request.ops = [PluginOp(kind: .put, key: Self.keyPrefix + self.name.utf8, value: argument.bytes ?? [])]
            request.ops[0].previousKV = true
        }
        self.request = request
    }

    /// - Parameter name: `BINDING/FUNCTION`.
    package convenience init(procedure name: String, arguments: [UInt8]) {
        let plugin = name.utf8.prefix { $0 != UInt8(ascii: "/") }
        let function = name.utf8[plugin.endIndex...].dropFirst()
        self.init(
            .procedure, String(decoding: plugin, as: UTF8.self), String(decoding: function, as: UTF8.self), name: name,
            .string(arguments))
    }

    /// A step of a timer, or of a job if the state has one.
    ///
    /// - Parameters:
    ///   - state: after the step, but with the cursor that the previous step has returned.
    ///   - missed: the end of keys that the job must repair.
    package convenience init(
        step function: String, of plugin: String, _ state: TimerState, missed: MissedEnds.End? = nil
    ) {
        var run: [(String, LuaValue)] = [
            ("time", .number(Double(state.startedAt) / 1000)), ("step", .integer(Int64(clamping: state.steps))),
        ]
        if let cursor = state.cursor, state.steps > 1, !cursor.isEmpty || missed == nil {
            run.append(("cursor", .string(cursor)))
        }
        if !state.version.isEmpty { run.append(("version", .text(state.version))) }
        if let job = state.job {
            run.append(("args", .string(job.arguments)))
            if let missed {
                run.append(
                    ("missed", .table([("revision", .integer(missed.revision)), ("lease", .integer(missed.lease))])))
            }
            if !job.completedVersion.isEmpty { run.append(("previous_version", .text(job.completedVersion))) }
        }
        self.init(state.job == nil ? .timer : .job, plugin, function, name: "\(plugin)/\(function)", .table(run))
    }

    /// The first step of a timer or a job, for tests and trials.
    ///
    /// - Parameter now: seconds since 1970.
    package static func firstState(of hook: PluginHook, version: String, now: Double) -> TimerState {
        var state = TimerState()
        state.startedAt = Int64(exactly: (now * 1000).rounded()) ?? 0
        state.steps = 1
        state.version = version
        if hook == .job { state.job = JobState() }
        return state
    }

    /// The name of the function and its argument, for the VM.
    var encodedArguments: [UInt8] {
        var encoder = LuaEncoder()
        encoder.reserveCapacity(128)
        encoder.add(.text(function))
        encoder.add(argument)
        return encoder.bytes
    }

    static let userPrefix = "plugin:"

    /// The caller of a timer or a job.
    package var timerIdentity: PluginIdentity { PluginIdentity(user: Self.userPrefix + plugin, source: .timer) }
}
