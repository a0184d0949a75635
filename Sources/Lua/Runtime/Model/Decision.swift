import MoonraftBase

/// The result of one check of a request: by users and roles, by a chain of hooks, or by the server itself.
package enum Decision: Sendable, Equatable {
    /// The request continues. The client gets the warnings in the trailing metadata `moonraft-plugin-warning`.
    case allow(warnings: [String])
    /// The request is rejected with this status.
    case deny(RPCStatus)
    /// The check cannot decide yet.
    case wait(for: Dependency)

    /// What a check can wait for.
    package enum Dependency: Sendable {
        /// This member has loaded the cluster's active plugin set.
        case plugins
        /// This member has applied everything that was acknowledged before the request arrived.
        case readIndex
        /// The same for a request that is served without a leader too. If the wait fails, the check runs anyway.
        case readIndexIfPossible
        /// The keys of all leases that the request uses.
        case leaseKeys
        /// The lease that a hook has asked for. This implies a read index.
        case lease
        /// The required audit plugins have written the record of the decision.
        case auditRecord
        /// A new evaluation that reads only applied writes. A script has read a write that may still fail, and its
        /// result must not depend on that.
        case appliedState
        /// A new evaluation, once no earlier request is going to change what the scripts read or write.
        case turn
        /// A new evaluation, in which `authz` also sees the keys of the leases that scripts have chosen.
        case chosenLeases
        /// The refresh of a key set that could not verify the caller's token.
        case signingKeys
        /// The response of a provider. If a hook has asked for it, a new evaluation follows.
        case provider
        /// The event loop has served other clients. The check continues where it was.
        case otherRequests
    }

    package static let allow = Decision.allow(warnings: [])

    /// Denies the request if there is a reason.
    package init(rejection: RPCStatus?) { self = rejection.map(Decision.deny) ?? .allow }

    package var isAllowed: Bool { if case .allow = self { true } else { false } }
}

extension RPCCode {
    /// The codes that admission hooks may return. `permissionDenied` belongs to `authz`.
    package static let ofAdmissionHooks: [RPCCode] = [.invalidArgument, .resourceExhausted, .failedPrecondition]
    /// No etcd client gives these codes of a call a meaning of its own, or repeats the call because of them.
    package static let ofProcedures = ofAdmissionHooks + [.notFound, .alreadyExists, .permissionDenied]

    /// The name in Lua, for example `invalid_argument`.
    package var luaName: String {
        switch self {
        case .invalidArgument: "invalid_argument"
        case .notFound: "not_found"
        case .alreadyExists: "already_exists"
        case .permissionDenied: "permission_denied"
        case .resourceExhausted: "resource_exhausted"
        case .failedPrecondition: "failed_precondition"
        default: name
        }
    }
}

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
