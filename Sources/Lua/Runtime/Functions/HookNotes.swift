import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine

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
