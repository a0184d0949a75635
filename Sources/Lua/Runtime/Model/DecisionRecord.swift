import MoonraftBase

/// Names a binding in records: its id and its package's version.
package struct PluginLabel: Sendable {
    package let id: String
    package let version: String

}

/// The decision of one hook of one plugin about one request, for the audit record.
package struct DecisionRecord: Sendable {
    package enum Verdict: UInt8, Sendable {
        case allow, deny, error, skipped, changed
        /// A denial in mode `warn` or `audit`.
        case wouldDeny

        package var name: String {
            switch self {
            case .allow: "allow"
            case .deny: "deny"
            case .error: "error"
            case .skipped: "skipped"
            case .changed: "changed"
            case .wouldDeny: "would_deny"
            }
        }
    }

    /// Messages, which most records do not have.
    package struct Detail: Sendable {
        /// The plugin's reason, or the failure.
        package let text: String
        package let annotations: [(name: String, value: String)]
        /// Of a failure: the calls in Lua that have led to it, innermost first.
        package var traceback: [String] = []
        /// The class that an enforced plugin has given the request.
        package var requestClass: RequestClass?
        package var calls: [Call] = []
        /// The stored keys whose values the texts may quote, each with those parts of the texts.
        var quoted: [PluginKeyValue] = []
    }

    /// What the hook has asked a provider. The query, the headers and the body are left out, because they can have credentials.
    package struct Call: Sendable {
        package let provider: String
        package let method: ProviderRequest.Method
        /// Nil if the hook has seen a secret value.
        package let path: String?
        package let status: Result<Int, ProviderFailure>
        package let isCached: Bool
    }

    package let plugin: PluginLabel
    /// The binding's id.
    package var pluginID: String { plugin.id }
    package let hook: PluginHook
    package let verdict: Verdict
    package let microseconds: UInt32
    package let detail: Detail?
}
