import MoonraftBase
import MoonraftKVCodec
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

/// What one call of a hook has done besides returning. The host functions fill it, and it is cleared before the next call.
package struct HookNotes {
    static let maxKeyBytesSet = 16 << 20

    package init() {}

    /// From `req:warn`, `req:annotate` and `req:require`.
    package var warnings: [String] = []
    package var annotations: [(name: String, value: String)] = []
    /// From `req:set_class`.
    var requestClass: RequestClass?
    var preconditions: [HookPrecondition] = []
    /// The texts of these as the hook has passed them, and without the values of the request.
    var requirementTexts: [String: String] = [:]
    /// The writes that the hook has added.
    var added: [PluginOp] = []
    var addedIndex = WriteIndex()
    /// Whether the hook has read the store.
    var hasRead = false
    /// Whether it has read metadata of the call. Its result is then valid only for this call.
    var hasReadMetadata = false
    /// The values that it has read last, which the log must not show.
    var valuesRead: [PluginKeyValue] = []
    /// Secret values that it has read from the store.
    var secretsRead = SecretsRead()
    /// Whether it has got a secret value, from the store or from the request. What it writes then counts as secret.
    package var hasSeenSecret = false
    /// The ranges that it has read while it could see the writes of earlier scripts.
    var readRanges: [KeyInterval] = []
    /// From `job.report`: the first ones, and the number of all.
    package var findings: [JobState.Finding] = []
    package var findingCount: UInt64 = 0
    /// Bytes of the keys that its setters have passed. The view keeps each of them until the request ends, even if the next
    /// call replaces it.
    var keyBytesSet = 0
    /// What it has asked providers, and when the first of their responses expires.
    var providerCalls: [DecisionRecord.Call] = []
    var responsesExpire: Instant?
    /// Whether it was stopped because a response is not known yet.
    var waitsForProvider = false
    /// Whether its rules were stopped so that other requests can run.
    var isPaused = false
    /// Whether a provider has not responded.
    var hasProviderFailed = false
    /// Why a function has failed the hook, in words that the client may see.
    var refusal: String?
    /// The key about which its rules were asked last.
    var judgedKey: [UInt8]?
    /// Whether the message of its rejection stands in the plugin's code as it is, and so quotes no value.
    var hasFixedReason = false

    /// Most hooks note nothing, so this releases only what is there.
    mutating func clear() {
        keyBytesSet = 0
        hasRead = false
        if addedIndex.count > 0 { addedIndex = WriteIndex() }
        hasSeenSecret = false
        findingCount = 0
        if !findings.isEmpty { findings.removeAll() }
        if !readRanges.isEmpty { readRanges.removeAll() }
        hasReadMetadata = false
        if !providerCalls.isEmpty { providerCalls.removeAll() }
        responsesExpire = nil
        waitsForProvider = false
        isPaused = false
        hasProviderFailed = false
        if !valuesRead.isEmpty { valuesRead.removeAll(keepingCapacity: true) }
        if secretsRead.bytes > 0 { secretsRead = SecretsRead() }
        if !warnings.isEmpty { warnings.removeAll() }
        if !annotations.isEmpty { annotations.removeAll() }
        if !preconditions.isEmpty { preconditions.removeAll() }
        if !requirementTexts.isEmpty { requirementTexts.removeAll() }
        if !added.isEmpty { added.removeAll() }
        if requestClass != nil { requestClass = nil }
        if refusal != nil { refusal = nil }
        if judgedKey != nil { judgedKey = nil }
        hasFixedReason = false
    }
}
