import ArgumentParser
import FoundationEssentials
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftWire

/// `plugin push`: stores packages in the cluster, and a new set that uses them.
struct PluginPush: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "push",
        abstract: "Tests plugins and stores them in a new set, which has no effect before it is activated.",
        discussion: """
            EXAMPLES:
              # Test a plugin and store it in the cluster
              moonctl plugin push plugins/rate-limit --message=OPS-17
              # Compare the edited plugin with the version that decides
              moonctl plugin push plugins/rate-limit --shadow
            """)

    private typealias Pushed = (package: PluginPackage, manifest: PluginManifest)

    @Argument(help: "The directories of the plugins.", completion: .directory) var directories: [RawArgument] = []
    @OptionGroup var options: NewSetOptions
    @Flag(help: "Leave out all other plugins of the last set.") var replace = false
    @Flag(help: "Run these versions as shadows of those in the last set, which continue to decide.") var shadow = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard !directories.isEmpty || !options.file.isEmpty && !shadow else {
            throw .badArguments("plugin push needs at least one directory")
        }
        if shadow && replace { throw .badArguments("--shadow needs the last set, so it cannot be used with --replace") }
        let session = try Session(self, printing: nil)
        var pushed: [Pushed] = []
        for directory in directories.map(\.text) {
            if directories.count > 1, isNoPlugin(directory) {
                session.warn("Left out \(directory): it is not a plugin")
            } else {
                pushed.append(try checked(directory, session))
            }
        }
        if pushed.isEmpty, !directories.isEmpty { throw CommandError(.error, "no directory holds a plugin") }
        let text = try options.read()
        let state = try await PluginSetCommands.sets(session)
        var draft = try PluginSetDraft(state, options, text: text, isEmpty: replace)
        let unbound = pushed.map(\.package.name).filter { name in !draft.bindings.contains { $0.name == name } }
        if shadow {
            for (package, manifest) in pushed { try draft.addShadows(package, manifest) }
        } else {
            try draft.add(pushed)
        }
        var warnings: [String] = []
        // Without a file and without --replace, the simplest binding is what the operator asks for.
        for name in unbound where !options.file.isEmpty || replace {
            warnings.append("\(name) has no [[plugin]] table, so it gets the simplest one and is enforced")
        }
        warnings += try shadowWarnings(draft, active: state.sets.first { $0.number == state.active })
        try await draft.store(session, warnings: warnings)
    }

    /// A pattern such as `plugins/*` also finds other files and directories. A misspelled name, or a plugin that has
    /// lost its manifest, stays an error.
    private func isNoPlugin(_ path: String) -> Bool {
        let files = FileManager.default
        return files.fileExists(atPath: path)
            && !["plugin.toml", "init.lua"].contains { files.fileExists(atPath: "\(path)/\($0)") }
    }

    /// Reads a package, checks its code and runs its tests, so that an error is found before anything leaves this
    /// machine.
    private func checked(_ directory: String, _ session: Session) throws(CommandError) -> Pushed {
        do throws(PluginError) {
            let package = try PluginPackage(directory: directory)
            let manifest = try PluginManifest(package)
            for lintError in try PluginReports.errors(package, manifest) { session.warn("Warning: \(lintError)") }
            let report = try PluginTestRunner.run(path: directory)
            if let failure = report.failures.first {
                throw PluginError(
                    message: "the tests of \(package.name) fail: \(failure.name): \(failure.failure ?? "")")
            }
            return (package, manifest)
        } catch {
            throw CommandError(.error, "\(error)")
        }
    }

    /// A shadow that only tries another configuration shares its package with the plugin that decides.
    private func shadowWarnings(_ draft: PluginSetDraft, active: Moonraftpb_PluginSet?) throws(CommandError) -> [String]
    {
        let packages = try draft.finished().packages
        return draft.bindings.compactMap { shadow in
            guard shadow.mode == .shadow, draft.ownEntry(of: shadow) == nil,
                let original = draft.bindings.first(where: { $0.id == shadow.shadowOf }), original.name == shadow.name,
                let old = active?.packages.first(where: { $0.name == shadow.name && $0.shadow.isEmpty }),
                !packages.contains(where: { $0.digest == old.digest })
            else { return nil }
            return "the new version of \(shadow.name) runs in \"\(original.id)\" too, not only in its shadow "
                + "\"\(shadow.id)\"; --shadow prevents that"
        }
    }
}
