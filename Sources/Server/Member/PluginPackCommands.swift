// The part of pushing plugins that needs Lua. Clients run these commands, and talk to the cluster themselves.

import ArgumentParser
import FoundationEssentials
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftPluginTools
import MoonraftSnapshots
import MoonraftText
import MoonraftWire
import SwiftProtobuf

struct PluginPackCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pack", abstract: "Check and test a plugin, and print it as an archive for the Swift library.")

    @Argument(help: "The file or directory of the plugin.", completion: .file()) var path: String

    func run() throws {
        let package = try PluginPackage(directory: path)
        let manifest = try PluginManifest(package)
        for problem in try PluginReports.errors(package, manifest) { warn("warning: \(problem)") }
        if let failure = try PluginTestRunner.run(path: path, extensions: Program.pluginExtensions).failures.first {
            throw PluginError(message: "the tests of \(package.name) fail: \(failure.name): \(failure.failure ?? "")")
        }
        let files = package.files.map { PluginArchive.File(path: $0.path, data: Data($0.bytes)) }
        try printJSON(
            PluginArchive(name: package.name, version: manifest.version, digest: package.digest, files: files))
    }
}

/// Reads a ``PluginDraftRequest`` from standard input, and prints a ``PluginDraftResult``.
struct PluginDraftCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "draft", abstract: "Derive and check a set for `moonctl plugin push`.", shouldDisplay: false)

    func run() throws {
        let request = try JSONDecoder().decode(PluginDraftRequest.self, from: Data((readLine() ?? "").utf8))
        do {
            try printJSON(Self.result(of: request))
        } catch let problem as PluginSetDraft.Problem {
            try printJSON(PluginDraftResult.rejected(message: problem.message, hint: problem.hint))
        }
    }

    private static func result(of request: PluginDraftRequest) throws -> PluginDraftResult {
        let state = try Moonraftpb_PluginListResponse(serializedBytes: [UInt8](request.state))
        let isReplaced = if case .push(_, let replace, _) = request.change { replace } else { false }
        var draft = try PluginSetDraft(state, request, isEmpty: isReplaced)
        var warnings: [String] = []
        var judgesKeys = false
        switch request.change {
        case .apply(let archive, let mode):
            let package = try PluginSetDraft.unpack(archive)
            let manifest = try PluginManifest(package)
            try draft.apply(package, manifest, mode: mode)
            for binding in draft.bindings where mode == nil && binding.name == package.name && binding.shadowOf == nil {
                if binding.mode == .enforce { continue }
                warnings.append("\(binding.id) stays in the mode \(binding.mode.rawValue); --mode enforce changes that")
            }
            judgesKeys = !manifest.hooks.isDisjoint(with: [.admitMutate, .admitValidate])
        case .mode(let id, let mode): try draft.setMode(mode, of: id)
        case .remove(let id): try draft.remove(id: id)
        case .promote(let shadow): try draft.promote(shadow)
        case .drop(let shadow): try draft.drop(shadow)
        case .push(let archives, _, let isShadow):
            let pushed = try archives.map(PluginSetDraft.unpack).map { (package: $0, manifest: try PluginManifest($0)) }
            let unbound = pushed.filter { !$0.manifest.isLibrary }.map(\.package.name).filter { name in
                !draft.bindings.contains { $0.name == name }
            }
            if isShadow {
                for (package, manifest) in pushed { try draft.addShadows(package, manifest) }
            } else {
                try draft.add(pushed)
            }
            // Without a file and without --replace, the simplest binding is what the operator asks for.
            for name in unbound where !request.bindingsFile.isEmpty || isReplaced {
                warnings.append("\(name) has no [[plugin]] table, so it gets the simplest one and is enforced")
            }
            warnings += try draft.shadowWarnings(active: state.sets.first { $0.number == state.active })
        }
        let set = try draft.finished()
        return .set(
            Data(try set.serializedBytes() as [UInt8]), warnings: try draft.check(set) + warnings,
            changes: draft.changes(set, state), judgesKeys: judgesKeys)
    }
}

/// A short scan. Reads the bindings of a set from standard input, and prints `lines` or `failure`. Both ways use JSON.
struct PluginSurveyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "survey", abstract: "Scan a backup for `moonctl plugin apply`.", shouldDisplay: false)
    private static let shownKeys = 5

    @Argument var path: String
    @Argument var backup: String

    func run() throws {
        let text = try JSONDecoder().decode(String.self, from: Data((readLine() ?? "").utf8))
        do { try printJSON(["lines": report(text)]) } catch { try printJSON(["failure": ["\(error)"]]) }
    }

    private func report(_ text: String) throws -> [String] {
        let bindings = try BindingText.tables(text, file: "bindings").map(\.binding)
        let prefixes = try prefixes(in: bindings)
        let history = try StoredHistory(backup, NodeOptions(), at: .newest, fatal: fail)
        let view = try history.view()
        let trial = try PolicyTrial(
            path: path, bindings: bindings.map(\.table), directory: ".", asksAuthz: false, store: view,
            extensions: Program.pluginExtensions)
        trial.assumesAddedWrites = true
        var keys = 0
        var rejected = 0
        var leased = 0
        var warned = 0
        var examples: [String] = []
        view.forEachKey(by: PluginIdentity(asUser: nil, roles: nil)) { record in
            guard let op = record.request.ops.first, prefixes.contains(where: { op.key.starts(with: $0) }) else {
                return
            }
            keys += 1
            if op.lease != 0 { leased += 1 }
            guard let finding = trial.ask(record), finding.verdict != .changed else { return }
            if finding.verdict == .warned { return warned += 1 }
            rejected += 1
            if rejected <= Self.shownKeys {
                examples.append("  \(HookScope.shown(op.key).quotedForJSON): \(finding.text)")
            }
        }
        withExtendedLifetime(history) {}
        var lines = [
            "\(counted(keys, "stored key")) below its prefixes: \(rejected) would be rejected, \(leased) with a lease"
        ]
        lines += examples
        if rejected > examples.count { lines.append("  and \(rejected - examples.count) more") }
        if rejected > 0 { lines.append("Each key was judged as an anonymous put of its present value") }
        if warned > 0 { lines.append("\(warned) would pass with a warning") }
        if trial.totals.unknown > 0 { lines.append("\(trial.totals.unknown) could not be evaluated") }
        if trial.asksForCallers { lines.append("It only applies to some callers, and this scan was anonymous") }
        return lines
    }

    /// Only a loaded plugin knows the prefixes of its rules.
    private func prefixes(in bindings: [PluginBinding]) throws -> [[UInt8]] {
        let name = try PluginPackage(directory: path).name
        var own = bindings.filter { $0.name == name && $0.shadowOf == nil }
        for index in own.indices {
            own[index].path = path
            own[index].mode = .enforce
        }
        var environment = PluginEnvironment(
            configurationDirectory: ".", sinkDirectory: "", extensions: Program.pluginExtensions)
        environment.openSink = { _ throws(SinkError) in throw SinkError("there are no sinks here") }
        environment.stubProvider = { _ in StubProvider(response: nil) }
        let set = try PluginSet(bindings: own, directory: "", environment: environment)
        return set.plugins.flatMap { $0.prefixes.isEmpty ? [[]] : $0.prefixes }
    }
}

private func printJSON(_ value: some Encodable) throws {
    print(String(decoding: try JSONEncoder().encode(value), as: UTF8.self))
}
