import CMoonraftLua
import MoonraftBase

/// One Lua VM of one binding. Confined to its owner's thread.
///
/// A call that exceeds a budget can leave the VM in an inconsistent state. The VM is then destroyed, and the next call
/// creates a new one. If that fails because `init` raises an error, calls fail at once, and creation is retried every
/// second.
final class PluginVM {
    struct Failure: Error {
        let kind: HookFailure
        let message: String
        /// The hook rejected the request, but in an invalid form. No failure policy turns that into an allow.
        var isRejection = false
        /// The VM could not be created, so the hook did not run. The request or event is not at fault.
        var isBuild = false
        /// `init` has run and does not accept the configuration.
        var rejectsConfiguration = false
        /// The calls in Lua that have led to it, innermost first.
        var traceback: [String] = []
    }

    /// The return value of a hook.
    enum Return {
        case accepted
        case rejected
        case table(LuaValue)
        /// The hook was suspended before it read the store, which may not have all acknowledged writes yet. Only its
        /// own variables have changed.
        case stopped
    }

    let plugin: LoadedPlugin
    let counters = HookCounters()
    /// The functions that scripts call, and the sinks and other objects that they use.
    let functions: HostFunctions

    /// Whether a request hook can run a second time for the same request, because this plugin or one that runs together
    /// with it reads the store. It is then also suspended before its first side effect.
    var mayRunAgain: Bool

    private let scope: HookScope
    private let memory: Int
    private var handle: OpaquePointer?
    private var retryAt = 0.0
    private var buildFailure: Failure?
    private var isClosed = false

    /// Statistics of the last call.
    private(set) var lastInstructions: UInt64 = 0
    var lastNanoseconds: UInt64 = 0
    /// The message and code of the last rejection.
    private(set) var rejectionMessage = ""
    private(set) var rejectionCode: [UInt8] = []

    /// - Parameter isCheck: whether the VM only serves the check of a set.
    init(_ plugin: LoadedPlugin, role: VMRole, scope: HookScope, isCheck: Bool = false, minimumMemory: Int = 0) {
        self.plugin = plugin
        self.scope = scope
        memory = max(plugin.memory, minimumMemory)
        mayRunAgain = plugin.readsStore
        functions = HostFunctions(VMContext(plugin, role: role, scope: scope, isCheck: isCheck))
        if !scope.isDryRun { plugin.shared.attach(counters) }
    }

    deinit {
        functions.sinks.close()
        moonraft_vm_destroy(handle)
        plugin.shared.detach(counters)
    }

    // MARK: - Building

    /// Creates the VM: loads the libraries and the entry file, and runs `init`.
    func build() throws(Failure) {
        guard handle == nil else { return }
        guard !isClosed else { throw Failure(kind: .lua, message: "the plugin has been shut down") }
        let now = plugin.environment.clock.monotonic()
        if let buildFailure, now < retryAt { throw buildFailure }
        do {
            try buildNow()
            buildFailure = nil
        } catch {
            drop()
            buildFailure = error
            retryAt = now + 1
            throw error
        }
    }

    /// Creates the VM and runs the entry file, but not `init`.
    @discardableResult
    func load() throws(Failure) -> OpaquePointer {
        functions.reset()
        let table = HostFunctionTable.make(for: plugin.manifest.capabilities)
        defer { table.deallocate() }
        var options = moonraft_vm_options()
        options.memory_bytes = memory
        options.seed = plugin.environment.seed ?? .random(in: .min ... .max)
        options.hook_period = plugin.environment.hookPeriod
        options.functions = UnsafePointer(table.baseAddress)
        options.hooks = PluginHook.namesByPhase
        options.function_count = Int32(table.count)
        options.sources = plugin.sources.pointer
        options.coverage = plugin.environment.coverage?.pointer
        options.host.context = Unmanaged.passUnretained(functions).toOpaque()
        options.host.call = { context, id, arguments, count in
            guard let context else { return 1 }
            return Unmanaged<HostFunctions>.fromOpaque(context).takeUnretainedValue().call(id, arguments, count)
        }
        options.host.value = { context, index in
            guard let context else { return }
            Unmanaged<HostFunctions>.fromOpaque(context).takeUnretainedValue().pushValue(of: Int(index))
        }
        options.host.claims = { context in
            guard let context else { return }
            Unmanaged<HostFunctions>.fromOpaque(context).takeUnretainedValue().pushClaims()
        }
        options.host.now = { context in
            guard let context else { return 0 }
            return Unmanaged<HostFunctions>.fromOpaque(context).takeUnretainedValue().context.clock.now()
        }
        guard let created = moonraft_vm_create(&options) else {
            throw Failure(kind: .memory, message: "the memory budget does not hold Lua's libraries")
        }
        handle = created
        functions.vm = created
        try setGlobals(created)
        guard let record = plugin.package.file(plugin.manifest.entry) else {
            throw Failure(kind: .lua, message: "no record file")
        }
        let budget = plugin.budget(.initialize)
        let status = record.lua.withUnsafeBufferPointer {
            moonraft_vm_load(created, plugin.package.chunk(record), $0.baseAddress, $0.count, 0, budget)
        }
        if status != MOONRAFT_OK.int32 { throw failure(status) }
        return created
    }

    private func buildNow() throws(Failure) {
        let created = try load()
        let budget = plugin.budget(.initialize)
        leavesRecords = moonraft_vm_leaves(created, PluginHook.audit.rawValue) != 0
        leavesChanges = moonraft_vm_leaves(created, PluginHook.onEvent.rawValue) != 0
        if moonraft_vm_has_hook(created, PluginHook.initialize.rawValue) != 0 {
            let status = plugin.configuration.withUnsafeBufferPointer {
                moonraft_vm_call(
                    created, PluginHook.initialize.rawValue, nil, 0, 0, $0.baseAddress, $0.count, 0, budget)
            }
            if status != MOONRAFT_OK.int32 { throw failure(status) }
            if moonraft_vm_outcome(created).pointee.verdict == 1 {
                readRejection(created)
                throw Failure(
                    kind: .lua,
                    message: rejectionMessage.isEmpty ? "init rejected the configuration" : rejectionMessage,
                    rejectsConfiguration: true)
            }
        }
        // Requests are selected by the rules that the check has found.
        if let checked = plugin.rules, checked != functions.context.allRules {
            throw Failure(kind: .lua, message: "the plugin must register the same rules each time that it loads")
        }
        plugin.shared.memory(moonraft_vm_memory(created), of: counters)
    }

    private func setGlobals(_ vm: OpaquePointer) throws(Failure) {
        var prelude = RulePrelude.source
        let unlimited = moonraft_budget(instructions: .max / 2, nanoseconds: 10_000_000_000)
        let status = prelude.withUTF8 { moonraft_vm_prelude(vm, "=rules", "rule", $0.baseAddress, $0.count, unlimited) }
        if status != MOONRAFT_OK.int32 { throw failure(status) }
        let about = PluginField.allCases.map { ($0.rawValue, LuaValue.text(value(of: $0))) }
        try setGlobal(vm, "plugin", LuaEncoder.encode(.table(about)))
        if plugin.manifest.capabilities.contains(.metrics) {
            let metrics = plugin.manifest.metrics.enumerated().map { index, metric in
                (metric.name, LuaValue.handle(kind: MOONRAFT_HANDLE_METRIC.int32, number: Int32(index)))
            }
            try setGlobal(vm, "metric", LuaEncoder.encode(.table(metrics)))
        }
    }

    private func value(of field: PluginField) -> String {
        switch field {
        case .id: plugin.id
        case .name: plugin.manifest.name
        case .version: plugin.version
        case .member: plugin.environment.memberName
        case .vm: functions.context.role.rawValue
        }
    }

    private func setGlobal(_ vm: OpaquePointer, _ name: String, _ bytes: [UInt8]) throws(Failure) {
        let status = bytes.withUnsafeBufferPointer { moonraft_vm_set_global(vm, name, $0.baseAddress, $0.count) }
        if status != MOONRAFT_OK.int32 { throw failure(status) }
    }

    /// Destroys the VM. The next call creates a new one. Lines of earlier calls are written first.
    private func drop() {
        functions.sinks.finish()
        functions.vm = nil
        moonraft_vm_destroy(handle)
        handle = nil
    }

    /// Ends the VM: writes its lines and closes its sinks.
    func close() {
        drop()
        isClosed = true
    }

    /// The names of the functions in the entry table.
    var hookNames: [String] {
        guard let handle else { return [] }
        var names: [String] = []
        var name: UnsafePointer<CChar>?
        var index: Int32 = 0
        while moonraft_vm_hook_name(handle, index, &name) != 0 {
            if let name { names.append(String(cString: name)) }
            index += 1
        }
        return names
    }

    /// The names of the functions in the entry table's `procedures`, `timers` or `jobs`.
    func scriptNames(_ hook: PluginHook) -> [String] {
        guard let handle, moonraft_vm_script_names(handle, hook.rawValue) == MOONRAFT_OK.int32 else { return [] }
        let outcome = moonraft_vm_outcome(handle).pointee
        let names = LuaDecoder.decode(UnsafeRawBufferPointer(start: outcome.data, count: outcome.data_count))
        return names.items?.compactMap(\.string) ?? []
    }

    // MARK: - Calls

    /// Runs a hook. After a rejection, ``rejectionMessage`` and ``rejectionCode`` have its message and code.
    ///
    /// - Parameter rule: a function that runs in place of the hook, and the size of its change.
    /// - Throws: why the call failed. The failure is counted, and a VM that exceeded a budget is destroyed.
    func call(
        _ hook: PluginHook, _ object1: Int = 0, _ object2: Int = 0, data: [UInt8]? = nil,
        rule: (function: Int32, bytes: Int)? = nil
    ) throws(Failure) -> Return {
        if handle == nil { try build(for: hook) }
        guard let handle else { throw Failure(kind: .lua, message: "no VM") }
        if LoadedPlugin.cacheable.contains(hook), scope.circumstances == nil, lookUpCache(hook) { return .accepted }
        functions.tokens.beginCall()
        if functions.context.role == .events { scope.notes.hasRead = false }
        let isAboutRequest = object1 == MOONRAFT_HANDLE_REQ || object1 == MOONRAFT_HANDLE_REC || hook == .procedure
        let requestBytes = rule?.bytes ?? (isAboutRequest ? scope.requestBytes : 0)
        let budget = plugin.budget(hook, requestBytes: requestBytes)
        let status: Int32
        functions.mayStop = !scope.state.hasReadIndex && mayRunAgain && HookSet([.request, .scripts]).contains(hook)
        functions.keepsReplay = hook != .authn
        defer { functions.mayStop = false }
        if let data {
            status = data.withUnsafeBufferPointer {
                moonraft_vm_call(
                    handle, hook.rawValue, scope.view, object1.int32, object2.int32, $0.baseAddress, $0.count,
                    rule?.function ?? 0, budget)
            }
        } else {
            status = moonraft_vm_call(
                handle, hook.rawValue, scope.view, object1.int32, object2.int32, nil, 0, 0, budget)
        }
        if status == MOONRAFT_STOPPED.int32 { return .stopped }
        let outcome = moonraft_vm_outcome(handle).pointee
        lastInstructions = outcome.instructions
        lastNanoseconds = outcome.nanoseconds
        // No request waits for events, and their batches grow until they use much of the budget.
        let limits = plugin.environment.limits
        let warning =
            hook == .onEvent
            ? plugin.nanoseconds
            : max(limits.slowNanoseconds, limits.nanosecondsPerByte &* UInt64(requestBytes))
        let slow = outcome.nanoseconds > warning && hook != .shutdown
        if status == MOONRAFT_OK.int32 {
            counters.called(hook, nanoseconds: outcome.nanoseconds, slow: slow, failure: nil)
            if slow { logSlow(hook, outcome.nanoseconds) }
            switch outcome.verdict {
            case 0: return .accepted
            case 1:
                readRejection(handle)
                return .rejected
            default:
                return .table(LuaDecoder.decode(UnsafeRawBufferPointer(start: outcome.data, count: outcome.data_count)))
            }
        }
        let failure = failure(status)
        counters.called(hook, nanoseconds: outcome.nanoseconds, slow: slow, failure: failure.kind)
        scope.keep(failure, of: hook, plugin)
        dropIfStopped(by: failure)
        let name = scope.script.map { [("name", $0.name)] } ?? []
        plugin.logBounded(
            .error, "hook failed",
            [("hook", hook.name)] + name + [
                ("reason", failure.kind.name), ("error", scope.logged(failure.message)),
            ] + (failure.traceback.count > 1 ? [("traceback", failure.traceback.joined(separator: " < "))] : []))
        throw failure
    }

    private func build(for hook: PluginHook) throws(Failure) {
        do {
            try build()
        } catch {
            counters.called(hook, nanoseconds: 0, slow: false, failure: error.kind)
            scope.keep(error, of: hook, plugin)
            throw Failure(kind: error.kind, message: error.message, isBuild: true)
        }
    }

    /// The rules that run in place of a hook.
    func rules(for hook: PluginHook) throws(Failure) -> RuleList {
        if handle == nil { try build(for: hook) }
        return functions.context.rules[hook] ?? RuleList()
    }

    /// Rejects in the name of the plugin.
    func reject(_ message: String, code: [UInt8] = []) -> Return {
        rejectionMessage = message
        rejectionCode = code
        return .rejected
    }

    /// ``rejectionMessage``, or a word in its place.
    var reason: String { rejectionMessage.isEmpty ? "denied" : rejectionMessage }

    /// The status of the last rejection.
    func code(ofRejectionBy hook: PluginHook) throws(Failure) -> RPCCode {
        if hook == .authz || rejectionCode.isEmpty { return .invalidArgument }
        let name = String(decoding: rejectionCode, as: UTF8.self)
        let codes = hook == .procedure ? RPCCode.ofProcedures : RPCCode.ofAdmissionHooks
        guard let known = codes.first(where: { $0.luaName == name }) else {
            let text = "\"\(name)\" is not a code that a hook may use"
            throw scope.report(Failure(kind: .result, message: text, isRejection: true), of: hook, plugin)
        }
        return known
    }

    /// Runs a function of a format with encoded arguments, and returns its first two results. The VM must be built.
    func callFormat(_ function: Int32, _ arguments: [UInt8]) throws(Failure) -> (LuaValue, LuaValue) {
        guard let handle else { throw Failure(kind: .lua, message: "no VM") }
        let budget = plugin.formatBudget(bytes: arguments.count)
        let status = moonraft_vm_call_format(handle, function, arguments, arguments.count, budget)
        reportMemory()
        guard status == MOONRAFT_OK.int32 else {
            let failure = failure(status)
            dropIfStopped(by: failure)
            throw failure
        }
        let outcome = moonraft_vm_outcome(handle).pointee
        let results = LuaDecoder.decode(UnsafeRawBufferPointer(start: outcome.data, count: outcome.data_count))
        return (results[position: 1] ?? .null, results[position: 2] ?? .null)
    }

    /// Runs an expression or statements.
    ///
    /// - Returns: the text of their results; nil if there are none.
    func evaluate(_ source: [UInt8], budget: moonraft_budget) throws(Failure) -> [UInt8]? {
        try build()
        let status = moonraft_vm_evaluate(handle, source, source.count, budget)
        guard status == MOONRAFT_OK.int32 else { throw failure(status) }
        let outcome = moonraft_vm_outcome(handle).pointee
        return outcome.verdict == 0 ? nil : Array(UnsafeBufferPointer(start: outcome.data, count: outcome.data_count))
    }

    /// How many arguments a function of a format can see.
    func parameterCount(ofFormat function: Int32) -> Int {
        handle.map { Int(moonraft_vm_format_parameters($0, function)) } ?? 0
    }

    private func dropIfStopped(by failure: Failure) {
        switch failure.kind {
        case .instructions, .time, .memory:
            drop()
            plugin.shared.rebuilt()
        case .lua, .result, .step: break
        }
    }

    /// Whether ``lookUpCache(_:)`` has ever succeeded.
    private(set) var hasCacheHit = false

    /// Whether a pure hook has a cached allow for the request in the scope. If so, this counts as a call.
    func lookUpCache(_ hook: PluginHook) -> Bool {
        guard let handle, moonraft_vm_look_up_cache(handle, hook.rawValue, scope.view) != 0 else { return false }
        hasCacheHit = true
        lastInstructions = 0
        lastNanoseconds = 0
        counters.called(hook, nanoseconds: 0, slow: false, failure: nil)
        return true
    }

    // MARK: - Records without Lua

    /// Whether the `audit` hook is `hook.records`, which needs no call of the script.
    private(set) var leavesRecords = false
    /// Whether the `on_event` hook is `hook.changes`.
    private(set) var leavesChanges = false
    /// Records since the last ``countRecords()``.
    private var taken: UInt64 = 0

    /// Processes an audit record as the script declared in `init`. The scope must have the record.
    ///
    /// - Throws: why it was not written.
    func writeRecord(_ record: AuditRecord) throws(Failure) -> String? {
        if handle == nil { try build() }
        taken += 1
        do throws(HostError) {
            return try functions.records.writeRecord(record)
        } catch {
            throw Failure(kind: .lua, message: error.message)
        }
    }

    /// Sends events as the script declared in `init`. Returns why that failed, or nil.
    func writeChanges(_ events: [HookEvent]) throws(Failure) -> String? {
        do throws(HostError) {
            return try functions.changes.writeChanges(events)
        } catch {
            throw Failure(kind: .lua, message: error.message)
        }
    }

    /// Writes lines that an event loop has encoded. Returns why that failed, or nil.
    func write(_ lines: AuditLines.Part) throws(Failure) -> String? {
        if handle == nil { try build() }
        return functions.sinks.append(lines.bytes, to: lines.sink)
    }

    /// Counts the records as calls of the hook. They are not timed, because that would cost more than some records do.
    func countRecords() {
        if taken > 0 { counters.called(.audit, times: taken) }
        taken = 0
    }

    private func logSlow(_ hook: PluginHook, _ nanoseconds: UInt64) {
        if hook == .authn && functions.tokens.bcryptCalls > 0 { return }
        if !scope.isDryRun, plugin.shared.mayWarnOfSlowHook(now: plugin.environment.clock.monotonic()) {
            plugin.log(.warning, "slow hook", [("hook", hook.name), ("microseconds", "\(nanoseconds / 1000)")])
        }
    }

    private func readRejection(_ vm: OpaquePointer) {
        let outcome = moonraft_vm_outcome(vm).pointee
        rejectionMessage = String(
            decoding: UnsafeBufferPointer(start: outcome.text, count: outcome.text_count), as: UTF8.self)
        rejectionCode = Array(UnsafeBufferPointer(start: outcome.code, count: outcome.code_count))
    }

    private func failure(_ status: Int32) -> Failure {
        let kind: HookFailure
        switch status {
        case MOONRAFT_INSTRUCTIONS.int32: kind = .instructions
        case MOONRAFT_TIME.int32: kind = .time
        case MOONRAFT_MEMORY.int32: kind = .memory
        case MOONRAFT_BAD_RESULT.int32: kind = .result
        default: kind = .lua
        }
        guard let handle else { return Failure(kind: kind, message: "no VM") }
        let outcome = moonraft_vm_outcome(handle).pointee
        let text = String(decoding: UnsafeBufferPointer(start: outcome.text, count: outcome.text_count), as: UTF8.self)
        let lines = UnsafeBufferPointer(start: outcome.traceback, count: outcome.traceback_count).split(
            separator: UInt8(ascii: "\n"))
        return Failure(
            kind: kind, message: text, isRejection: outcome.verdict == MOONRAFT_VERDICT_BAD_REJECTION.int32,
            traceback: lines.map { String(decoding: $0, as: UTF8.self) })
    }

    /// Updates the memory gauge. Call it periodically, not for each request.
    func reportMemory() {
        if let handle { plugin.shared.memory(moonraft_vm_memory(handle), of: counters) }
    }
}
