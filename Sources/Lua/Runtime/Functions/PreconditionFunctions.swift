import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine

/// `req:require` and `op:require`. Reads the table of a precondition.
enum PreconditionFunctions {
    static let maxAlternatives = 16
    private static let maxTextLength = 512

    // The names of fields, for `plugin check`.
    static let ownFields = ["text", "code", "any"]
    static let rangeFields = ["key", "range_end", "prefix", "result"]
    static let testFields = [
        "exists", "value", "version", "create_revision", "mod_revision", "lease", "oldest", "max_keys", "min_keys",
        "max_bytes", "max_deleted", "max_ttl",
    ]
    static let noText = "the requirement needs text, which the client gets"
    static let notOneTest = "a condition has exactly one test, such as exists, value, mod_revision or max_keys"

    static func require(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        guard let pairs = call.any(1).pairs else { throw HostError("the requirement must be a table") }
        switch scope.request.rpc {
        case .memberAdd, .memberRemove, .memberPromote:
            throw HostError("\(scope.request.rpc.name) cannot have requirements")
        default: break
        }
        var precondition = HookPrecondition()
        if function == .opRequire {
            let index = try RequestFunctions.position(call, scope)
            let op = scope.request.ops[index]
            precondition.operation =
                op.author == nil ? .own(path: op.path) : .added(index - scope.request.added.startIndex)
        }
        var own: [LuaValue.Pair] = []
        var alternatives: [LuaValue]?
        for pair in pairs {
            switch pair.key.string {
            case "text":
                guard let text = pair.value.string else { throw HostError("text must be a string") }
                precondition.text = shown(text, scope)
            case "code":
                let code = RPCCode.ofAdmissionHooks.first { $0.luaName == pair.value.string }
                guard let code else { throw HostError("\(pair.value.described) is not a code that a hook may use") }
                precondition.code = code
            case "any":
                guard let items = pair.value.items else { throw HostError("any must be an array of conditions") }
                alternatives = items
            default: own.append(pair)
            }
        }
        guard !precondition.text.isEmpty else { throw HostError(noText) }
        if let alternatives {
            guard own.isEmpty else { throw HostError("\(own[0].key.described) must be inside any") }
            guard (1...maxAlternatives).contains(alternatives.count) else {
                throw HostError("any has from 1 to \(maxAlternatives) conditions")
            }
            for item in alternatives {
                guard let pairs = item.pairs else { throw HostError("any must be an array of conditions") }
                precondition.alternatives.append(try condition(pairs))
            }
        } else {
            precondition.alternatives = [try condition(own)]
        }
        call.charge(50 * precondition.alternatives.count)
        // A hook often sets the same precondition for several operations.
        if scope.notes.preconditions.contains(precondition) { return }
        guard scope.state.required.count + scope.notes.preconditions.count < Precondition.maxCount else {
            throw scope.refuse("a request has at most \(Precondition.maxCount) requirements")
        }
        let earlierBytes = scope.state.required.reduce(0) { $0 + $1.precondition.bytes }
        let bytes = scope.notes.preconditions.reduce(earlierBytes + precondition.bytes) { $0 + $1.bytes }
        guard bytes <= Precondition.maxBytes else {
            throw HostError("the requirements of a request have at most \(Precondition.maxBytes >> 10) KiB")
        }
        scope.notes.preconditions.append(precondition)
    }

    /// A text is compared with each value of the request, and a hook may repeat it for each operation.
    private static func shown(_ text: String, _ scope: HookScope) -> String {
        if let known = scope.notes.requirementTexts[text] { return known }
        let shown = scope.withoutValues(text).cut(to: maxTextLength)
        if scope.notes.requirementTexts.count < Precondition.maxCount, text.utf8.count <= maxTextLength {
            scope.notes.requirementTexts[text] = shown
        }
        return shown
    }

    // MARK: - Conditions

    private enum Test {
        case exists(Bool)
        case compare(target: Int32, field: UInt32, LuaValue)
        case limit(Condition.Kind, Int64)
        case oldest([UInt8])
    }

    private static func condition(_ pairs: [LuaValue.Pair]) throws(HostError) -> Condition {
        var key: [UInt8]?
        var end: [UInt8] = []
        var result = CompareResult.equal
        var hasResult = false
        var tests: [Test] = []
        for pair in pairs {
            let name = pair.key.described
            func bytes() throws(HostError) -> [UInt8] {
                guard let bytes = pair.value.bytes else { throw HostError("\(name) must be a string") }
                return bytes
            }
            func limit(_ kind: Condition.Kind) throws(HostError) -> Test {
                guard let limit = pair.value.integer, limit >= 0 else {
                    throw HostError("\(name) must be an integer from 0")
                }
                return .limit(kind, limit)
            }
            switch name {
            case "key": key = try bytes()
            case "range_end": end = try bytes()
            case "prefix":
                let prefix = try bytes()
                key = prefix.isEmpty ? [0] : prefix
                end = KeyRange.prefixEnd(prefix)
            case "result":
                guard let found = pair.value.string.flatMap({ results[$0] }) else {
                    throw HostError("result must be \"=\", \"!=\", \">\" or \"<\"")
                }
                result = found
                hasResult = true
            case "exists":
                guard let exists = pair.value.boolean else { throw HostError("exists must be true or false") }
                tests.append(.exists(exists))
            case "value": tests.append(.compare(target: CompareTarget.value, field: 7, .string(try bytes())))
            case "version": tests.append(.compare(target: CompareTarget.version, field: 4, pair.value))
            case "create_revision": tests.append(.compare(target: CompareTarget.create, field: 5, pair.value))
            case "mod_revision": tests.append(.compare(target: CompareTarget.mod, field: 6, pair.value))
            case "lease": tests.append(.compare(target: CompareTarget.lease, field: 8, pair.value))
            case "oldest": tests.append(.oldest(try bytes()))
            case "max_keys": tests.append(try limit(.keysAtMost))
            case "min_keys": tests.append(try limit(.keysAtLeast))
            case "max_bytes": tests.append(try limit(.bytesAtMost))
            case "max_deleted": tests.append(try limit(.deletesAtMost))
            case "max_ttl": tests.append(try limit(.leaseAtMost))
            default: throw HostError("unknown field \(name) in a condition")
            }
        }
        guard let test = tests.first, tests.count == 1 else {
            throw HostError(notOneTest)
        }
        if case .limit(.deletesAtMost, let limit) = test, key == nil {
            return Condition(.deletesAtMost, key: [0], rangeEnd: [0], limit: limit)
        }
        guard let key, !key.isEmpty else { throw HostError("a condition needs key or prefix") }
        if case .compare = test {} else if hasResult { throw HostError("result belongs to a comparison") }
        switch test {
        case .exists(let exists): return Condition(exists ? .present : .absent, key: key, rangeEnd: end)
        case .limit(let kind, let limit): return Condition(kind, key: key, rangeEnd: end, limit: limit)
        case .oldest(let holder): return Condition(.oldest, key: key, rangeEnd: end, operand: holder)
        case .compare(let target, let field, let operand):
            var compare = ByteWriter(capacity: 32 + key.count)
            compare.int64(1, Int64(result))
            compare.int64(2, Int64(target))
            compare.data(3, key)
            if target == CompareTarget.value {
                compare.message(field, operand.bytes ?? [])
            } else if let number = operand.integer {
                compare.int64(field, number)
            } else {
                throw HostError("a revision, version or lease must be an integer")
            }
            compare.data(64, end)
            return Condition(comparison: compare.bytes)
        }
    }

    private static let results = [
        "=": CompareResult.equal, "!=": CompareResult.notEqual, ">": CompareResult.greater, "<": CompareResult.less,
    ]
}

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
