// `moonraft plugin replay|scan`: asks a policy about past requests, or about the keys as they are, without a node.

import API
import Configuration
import FoundationEssentials
import Node
import Plugins

#if canImport(Glibc)
    import Glibc
#endif

/// The commands that show what a policy would do.
struct PolicyTrialVerb {
    static let names = ["replay", "scan"]
    /// The exit status with `--exit-code`, if the policy would do anything.
    private static let foundStatus: Int32 = 2

    private let options: Options
    private let loaded: LoadedConfiguration
    /// Writes a line to standard error.
    private let warn: (String) -> Void

    /// The flags of these commands. All others are settings of the node.
    private struct Options {
        var user: String?
        var roles: [String] = []
        /// The number of findings to print; 0 for all.
        var shown = 20
        var printsJSON = false
        var tellsStatus = false

        init(_ own: inout OwnFlags) throws {
            user = try own.text("as-user")
            roles = try own.text("as-roles")?.split(separator: ",").map(String.init) ?? []
            printsJSON = try own.truth("json") ?? false
            tellsStatus = try own.truth("exit-code") ?? false
            guard let text = try own.text("show") else { return }
            guard let number = Int(text), number >= 0 else {
                throw ConfigurationError(message: "--show: expected a number, found \"\(text)\"")
            }
            shown = number
        }

        var identity: PluginIdentity {
            PluginIdentity(user: user ?? "", roles: roles, source: user == nil ? .none : .core)
        }
    }

    /// - Parameters:
    ///   - warn: writes a line to standard error.
    ///   - fail: the same, and ends the process.
    static func run(_ arguments: [String], warn: @escaping (String) -> Void, fail: @escaping FatalHandler) throws {
        let verb = arguments.first ?? ""
        var own = OwnFlags(Array(arguments.dropFirst()))
        let options = try Options(&own)
        let (loaded, operands) = try own.configurationAndOperands()
        guard let package = operands.first else {
            throw ConfigurationError(message: "plugin \(verb) needs the folder of a plugin")
        }
        var sources = Array(operands.dropFirst())
        if sources.isEmpty { sources = [loaded.configuration.member.dataDirectory] }
        let audits = try sources.filter(isAudit)
        let others = sources.filter { !audits.contains($0) }
        guard others.count <= 1 else {
            throw ConfigurationError(message: "name one data folder or backup, not \(others.count)")
        }
        let history = try others.first.map {
            try StoredHistory(
                $0, NodeOptions(loaded.configuration), at: verb == "scan" ? .newest : .oldest, fatal: fail)
        }
        if let missing = history?.missingEntries, missing > 0 {
            warn("warning: the node was not stopped cleanly; the last \(missing) entries of its log are missing here")
        }
        let command = PolicyTrialVerb(options: options, loaded: loaded, warn: warn)
        if verb == "replay" && !audits.isEmpty {
            try command.replay(package, audits, history)
        } else if let history, audits.isEmpty {
            try command.judge(package, history, isScan: verb == "scan")
        } else {
            throw ConfigurationError(message: "plugin scan reads a data folder or a backup, not an audit file")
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

    private func trial(_ package: String, asksAuthz: Bool, _ store: JudgingStore) throws -> PolicyTrial {
        let trial = try PolicyTrial(
            path: package, bindings: loaded.configuration.plugins.bindings,
            folder: loaded.file.map(LoadedPlugins.folder(of:)) ?? ".", asksAuthz: asksAuthz, store: store)
        for binding in trial.usedBindings { warn("note: the policy runs with the binding \(binding)") }
        if trial.usedBindings.isEmpty {
            let lack = loaded.file.map { "\($0) does not bind" } ?? "no file binds"
            warn("note: \(lack) this plugin, so it runs with its defaults; --config names the file with its binding")
        }
        return trial
    }

    /// Asks about the requests of audit files, in the order of time.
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
            warn("note: the policy depends on the store, which is empty here; also name a data folder or a backup")
        }
        end(trial)
    }

    /// Asks about the writes of the stored history, or about the keys as they are.
    private func judge(_ package: String, _ history: StoredHistory, isScan: Bool) throws {
        let view = try history.view()
        let trial = try trial(package, asksAuthz: options.user != nil, view)
        if options.user == nil && trial.asksForCallers {
            warn("note: the policy only applies to some callers; name one with --as-user and --as-roles")
        }
        if isScan {
            view.forEachKey(by: options.identity) { ask(trial, $0) }
        } else {
            history.forEachRequest(by: options.identity) { ask(trial, $0) }
        }
        end(trial)
    }

    // MARK: Output

    private func ask(_ trial: PolicyTrial, _ record: RecordedRequest) {
        guard let finding = trial.ask(record), options.shown == 0 || trial.totals.findings <= options.shown else {
            return
        }
        let text = options.printsJSON ? TrialText.json(finding, about: record) : TrialText.line(finding, about: record)
        print(text, terminator: "")
    }

    private func end(_ trial: PolicyTrial) {
        let totals = trial.totals
        if options.printsJSON {
            print(totals.json, terminator: "")
        } else {
            let hidden = options.shown == 0 ? 0 : totals.findings - options.shown
            if hidden > 0 { print("(\(hidden) more; --show=0 prints all)") }
            print(totals.text, terminator: "")
        }
        if options.tellsStatus && totals.findings > 0 { exit(Self.foundStatus) }
    }
}
