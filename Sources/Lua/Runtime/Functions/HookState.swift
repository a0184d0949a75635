import MoonraftStateMachine

/// All that lasts from one hook of a request to the next. Each evaluation of a request has its own state, so other requests can
/// use the same VMs while it waits. Confined to the request's thread.
package final class HookState {
    /// A position in the hooks of a request.
    struct Position {
        static let first = Position(hook: .authz, index: 0)

        let hook: PluginHook
        let index: Int
        /// The warnings of the earlier plugins in this chain.
        var warnings: [String] = []
    }

    // MARK: What the hooks get

    /// Whether the store has every write that was acknowledged before the request arrived. If not, a request hook is
    /// suspended before it reads the store, and runs again later from the beginning (``HostFunction/footprint``).
    package var hasReadIndex = true
    /// The writes of other requests that tracked reads see; nil if they see only applied ones.
    package var pending: PendingWrites?
    /// Nil if the request cannot wait for a provider. Its hooks then only get cached responses.
    package var providerCalls: ProviderCalls?
    /// Whether rules may interrupt a long run with ``Decision/Dependency/otherRequests``.
    package var mayPause = false
    /// What the roles of the cluster allow the caller; nil if they do not restrict it.
    package var permissions: UserPermissions?
    /// Whether `authz` sees a range in place of the keys of leases, so that only its consent is final.
    package var showsLeaseBounds = false
    /// If set, only the binding with this id runs.
    var onlyPlugin: String?

    // MARK: Where they continue

    /// Where the next run of a chain begins. The hooks before it have allowed the request.
    var start = Position.first
    /// What a suspended hook keeps for its next run.
    package var replay: HookReplay?
    /// Whether rules have had so many changes to judge that they have let other requests run.
    package internal(set) var hasPaused = false

    // MARK: What they have found

    /// Their decisions, in order.
    package internal(set) var records: [DecisionRecord] = []
    /// Their tracked reads; nil if there are none.
    package internal(set) var reads: ReadSet?
    var required: [RequestPreconditions.Item] = []
    /// The derivations whose plugins have seen all that the request does to their sources.
    package internal(set) var seenBy: [Derivation.Fingerprint] = []
    /// Including those of earlier evaluations of the same request.
    package var sideEffects = SideEffects()

    package init() {}

    /// The plugins' preconditions for the request; nil if they require nothing. Call it after the last hook.
    package var preconditions: RequestPreconditions? { required.isEmpty ? nil : RequestPreconditions(required) }
}

/// What hooks have done besides deciding. A request that is evaluated again does not repeat it.
package struct SideEffects {
    enum Report { case warning, difference }

    /// By the object that stands for one hook of one plugin in its chain.
    var byLink: [(link: AnyObject, replay: HookReplay)] = []
    /// What has been counted and logged about plugins that are not enforced. Operators judge a rollout by these numbers.
    private var reports: [(link: AnyObject, kind: Report)] = []

    package init() {}

    /// Whether no earlier evaluation of the request has made this report. Later ones will not.
    mutating func reportsFirst(_ kind: Report, of link: AnyObject) -> Bool {
        if reports.contains(where: { $0.link === link && $0.kind == kind }) { return false }
        reports.append((link, kind))
        return true
    }
}
