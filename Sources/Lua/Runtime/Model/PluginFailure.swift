/// A failure that is not among the decisions about a request.
package struct PluginFailure: Sendable {
    static let maxErrorBytes = 1024

    package let plugin: PluginLabel
    /// The name of a hook, or `format`.
    package let hook: String
    /// The timer, job or sink; empty for other hooks.
    package let subject: String
    /// Empty unless a step has had a request.
    package let requestID: String
    package let error: String
    package let traceback: [String]
}
