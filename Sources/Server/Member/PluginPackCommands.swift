// The part of pushing plugins that needs Lua. Clients run these commands, and talk to the cluster themselves.

import ArgumentParser
import FoundationEssentials
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftWire
import SwiftProtobuf

struct PluginPackCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pack", abstract: "Check and test a plugin, and print it as an archive for the Swift library.")

    @Argument(help: "The directory of the plugin.", completion: .directory) var directory: String

    func run() throws {
        let package = try PluginPackage(directory: directory)
        let manifest = try PluginManifest(package)
        for problem in try PluginReports.errors(package, manifest) { warn("warning: \(problem)") }
        if let failure = try PluginTestRunner.run(path: directory, extensions: Program.pluginExtensions).failures.first
        {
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
        switch request.change {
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
            changes: draft.changes(set, state))
    }
}

private func printJSON(_ value: some Encodable) throws {
    print(String(decoding: try JSONEncoder().encode(value), as: UTF8.self))
}
