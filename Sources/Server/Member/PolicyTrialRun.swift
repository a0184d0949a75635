// `moonraft plugin replay|scan`: evaluates past requests, or the current keys, against a policy without a node.

import ArgumentParser
import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftSettings
import MoonraftSnapshots
import MoonraftTOML
import MoonraftText
import MoonraftThreads

struct PolicyTrialOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Evaluate stored writes and keys as this user.", valueName: "name"))
    var asUser: String?

    @Option(help: ArgumentHelp("The roles of that user, separated by commas.", valueName: "roles"))
    var asRoles: String?

    @Option(help: ArgumentHelp("The number of findings to print; 0 prints all.", valueName: "count"))
    var show = 20

    @Flag(inversion: .prefixedNo, help: "Print JSON lines.")
    var json = false

    @Flag(inversion: .prefixedNo, help: "Exit with 2 if there are findings.")
    var exitCode = false

    @OptionGroup var file: ConfigurationOptions

    @Argument(
        parsing: .allUnrecognized,
        help: .settings(
            after: "The plugin's file or directory, then a data directory or a backup; for replay also audit files."),
        completion: .settings)
    var arguments: [String] = []

    func validate() throws {
        guard show >= 0 else { throw ValidationError("--show must not be negative") }
    }

    var identity: PluginIdentity { PluginIdentity(asUser: asUser, roles: asRoles) }
}

extension PluginIdentity {
    /// The caller that `--as-user` and `--as-roles` name.
    convenience init(asUser user: String?, roles: String?) {
        let roles = SettingText.list(roles ?? "")
        self.init(user: user ?? "", roles: roles, source: user == nil ? .none : .core)
    }
}

/// Shows what a policy would do.
struct PolicyTrialRun {
    enum Mode { case replay, scan }

    private let options: PolicyTrialOptions
    private let loaded: LoadedConfiguration

    static func run(_ mode: Mode, _ options: PolicyTrialOptions) throws {
        let flags = try options.file.flags(options.arguments, takesOperands: true)
        let loaded = try LoadedConfiguration(flags)
        guard let package = flags.operands.first else {
            throw ConfigurationError(message: "plugin \(mode) needs the file or directory of a plugin")
        }
        var sources = Array(flags.operands.dropFirst())
        if sources.isEmpty { sources = [loaded.configuration.member.dataDirectory] }
        let audits = try sources.filter(isAudit)
        let others = sources.filter { !audits.contains($0) }
        guard others.count <= 1 else {
            throw ConfigurationError(message: "name one data directory or backup, not \(others.count)")
        }
        let history = try others.first.map {
            try StoredHistory(
                $0, NodeOptions(loaded.configuration), at: mode == .scan ? .newest : .oldest, fatal: fail)
        }
        if let missing = history?.missingEntries, missing > 0 {
            warn("warning: the node was not stopped cleanly; the last \(missing) entries of its log are missing here")
        }
        let command = PolicyTrialRun(options: options, loaded: loaded)
        if mode == .replay && !audits.isEmpty {
            try command.replay(package, audits, history)
        } else if let history, audits.isEmpty {
            try command.evaluate(package, history, isScan: mode == .scan)
        } else {
            throw ConfigurationError(message: "plugin scan reads a data directory or a backup, not an audit file")
        }
    }

    /// Audit files are lines of JSON. A backup starts with a page of the database.
    private static func isAudit(_ path: String) throws -> Bool {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw ConfigurationError(message: "cannot open \"\(path)\": \(String(cString: strerror(errno)))")
        }
        defer { close(descriptor) }
        var first: UInt8 = 0
        return read(descriptor, &first, 1) == 1 && first == UInt8(ascii: "{")
    }

    private func trial(_ package: String, asksAuthz: Bool, _ store: EvaluatingStore) throws -> PolicyTrial {
        let trial = try PolicyTrial(
            path: package, bindings: loaded.configuration.pluginBindings,
            directory: loaded.file.map(parentDirectory(of:)) ?? ".", asksAuthz: asksAuthz, store: store,
            extensions: Program.pluginExtensions)
        for binding in trial.usedBindings { warn("note: the policy runs with the binding \(binding)") }
        if trial.usedBindings.isEmpty {
            let lack = loaded.file.map { "\($0) does not bind" } ?? "no file binds"
            warn("note: \(lack) this plugin, so it runs with its defaults; --config names the file with its binding")
        }
        return trial
    }

    /// Evaluates the requests of audit files in chronological order.
    private func replay(_ package: String, _ paths: [String], _ history: StoredHistory?) throws {
        let view = try history?.view()
        let store = view ?? .empty()
        let trial = try trial(package, asksAuthz: true, store)
        var records = try RecordedRequests(paths)
        while let record = try records.next() {
            if record.revision > 0 { history?.advance(to: record.revision - 1) }
            ask(trial, record)
        }
        if history == nil && trial.usesStore {
            warn("note: the policy depends on the store, which is empty here; also name a data directory or a backup")
        }
        try end(trial)
    }

    /// Evaluates the writes of the stored history, or the current keys.
    private func evaluate(_ package: String, _ history: StoredHistory, isScan: Bool) throws {
        let view = try history.view()
        let trial = try trial(package, asksAuthz: options.asUser != nil, view)
        if options.asUser == nil && trial.asksForCallers {
            warn("note: the policy only applies to some callers; name one with --as-user and --as-roles")
        }
        if isScan {
            trial.assumesAddedWrites = true
            view.forEachKey(by: options.identity) { ask(trial, $0) }
            for step in trial.firstSteps { ask(trial, step) }
        } else {
            history.forEachRequest(by: options.identity) { ask(trial, $0) }
        }
        try end(trial)
    }

    // MARK: Output

    private func ask(_ trial: PolicyTrial, _ record: RecordedRequest) {
        guard let finding = trial.ask(record), options.show == 0 || trial.totals.findings <= options.show else {
            return
        }
        let text = options.json ? TrialText.json(finding, about: record) : TrialText.line(finding, about: record)
        print(text, terminator: "")
    }

    private func end(_ trial: PolicyTrial) throws {
        let totals = trial.totals
        if options.json {
            print(totals.json, terminator: "")
        } else {
            let hidden = options.show == 0 ? 0 : totals.findings - options.show
            if hidden > 0 { print("(\(hidden) more; --show=0 prints all)") }
            print(totals.text, terminator: "")
        }
        if options.exitCode && totals.findings > 0 { throw ExitCode(2) }
    }
}

// Turns stored keys into the requests that would write them, for trials of a policy.

extension StoredHistory {
    /// The store as plugins read it: its current state. The write times of its revisions are unknown.
    func view() throws -> EvaluatingStore {
        EvaluatingStore(
            store: store, reader: try makeReader(), written: { _ in (nil, timeSince1970().inSeconds) })
    }

    /// Calls `body` for each revision since the last compaction, with the store in the state before it.
    ///
    /// Several changes of one revision become a transaction. A delete may also be a lease expiry, because the history
    /// does not record reasons.
    func forEachRequest(by identity: PluginIdentity, _ body: (RecordedRequest) -> Void) {
        while let (revision, changes) = next {
            var request = PluginRequest(rpc: .txn)
            request.ops = changes.enumerated().map { index, change in
                var op = PluginOp(kind: change.isDelete ? .deleteRange : .put, key: change.key, value: change.value)
                op.lease = change.lease
                if changes.count > 1 { op.path = "success.\(index)" }
                return op
            }
            if changes.count == 1 { request.rpc = changes[0].isDelete ? .deleteRange : .put }
            body(RecordedRequest(request, identity: identity, place: "revision \(revision)"))
            advance()
        }
    }
}

extension PolicyStoreView {
    /// Calls `body` with the puts that would write the keys as they are, in their order.
    func forEachKey(by identity: PluginIdentity, _ body: (RecordedRequest) -> Void) {
        var from: [UInt8] = [0]
        while true {
            let page = range(from, [0], limit: 100, maxBytes: .max, keysOnly: false)
            for record in page.keys {
                var op = PluginOp(kind: .put, key: record.key, value: record.value)
                op.lease = record.lease
                let request = PluginRequest(rpc: .put, ops: [op])
                body(RecordedRequest(request, identity: identity, place: "revision \(record.modRevision)"))
            }
            guard page.more, let last = page.keys.last else { return }
            from = last.key + [0]
        }
    }
}
