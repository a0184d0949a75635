import CMoonraftLua
import MoonraftKVCodec
import MoonraftStateMachine

/// `store.*`, the table that the VMs of a binding share, and `limit.take`.
enum StoreFunctions {

    static func store(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let now = context.clock.monotonic()
        let key = try call.array(0, "key")
        guard key.count <= PluginStore.maxKeyBytes else {
            throw HostError("a store key has at most \(PluginStore.maxKeyBytes) bytes")
        }
        let shared = context.plugin.shared.store
        let store = context.scope.isDryRun ? shared.copy(of: key, now: now) : shared
        func ttl(_ index: Int) throws(HostError) -> Double? {
            if call.isNil(index) { return nil }
            let ttl = try call.number(index, "ttl")
            guard ttl > 0 else { throw HostError("ttl must be positive") }
            return ttl
        }
        switch function {
        case .storeGet: call.push(store.get(key, now: now) ?? .null)
        case .storeDelete: store.delete(key, now: now)
        case .storeSet:
            let value = call.any(1)
            switch value {
            case .integer, .number, .boolean: break
            case .string(let bytes):
                guard bytes.count <= PluginStore.maxValueBytes else {
                    throw HostError("a store value has at most \(PluginStore.maxValueBytes) bytes")
                }
            default: throw HostError("a store value is a string, number or boolean")
            }
            store.set(key, value, ttl: try ttl(2), now: now)
        default:
            let amount = call.isNil(1) ? 1 : try call.integer(1, "n")
            guard let sum = store.increment(key, by: amount, ttl: try ttl(2), now: now) else {
                throw HostError("the stored value is not an integer, or the sum is out of range")
            }
            context.scope.sum = sum
            call.push(context.scope.ignoresCounts ? amount : sum)
        }
    }

    /// `limit.take`
    static func take(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let key = try call.bytes(0, "key")
        guard key.count <= PluginStore.maxKeyBytes else {
            throw HostError("the key of a limit has at most \(PluginStore.maxKeyBytes) bytes")
        }
        let limit = try call.integer(1, "per_second")
        guard (1...1_000_000_000).contains(limit) else { throw HostError("per_second must be from 1 to 1,000,000,000") }
        let members = call.isNil(2) ? nil : try call.integer(2, "members")
        guard members ?? 1 >= 1 else { throw HostError("members must be at least 1") }
        let environment = context.plugin.environment
        // The keys of an expired lease end in any case, so a limit could only drop what scripts add to that.
        let isExempt = context.role == .request && context.scope.identity === PluginIdentity.member
        let isWithin =
            isExempt || context.scope.ignoresCounts
            || environment.rates.take(
                Array(context.plugin.id.utf8) + [0] + key, limit: limit, members: members,
                counts: !context.scope.isDryRun, environment.clock)
        context.scope.sum = isWithin ? 1 : 0
        call.push(isWithin)
    }
}

/// `state.*`, values that a binding keeps across restarts.
enum StateFunctions {
    static func run(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        guard let state = context.plugin.state else { throw HostError("this plugin has no state") }
        let key = try call.array(0, "key")
        guard (1...PluginStore.maxKeyBytes).contains(key.count) else {
            throw HostError("a key of the state has 1 to \(PluginStore.maxKeyBytes) bytes")
        }
        let isKept: Bool
        switch function {
        case .stateGet: return call.push(state.get(key) ?? .null)
        case .stateSet:
            var value = call.any(1)
            switch value {
            case .null, .integer, .number, .boolean: break
            case .string(var bytes):
                guard bytes.count <= PluginStore.maxValueBytes else {
                    throw HostError("a value of the state has at most \(PluginStore.maxValueBytes) bytes")
                }
                // The state is a file.
                if context.scope.removeSecrets(from: &bytes) { value = .string(bytes) }
            default: throw HostError("a value of the state is a string, number or boolean")
            }
            isKept = context.scope.isDryRun || state.set(key, value)
        default:
            let amount = call.isNil(1) ? 1 : try call.integer(1, "n")
            guard let sum = state.increment(key, by: amount, keeps: !context.scope.isDryRun) else {
                throw HostError("the value is not an integer, or the sum is out of range")
            }
            context.scope.sum = sum.value
            call.push(context.scope.ignoresCounts ? amount : sum.value)
            isKept = sum.isKept
        }
        guard isKept else {
            throw HostError("the state would have more than \(DurableState.maxBytes >> 10) KiB")
        }
    }
}
