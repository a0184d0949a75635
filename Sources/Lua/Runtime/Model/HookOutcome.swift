// What a hook has said is the same in every mode. `Ruling` is the only place where enforce, warn, audit, shadow and dry runs
// differ.

import MoonraftBase
import MoonraftStateMachine
import MoonraftText

/// The result of one call of a request hook, a procedure, a timer or a job.
enum HookOutcome: Equatable {
    /// - Parameter addedWrites: how many writes the hook has added.
    case allowed(isChanged: Bool, addedWrites: Int)
    case rejected(reason: String, code: RPCCode)
    /// The hook has raised an error or spent its budget.
    ///
    /// - Parameters:
    ///   - detail: for the log and the audit record. It can contain stored data.
    ///   - summary: for the client.
    ///   - isExcused: whether the failure policy of the hook is `open`.
    case failed(detail: String, summary: String, isExcused: Bool)
}

/// What follows from an outcome.
struct Ruling: Equatable {
    enum Counter { case denied, warned }

    var verdict: DecisionRecord.Verdict
    /// The text of the decision record.
    var reason = ""
    /// Ends the request; nil if it continues.
    var denial: RPCStatus?
    /// Whether the hook's changes of the request and its added writes stay.
    var keepsChanges = false
    /// Whether the client gets what the hook has passed to `req:warn`.
    var showsHookWarnings = false
    /// Tells the client what the plugin would have done.
    var warning: String?
    var counter: Counter?
    /// The message of a log line with `reason`.
    var logMessage: String?
    /// Whether `warning` counts for the plugin's summary in the log.
    var summarizesWarning = false

    /// - Parameter plugin: the id of the binding.
    init(_ outcome: HookOutcome, of hook: PluginHook, plugin: String, mode: PluginMode, isDryRun: Bool) {
        // A procedure, timer or job has no result after a rejection, so that binds in every mode but that of a shadow.
        let isBinding = mode == .enforce || (HookSet.scripts.contains(hook) && mode != .shadow)
        switch outcome {
        case .allowed(let isChanged, let addedWrites):
            verdict = isChanged ? .changed : .allow
            keepsChanges = mode == .enforce
            showsHookWarnings = mode != .audit && mode != .shadow
            if mode == .warn, addedWrites > 0 { warning = "would add \(counted(addedWrites, "write"))" }
        case .rejected(let text, let code):
            verdict = isBinding ? .deny : .wouldDeny
            reason = text
            if isBinding {
                deny(hook, RPCStatus(code, plugin: plugin, text))
            } else if mode == .warn {
                warn(text)
                logMessage = "would deny"
            } else {
                counter = .warned
            }
        case .failed(let detail, let summary, let isExcused):
            verdict = .error
            reason = detail
            if isBinding, !isExcused {
                deny(hook, RPCStatus(.failedPrecondition, plugin: plugin, summary))
            } else if mode == .warn {
                warn("policy could not be evaluated")
            }
        }
        // A dry run leaves no trace. Its VMs have counters of their own.
        if isDryRun {
            logMessage = nil
            summarizesWarning = false
        }
    }

    private mutating func deny(_ hook: PluginHook, _ status: RPCStatus) {
        // An `authz` hook does not reveal its reason.
        denial = hook == .authz ? .permissionDenied : status
        counter = .denied
        logMessage = "request rejected"
    }

    private mutating func warn(_ text: String) {
        warning = text
        counter = .warned
        summarizesWarning = true
    }
}

/// A precondition of the running hook for its request, from `req:require`.
struct HookPrecondition: Equatable {
    var alternatives: [Condition] = []
    /// The status that the client gets if the precondition is not met.
    var code = RPCCode.failedPrecondition
    var text = ""
    /// Set by `op:require`.
    var operation: OperationPosition?

    /// Approximate size in a log entry.
    var bytes: Int {
        alternatives.reduce(operation == nil ? 8 : 32) { $0 + $1.key.count + $1.rangeEnd.count + $1.operand.count + 32 }
    }
}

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
