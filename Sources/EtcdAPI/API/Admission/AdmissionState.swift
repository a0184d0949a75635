import MoonraftBase
import MoonraftPluginRuntime

/// One step in the admission of a request. `Admission+Checks.swift` implements them.
package enum AdmissionCheck {
    /// A request that is costly to decode comes from an authenticated caller.
    case decodingCost
    /// A write is within `limits.max-request-bytes`.
    case size
    /// This member has loaded the active plugin set.
    case plugins
    /// This member serves the call in its current role, and the metadata is valid.
    case call
    /// This member has applied everything that was acknowledged before the request arrived.
    case current
    /// Finds the user and checks its roles.
    case user
    /// The plugins accept the credential of a caller without a user. It is for calls that no other hook evaluates.
    case credential
    /// The caller may use an administrative method.
    case administrator
    /// Finds the identity that hooks see, and decodes the request for them.
    case identity
    /// Adds the keys of the request's leases for the hooks.
    case leaseKeys
    case authz
    /// Runs the procedure, timer or job.
    case script
    case admitMutate
    /// `authz` has seen the keys of the leases to which scripts attach keys.
    case chosenLeases
    case admitValidate
    /// No other request is about to change what the scripts have read, and none has an older claim to what they write.
    case conflicts
    /// Begins the admission of a request whose entry has had a conflict.
    case retry
    /// Writes the audit record of the hooks' decision.
    case audit
    /// The user has the permissions for the request as it is now.
    case permissions

    /// The checks of the plugins, in the order of docs/plugins/hooks.md#order-of-a-request.
    static let hooks: [Self] = [
        .identity, .leaseKeys, .authz, .admitMutate, .chosenLeases, .admitValidate, .conflicts, .audit,
    ]
    /// The same for a call of a procedure.
    static let callHooks: [Self] = [
        .identity, .leaseKeys, .authz, .script, .admitMutate, .chosenLeases, .admitValidate, .conflicts, .audit,
    ]

    /// The same for a request without a client, which needs no permission: a timer, a job, or keys that the member deletes.
    static let ownHooks: [Self] = [.plugins] + callHooks.filter { $0 != .authz && $0 != .chosenLeases }
    /// The same for a dry run of a write or a call. It cannot have a conflict.
    static let dryRunHooks = callHooks.filter { $0 != .conflicts }

    var runsHooks: Bool {
        switch self {
        case .authz, .script, .admitMutate, .chosenLeases, .admitValidate, .conflicts: true
        default: false
        }
    }
}

/// Decides the course of one request through a list of checks.
///
/// Each event is a method. It changes the state and returns what `Admission` must do. Nothing here does I/O.
///
///                     ┌─ allow: the next check ─┐
///     idle ─ start ─► checking ◄────────────────┘ ─ deny, or the last check allows ─► finished
///                      │    ▲                                                           ▲
///                   wait    resumed: the same check                                     │
///                      ▼    │                                                           │
///                      waiting ─ the wait fails, or the client has left ────────────────┘
///
/// A rejection during the hooks first passes the `audit` check, so the record shows what each hook decided.
struct AdmissionState: Equatable {
    enum Action: Equatable {
        case run(AdmissionCheck)
        case wait(for: Decision.Dependency)
        case admit
        case reject(RPCStatus)
    }

    enum ReadIndex {
        case notAwaited
        case applied
        /// The wait failed, but the request is served without a leader too.
        case unavailable
    }

    private enum Phase: Equatable {
        case idle
        case checking
        case waiting(for: Decision.Dependency)
        case finished
    }

    let checks: [AdmissionCheck]
    private var position = 0
    private var phase = Phase.idle
    private(set) var readIndex: ReadIndex
    /// Whether other work has run since the start, so the results of earlier checks may be outdated.
    private(set) var hasWaited = false
    /// The rejection that the `audit` check must record.
    private(set) var rejection: RPCStatus?
    /// The warnings of the hooks so far.
    private(set) var warnings: [String] = []

    /// - Parameter hasReadIndex: whether the request has already waited for a read index.
    init(_ checks: [AdmissionCheck], hasReadIndex: Bool = false) {
        precondition(!checks.isEmpty, "an admission without checks")
        self.checks = checks
        readIndex = hasReadIndex ? .applied : .notAwaited
    }

    /// The current check; in the end, the last one that ran.
    var check: AdmissionCheck { checks[position] }

    mutating func start() -> Action {
        precondition(phase == .idle, "an admission starts in the phase \(phase)")
        return run(at: 0)
    }

    /// The current check has run.
    mutating func decided(_ decision: Decision) -> Action {
        precondition(phase == .checking, "\(check) decides in the phase \(phase)")
        switch decision {
        case .allow(let more):
            warnings += more
            return advance()
        case .deny(let status):
            return deny(status)
        case .wait(let dependency):
            phase = .waiting(for: dependency)
            hasWaited = true
            return .wait(for: dependency)
        }
    }

    /// The wait has ended.
    ///
    /// - Parameters:
    ///   - failure: why the dependency is missing; nil if it is available.
    ///   - isAbandoned: whether the client has cancelled the call. It may since have sent a newer write, so this one
    ///     must not be proposed.
    ///   - pluginsWereReplaced: whether the plugins have been replaced since the `identity` check.
    mutating func resumed(failure: RPCStatus? = nil, isAbandoned: Bool = false, pluginsWereReplaced: Bool = false)
        -> Action
    {
        guard case .waiting(let dependency) = phase else {
            preconditionFailure("\(check) resumes in the phase \(phase)")
        }
        if let failure, dependency != .readIndexIfPossible { return deny(failure) }
        if isAbandoned { return deny(.abandoned) }
        switch dependency {
        case .readIndex, .lease: readIndex = .applied
        case .readIndexIfPossible: readIndex = failure == nil ? .applied : .unavailable
        case .plugins, .leaseKeys, .appliedState, .turn, .chosenLeases, .signingKeys, .provider,
            .otherRequests:
            break
        // The decision is final once it is recorded.
        case .auditRecord: return advance()
        }
        // One set of plugins must evaluate the whole request, on one state of the store.
        let startsOver =
            pluginsWereReplaced || [.appliedState, .turn, .chosenLeases].contains(dependency)
            || (dependency == .provider && check.runsHooks)
        guard startsOver, let first = checks.firstIndex(of: .identity) else { return run(at: position) }
        warnings = []
        return run(at: first)
    }

    private mutating func run(at next: Int) -> Action {
        position = next
        phase = .checking
        return .run(check)
    }

    private mutating func advance() -> Action {
        rejection == nil && position + 1 < checks.count ? run(at: position + 1) : finish()
    }

    private mutating func deny(_ status: RPCStatus) -> Action {
        // A failure to record a rejection does not replace its reason.
        rejection = rejection ?? status
        guard check.runsHooks, let audit = checks.firstIndex(of: .audit) else { return finish() }
        return run(at: audit)
    }

    private mutating func finish() -> Action {
        phase = .finished
        return rejection.map(Action.reject) ?? .admit
    }
}
