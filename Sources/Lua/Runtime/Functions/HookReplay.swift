import CMoonraftLua

/// The state that a hook keeps when it waits for a lease and then runs again from the beginning.
///
/// The second run must not repeat side effects. So the results of calls with side effects are saved, and the same calls
/// in the next run return them without doing anything.
package struct HookReplay {
    /// Each lease takes one more run.
    static let maxLeases = 16

    /// The lease for which the hook waits.
    package private(set) var wantedLease: Int64?
    /// Leases that the hook has asked for.
    private var leases: [Int64: PluginLease.Lookup] = [:]
    /// Finished calls with effects and their results, and the number of those that this run has repeated.
    private var effects: [(function: HostFunction, result: Int64)] = []
    private var repeated = 0
    /// Where the rules have last paused, and how many effects they had by then.
    private(set) var progress: RuleProgress?
    private var effectsAtPause = 0

    /// For a plugin with shadows: the state of each version, and which one waits.
    private var parts: [HookReplay] = []
    private var waiting = 0

    package init() {}

    /// Combines the state of plugins that evaluate a request together, one of which waits.
    init(together parts: [HookReplay], waiting: Int) {
        self.parts = parts
        self.waiting = waiting
        wantedLease = parts[waiting].wantedLease
    }

    /// The state of each of these plugins.
    func separated(_ count: Int) -> [HookReplay] {
        guard parts.count == count else { return Array(repeating: HookReplay(), count: count) }
        var parts = parts
        parts[waiting].leases.merge(leases) { $1 }
        return parts
    }

    mutating func clear() {
        wantedLease = nil
        if !leases.isEmpty { leases.removeAll() }
        if !effects.isEmpty { effects.removeAll(keepingCapacity: true) }
        repeated = 0
        effectsAtPause = 0
        if progress != nil { progress = nil }
        if !parts.isEmpty { parts.removeAll() }
    }

    var hasEffects: Bool { !effects.isEmpty }

    /// Begins a run in a new evaluation of the request.
    mutating func repeatEffects(of earlier: HookReplay) {
        effects = earlier.effects
        repeated = 0
    }

    /// Begins the next run.
    mutating func restart() {
        wantedLease = nil
        repeated = effectsAtPause
    }

    /// Lets all further runs begin here.
    mutating func pause(at progress: RuleProgress) {
        self.progress = progress
        effectsAtPause = repeated
    }

    /// The result of a call that an earlier run has finished, or nil if it must be done now.
    mutating func result(of function: HostFunction) -> Int64? {
        guard repeated < effects.count else { return nil }
        guard effects[repeated].function == function else {
            // This run has diverged, for example because time has passed. All further calls are new.
            effects.removeSubrange(repeated...)
            return nil
        }
        defer { repeated += 1 }
        return effects[repeated].result
    }

    mutating func finished(_ function: HostFunction, _ result: Int64) {
        effects.append((function, result))
        repeated = effects.count
    }

    package func lease(_ id: Int64) -> PluginLease.Lookup { leases[id] ?? .unknown }

    /// Returns false if the hook has asked for too many leases.
    mutating func want(_ id: Int64) -> Bool {
        guard leases.count < Self.maxLeases else { return false }
        wantedLease = id
        return true
    }

    package mutating func supply(_ lease: PluginLease.Lookup) {
        if let wantedLease { leases[wantedLease] = lease }
        wantedLease = nil
    }
}

/// What a hook can depend on, apart from the writes of its request and the store.
package struct Circumstances: OptionSet, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    package static let caller = Circumstances(rawValue: UInt32(MOONRAFT_READ_CALLER))
    package static let compares = Circumstances(rawValue: UInt32(MOONRAFT_READ_COMPARE))
    package static let lease = Circumstances(rawValue: UInt32(MOONRAFT_READ_LEASE))
    package static let time = Circumstances(rawValue: 1 << 8)
    /// What earlier calls have counted or stored.
    package static let counters = Circumstances(rawValue: 1 << 9)
    package static let provider = Circumstances(rawValue: 1 << 10)
}

extension HostFunction {
    var circumstances: Circumstances {
        switch self {
        case .identityMayWrite: .caller
        case .leaseGet: .lease
        case .timeNow, .timeMonotonic, .kvAge: .time
        case .storeGet, .storeIncrement, .limitTake, .stateGet, .stateIncrement: .counters
        case .providerGet, .providerPost: .provider
        default: []
        }
    }
}
