import CMoonraftLua
import MoonraftLogging

/// The host's side of one VM: receives the calls of scripts and passes them to the functions of each subject.
///
/// It never calls back into the VM. Confined to the VM's thread.
final class HostFunctions {
    let context: VMContext
    let sinks: SinkFunctions
    let records: RecordFunctions
    let changes: ChangeFunctions
    let tokens: TokenFunctions
    let metrics: MetricFunctions
    /// Whether hooks of this VM can run again from the beginning.
    private let mayRepeat: Bool

    /// The VM that calls; nil while there is none.
    var vm: OpaquePointer?
    /// Whether the running hook is suspended before it reads the store.
    var mayStop = false
    /// Whether the running hook keeps its ``HookReplay`` while it is suspended. `authn` does not.
    var keepsReplay = false

    init(_ context: VMContext) {
        self.context = context
        mayRepeat = context.role == .request
        sinks = SinkFunctions(context)
        metrics = MetricFunctions(context)
        records = RecordFunctions(context, sinks, metrics)
        changes = ChangeFunctions(context, sinks)
        tokens = TokenFunctions(context)
    }

    /// Forgets the objects that the scripts of the previous VM held.
    func reset() {
        context.rules = [:]
        context.allRules = []
        context.declaration = nil
        sinks.close()
        records.reset()
        changes.reset()
        tokens.reset()
        metrics.reset()
    }

    /// Entry from C.
    func call(_ id: Int32, _ arguments: UnsafePointer<moonraft_value>?, _ count: Int32) -> Int32 {
        guard let vm, let function = HostFunction(rawValue: id) else { return 1 }
        let call = HostCall(vm: vm, arguments: arguments, count: Int(count))
        context.scope.circumstances?.formUnion(function.circumstances)
        // A limit counts every write, and most of them read nothing, so they must not wait for a read index here.
        if mayStop && function.footprint != .none && !(function == .limitTake && keepsReplay) {
            // The node can look up the lease while it waits.
            if function == .leaseGet, let id = try? call.integer(0, "id") { _ = context.scope.replay.want(id) }
            moonraft_vm_stop(vm)
            return 0
        }
        guard function.footprint == .sideEffect, mayRepeat else {
            return call.run { call throws(HostError) in try run(function, call) }
        }
        if let result = context.scope.replay.result(of: function) {
            if function == .limitTake { call.push(result != 0) }
            if function == .storeIncrement || function == .stateIncrement { call.push(result) }
            return 0
        }
        context.scope.sum = 0
        let status = call.run { call throws(HostError) in try run(function, call) }
        if status == 0 { context.scope.replay.finished(function, context.scope.sum) }
        return status
    }

    /// Pushes the value of an operation, which the view does not hold.
    func pushValue(of operation: Int) {
        guard let vm else { return }
        let ops = context.scope.request.ops
        guard ops.indices.contains(operation), context.mayRead(ops[operation]) else {
            return moonraft_vm_return_nil(vm)
        }
        if context.scope.hidesValues { context.scope.hasReadHiddenValue = true }
        ops[operation].value.withUnsafeBufferPointer { moonraft_vm_return_string(vm, $0.baseAddress, $0.count) }
    }

    /// Pushes the claims of the caller, which the view does not hold either.
    func pushClaims() {
        guard let vm else { return }
        let claims = context.scope.identity.claims
        if claims == nil { context.scope.hasReadHiddenValue = true }
        let encoded = (claims ?? .empty).encoded
        moonraft_vm_return_encoded(vm, encoded, encoded.count)
    }

    private func run(_ function: HostFunction, _ call: HostCall) throws(HostError) {
        switch function {
        case .logDebug: try LogFunctions.log(.debug, call, context)
        case .logInfo: try LogFunctions.log(.info, call, context)
        case .logWarn: try LogFunctions.log(.warning, call, context)
        case .logError: try LogFunctions.log(.error, call, context)
        case .ruleValidate: try RuleFunctions.register(.validate, call, context)
        case .ruleMutate: try RuleFunctions.register(.mutate, call, context)
        case .ruleObserve: try RuleFunctions.register(.observe, call, context)
        case .ruleRead: try RuleFunctions.read(call, context)
        case .ruleEdit: try RuleFunctions.edit(call, context)
        case .declare: try RuleFunctions.declare(call, context)
        case .identityMayWrite: try PermissionFunctions.mayWrite(call, context)
        case .hookSkip: try skipHook(try call.string(0, "name"))
        case .hookCertificates: context.plugin.credentials.acceptsCertificates.store(true, ordering: .relaxed)
        case .hookClusterRoles: context.plugin.credentials.reliesOnRoles.store(true, ordering: .relaxed)
        case .hookMistake, .hookCheckPrefix, .hookCheckPattern: try MistakeFunctions.run(function, call, context)
        case .hookPure:
            let name = try call.string(0, "name")
            guard let hook = PluginHook(name: name), LoadedPlugin.cacheable.contains(hook) else {
                throw HostError("name must be \"authz\" or \"admit_validate\"")
            }
            moonraft_vm_remember(call.vm, hook.rawValue)
        case .hookLeasePrefixes:
            guard let prefixes = call.any(0).items?.map(\.bytes) as? [[UInt8]] else {
                throw HostError("hook.lease_prefixes takes an array of strings")
            }
            context.plugin.credentials.leasePrefixes.withLock { $0 = ($0 ?? []).union(prefixes) }
        case .hookOldValues: changes.wantsOldValues = true
        case .hookRecords: try records.writeRecord(call)
        case .hookChanges: throw HostError("hook.changes takes the place of on_event; it cannot be called")
        case .timeNow, .timeMonotonic, .timeRFC3339, .timeParse, .timeDate:
            try TimeFunctions.run(function, call, context.clock)
        case .hashSHA256: try SecretFunctions.hash(call)
        case .hashHMAC: try SecretFunctions.hmac(call, context)
        case .randomBytes: try SecretFunctions.random(call, context)
        case .secretEquals: try SecretFunctions.equals(call, context)
        case .secretLength: call.push(Int64(try context.secret(call, 0).count))
        case .secretVerifySHA256: try SecretFunctions.verifySHA256(call, context)
        case .secretSHA256: try SecretFunctions.sha256(call, context)
        case .filePath: call.push(try context.file(call, 0, "self").path)
        case .fileRead: try SecretFunctions.read(call, context)
        case .jwtKeys: try tokens.keys(call)
        case .jwtDiscover: try tokens.discover(call)
        case .jwtVerify: try tokens.verify(call)
        case .bcryptVerify: try tokens.verifyBcrypt(context.secretOrBytes(call, 0, "secret"), call)
        case .secretVerifyBcrypt: try tokens.verifyBcrypt(context.secret(call, 0), call)
        case .storeGet, .storeSet, .storeDelete, .storeIncrement: try StoreFunctions.store(function, call, context)
        case .limitTake: try StoreFunctions.take(call, context)
        case .kvGet, .kvRange, .kvCount, .kvStats, .kvFirst, .kvAge, .kvRevision, .kvPairs, .opWillRun, .opDeleted,
            .opPrevious, .kvState:
            try ReadFunctions.run(function, call, context)
        case .jobReport: try JobFunctions.report(call, context)
        case .providerGet: try ProviderFunctions.ask(.get, call, context)
        case .providerPost: try ProviderFunctions.ask(.post, call, context)
        case .leaseGet: try LeaseFunctions.get(call, context)
        case .stateGet, .stateSet, .stateIncrement: try StateFunctions.run(function, call, context)
        case .metricIncrement, .metricSet, .metricObserve: try metrics.update(function, call)
        case .metricRemove: try metrics.remove(call)
        case .metricFromRecords: try metrics.followRecords(call)
        case .sinkOpen: try sinks.open(call)
        case .sinkWrite: try sinks.write(call)
        case .sinkProblem: try sinks.problem(call)
        case .sinkRecords: try records.open(call)
        case .sinkChanges: try changes.open(call)
        case .recordsWrite: try records.write(call)
        case .recordDecisions: try records.decisions(call)
        case .recordJSON: try records.json(call)
        case .recordCount: try records.count(call)
        case .requestWarn: try RequestFunctions.warn(call, context)
        case .requestSetClass: try RequestFunctions.setClass(call, context)
        case .requestAnnotate: try RequestFunctions.annotate(call, context)
        case .requestRequire, .opRequire: try PreconditionFunctions.require(function, call, context)
        case .kvPut, .kvDelete, .opPut, .opDelete: try WriteFunctions.add(function, call, context)
        case .opSetValue, .opSetLease, .opSetKey, .opSetRangeEnd, .opSetLimit, .opSetTTL:
            try RequestFunctions.set(function, call, context)
        case .credentialMetadata:
            let name = try call.string(1, "name")
            context.scope.notes.hasReadMetadata = true
            if let value = context.scope.metadata.first(where: { $0.name == name })?.value {
                call.push(value)
            } else {
                call.pushNil()
            }
        case .jsonEncode, .jsonDecode, .jsonGet, .jsonFind, .jsonArray, .jsonIsArray, .jsonShape, .jsonSet,
            .ruleIsDecoded,
            .base64Encode,
            .base64Decode,
            .hexEncode, .hexDecode, .hashCRC32, .globMatch, .prefixOf, .test, .testCall, .jsonSchema,
            .regexCompile, .regexTest, .regexMatch, .compiledTest, .compiledMatch, .compiledFind, .compiledReplace,
            .yamlDecode, .yamlDecodeAll, .yamlEncode, .protobufDecode, .protobufGet, .protobufList, .kubernetesObject:
            throw HostError("not a host function")
        }
    }

    /// `hook.skip` only has an effect while the set is checked, which is before any loop asks for the hooks of a plugin.
    private func skipHook(_ name: String) throws(HostError) {
        guard let hook = PluginHook(name: name), LoadedPlugin.skippable.contains(hook) else {
            throw HostError("name must be \"authz\", \"admit_mutate\" or \"admit_validate\"")
        }
        if context.isCheck { context.plugin.skip(hook.set) }
    }
}
