// The table of hooks. It yields the names that manifests and the sandbox accept, the VM of each hook and the functions that it
// may call, the arguments that the lint knows, the types for editors, the methods of `t.plugin`, and the table in
// docs/plugins/hooks.md.
//
// To add a hook that no request waits for: append a case and its row, call `EventHooks.run` on the plugin thread
// (PluginHost/PluginThread.swift), and run `make docs`. A hook on the path of a request also needs its place in `HookChain`.

import CMoonraftLua
import Glibc

/// A point at which the host calls into a plugin. Raw values are the VM's phases, so a new case comes last.
package enum PluginHook: Int32, CaseIterable, Sendable {
    case initialize = 1
    case shutdown
    case authn
    case authz
    case admitMutate
    case admitValidate
    case audit
    case onEvent
    case metricsCollect
    case health
    case procedure
    case timer
    case job

    private var row: Definition {
        switch self {
        case .initialize:
            Definition(
                "init", .lifecycle, ["conf": "table"], when: "a VM is created",
                ifRejected: "the plugins do not load; the same after an error")
        case .shutdown:
            Definition(
                "shutdown", .lifecycle, returns: "", when: "a VM is removed", ifRejected: "the result is ignored")
        case .authn:
            Definition(
                "authn", .request, ["cred": "moonraft.cred", "peer": "moonraft.peer"],
                returns: "moonraft.identity|false|nil, string?",
                when: "a client sends a password, or a token that it did not get from `Authenticate`",
                ifRejected: "authentication fails; see [its other results](#the-result-of-authn)")
        case .authz:
            Definition(
                "authz", .request, ["req": "moonraft.req", "id": "moonraft.id"],
                when: "before a request is executed, also for reads", ifRejected: "access is denied")
        case .admitMutate:
            Definition(
                "admit_mutate", .request, ["req": "moonraft.req", "id": "moonraft.id"],
                returns: "boolean?, string?, moonraft.code?",
                when: "before the proposal; may change the request and add writes", ifRejected: "the request fails",
                mayFailOpen: true)
        case .admitValidate:
            Definition(
                "admit_validate", .request, ["req": "moonraft.req", "id": "moonraft.id"],
                returns: "boolean?, string?, moonraft.code?",
                when: "after all changes, and after the member has validated them", ifRejected: "the request fails",
                mayFailOpen: true)
        case .audit:
            Definition(
                "audit", .events, ["rec": "moonraft.rec"],
                when: "before the proposal (*decided*) and after the response (*completed*)",
                ifRejected: "the record counts as not written; the same after an error", mayFailOpen: true,
                writesLines: true)
        case .onEvent:
            Definition(
                "on_event", .events, ["batch": "moonraft.event[]"],
                when: "after changes are applied, in revision order",
                ifRejected: "the batch is retried; the same after an error", writesLines: true)
        case .metricsCollect:
            Definition(
                "metrics_collect", .events, returns: "",
                when: "`/metrics` is read; after 250 ms the page shows the last values",
                rejectionLogLine: "metrics not collected")
        case .health:
            Definition(
                "health", .events, when: "`/readyz` or status is read",
                ifRejected: "the plugin is unhealthy; the same after an error")
        case .procedure:
            Definition(
                "procedure", .script, ["args": "any", "id": "moonraft.id"],
                returns: "any, string?, moonraft.procedure_code?")
        case .timer: Definition("timer", .script, ["run": "moonraft.run"], returns: "string?")
        case .job: Definition("job", .script, ["run": "moonraft.job_run"], returns: "string?")
        }
    }

    package struct Definition: Sendable {
        package enum Kind: Sendable {
            /// Runs in every VM.
            case lifecycle
            /// Runs on an event loop while a request waits.
            case request
            /// Runs on the plugin thread.
            case events
            /// The functions in the entry table's `procedures`, `timers` or `jobs`. The manifest lists them by name.
            case script
        }

        /// The name of the Lua function, also used in manifests, metrics and audit records.
        package let name: String
        package let kind: Kind
        /// Names and types, for editors and the lint.
        package let parameters: KeyValuePairs<String, String>
        package let returns: String
        /// Markdown, for the reference.
        package let when: String
        package let ifRejected: String
        /// Whether its failure policy may be `open`.
        let mayFailOpen: Bool
        /// Whether it may call `sink:write`.
        let writesLines: Bool
        /// What `EventHooks.run` logs if the hook rejects.
        let rejectionLogLine: String

        fileprivate init(
            _ name: String, _ kind: Kind, _ parameters: KeyValuePairs<String, String> = [:],
            returns: String = "boolean?, string?", when: String = "",
            ifRejected: String = "it is logged and counted; the same after an error", mayFailOpen: Bool = false,
            writesLines: Bool = false, rejectionLogLine: String = "hook rejected"
        ) {
            self.name = name
            self.kind = kind
            self.parameters = parameters
            self.returns = returns
            self.when = when
            self.ifRejected = ifRejected
            self.mayFailOpen = mayFailOpen
            self.writesLines = writesLines
            self.rejectionLogLine = rejectionLogLine
        }
    }

    private static let definitions = allCases.map(\.row)

    package var definition: Definition { Self.definitions[Int(rawValue) - 1] }
    package var name: String { Self.definitions[Int(rawValue) - 1].name }

    package init?(name: String) {
        guard let hook = Self.ofEntryTable.first(where: { $0.name == name }) else { return nil }
        self = hook
    }

    /// The hooks that are functions of the entry table.
    package static let ofEntryTable = allCases.filter { $0.definition.kind != .script }
    package static let requestHooks = allCases.filter { $0.definition.kind == .request }
    package static let mayOpen = allCases.filter(\.definition.mayFailOpen)

    /// For `moonraft_vm_options.hooks`. It never changes, and lives as long as the process.
    package nonisolated(unsafe) static let namesByPhase: UnsafePointer<UnsafePointer<CChar>?> = {
        let names = UnsafeMutablePointer<UnsafePointer<CChar>?>.allocate(capacity: MOONRAFT_PHASES)
        names.initialize(repeating: nil, count: MOONRAFT_PHASES)
        for hook in ofEntryTable {
            precondition(hook.rawValue < MOONRAFT_PHASE_EVAL, "there is no phase for the hook \(hook.name)")
            names[Int(hook.rawValue)] = UnsafePointer(strdup(hook.name))
        }
        return UnsafePointer(names)
    }()

    package var set: HookSet { HookSet(rawValue: 1 << UInt32(rawValue)) }
}

/// A set of hooks, or of phases in which a host function may be called.
@usableFromInline package struct HookSet: OptionSet, Sendable, Hashable {
    @usableFromInline package let rawValue: UInt32
    @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }

    package static let authn = PluginHook.authn.set
    package static let authz = PluginHook.authz.set
    package static let admitMutate = PluginHook.admitMutate.set
    package static let admitValidate = PluginHook.admitValidate.set
    package static let audit = PluginHook.audit.set
    package static let onEvent = PluginHook.onEvent.set
    package static let procedure = PluginHook.procedure.set
    package static let timer = PluginHook.timer.set

    package static let job = PluginHook.job.set
    static let load = HookSet(rawValue: 1 << UInt32(MOONRAFT_PHASE_LOAD))
    static let initialize = PluginHook.initialize.set
    static let shutdown = PluginHook.shutdown.set
    static let test = HookSet(rawValue: 1 << UInt32(MOONRAFT_PHASE_TEST))
    static let eval = HookSet(rawValue: 1 << UInt32(MOONRAFT_PHASE_EVAL))

    package static let request = all { $0.kind == .request }
    package static let scripts = all { $0.kind == .script }
    package static let events = all { $0.kind == .events }
    static let writingLines = all(where: \.writesLines)
    /// The hooks that can add writes, and those whose reads can be tracked.
    static let writing: HookSet = [.admitMutate, scripts]
    static let tracking: HookSet = [writing, .admitValidate]
    package static let everything = HookSet(rawValue: .max)
    static let running = everything.subtracting(.load)
    static let reading: HookSet = [request, scripts, events, test, eval]

    private static func all(where isMember: (PluginHook.Definition) -> Bool) -> HookSet {
        HookSet(PluginHook.allCases.filter { isMember($0.definition) }.map(\.set))
    }

    package func contains(_ hook: PluginHook) -> Bool { rawValue & hook.set.rawValue != 0 }

    /// The hooks of the set, in order.
    package var hooks: [PluginHook] { PluginHook.allCases.filter(contains) }
}

/// Whether the binding's decisions take effect.
package enum PluginMode: String, CaseIterable, Sendable {
    case enforce, warn, audit, off
    /// The binding runs alongside another one, and its decisions are only compared (``PluginBinding/shadowOf``).
    case shadow
}

/// Which of the required audit plugins must have written a record before its request continues.
package enum AuditRule: String, CaseIterable, Sendable { case each, any }
