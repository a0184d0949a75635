/// The gRPC codes that a hook's denial can have.
package enum DenyCode: Int, CaseIterable, Sendable {
    case invalidArgument = 3
    case permissionDenied = 7
    case resourceExhausted = 8
    case failedPrecondition = 9

    /// The name in scripts.
    var name: String {
        switch self {
        case .invalidArgument: "invalid_argument"
        case .permissionDenied: "permission_denied"
        case .resourceExhausted: "resource_exhausted"
        case .failedPrecondition: "failed_precondition"
        }
    }

    /// The codes that admission hooks may return. `permissionDenied` belongs to `authz`.
    static let admission = allCases.filter { $0 != .permissionDenied }
}

/// The outcome of a chain of hooks.
package enum Decision: Sendable, Equatable {
    /// The request continues. Warnings go to the client in the trailing metadata `moonraft-plugin-warning`; usually
    /// there are none.
    case allow(warnings: [String])
    /// The request is refused. The client gets this text unchanged.
    case deny(code: DenyCode, text: String)
    /// The hook at this position reads the store, which may not have all acknowledged writes yet. Continue there after
    /// a read index.
    case needsReadPoint(at: Int, warnings: [String])

    package static let allow = Decision.allow(warnings: [])

    package var isAllowed: Bool {
        if case .allow = self { return true }
        return false
    }
}

/// Names a binding in records: its id and its package's version.
final class PluginLabel: Sendable {
    let id: String
    let version: String

    init(id: String, version: String) {
        self.id = id
        self.version = version
    }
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

    /// Texts, which most records do not have.
    package final class Detail: Sendable {
        /// The plugin's reason, or the failure.
        package let text: String
        package let annotations: [(name: String, value: String)]

        init(text: String, annotations: [(name: String, value: String)]) {
            self.text = text
            self.annotations = annotations
        }
    }

    let plugin: PluginLabel
    /// The binding's id.
    package var pluginID: String { plugin.id }
    package let hook: PluginHook
    package let verdict: Verdict
    package let microseconds: UInt32
    package let detail: Detail?
}
