import CMoonraftLua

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
