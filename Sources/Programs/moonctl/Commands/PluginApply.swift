// `plugin apply | mode | remove | pull`: the commands for one plugin of the active set.

import ArgumentParser
import FoundationEssentials
import MoonraftCommandKit
import MoonraftWire

enum BindingMode: String, CaseIterable, ExpressibleByArgument { case enforce, warn, audit, off }

struct PluginApply: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Checks, tests and activates one plugin, and leaves the others as they are.",
        discussion: """
            EXAMPLES:
              # Put a policy into effect
              moonctl plugin apply guard.lua --message=OPS-17
              # Only show what would change, and which stored keys it would reject
              moonctl plugin apply guard.lua --dry-run
            """)
    static let isDangerous = true

    @Argument(help: "The file or directory of the plugin.", completion: .file()) var path: RawArgument
    @OptionGroup var options: NewSetOptions
    @Option(help: "The mode of its bindings. Without it they keep theirs, and a new one is enforced.") var mode:
        BindingMode?
    @Flag(help: "Show everything, but change nothing.") var dryRun = false
    @OptionGroup var activation: PluginSetCommands.Activation
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        let abilities = try await ServerProgram.output(of: ["plugin", "check", "--", path.text])
        let archive = try await NewPluginSet.pack(path.text)
        let change = try await ActiveSetChange(
            options.request(.apply(archive, mode: mode?.rawValue)), pushing: [archive], session)
        if change.isEmpty {
            session.line("\(archive.name) is unchanged")
            if dryRun, change.draft.judgesKeys { await scan(with: change.draft.set.bindings, session) }
            return
        }
        for line in String(decoding: abilities, as: UTF8.self).split(separator: "\n") {
            session.line(Columns.line(String(line)))
        }
        let digest = change.active.packages.first { $0.name == archive.name && $0.shadow.isEmpty }?.digest
        if let old = change.inherited.first(where: { $0.digest == digest }) {
            session.line(PluginSetFiles(old, label: "active").differences(from: PluginSetFiles(archive, label: "new")))
        }
        change.show()
        if change.draft.judgesKeys { await scan(with: change.draft.set.bindings, session) }
        if dryRun { return session.line("Dry run: nothing has changed") }
        try await change.activate(message: options.note.message, wait: activation.wait)
    }

    /// The scan is only a report, so its failure stops nothing.
    private func scan(with bindings: String, _ session: Session) async {
        var failure: String?
        do throws(CommandError) {
            let report = try await SnapshotDownload.withBackup(session, timeout: global.commandTimeout) { backup in
                let output = try await ServerProgram.output(
                    of: ["plugin", "survey", "--", path.text, backup], input: JSONEncoder().encode(bindings))
                return try JSONDecoder().decode([String: [String]].self, from: output)
            }
            for line in report["lines"] ?? [] { session.line(Columns.line(line)) }
            failure = report["failure"]?.first
        } catch {
            failure = error.description
        }
        if let failure { session.warn("Warning: cannot scan the stored keys: \(Columns.line(failure))") }
    }
}

struct PluginSetMode: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "mode", abstract: "Changes the mode of one active plugin.",
        discussion: """
            EXAMPLES:
              # Let requests pass, but warn their clients
              moonctl plugin mode guard warn
            """)
    static let isDangerous = true

    @Argument(help: "The id of the binding.") var id: String
    @Argument(help: "What happens to its decisions.") var mode: BindingMode
    @OptionGroup var note: SetNote
    @OptionGroup var activation: PluginSetCommands.Activation
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try note.check()
        let session = try Session(self, printing: nil)
        let change = try await ActiveSetChange(PluginDraftRequest(.mode(id: id, mode.rawValue)), session)
        if change.isEmpty { return session.line("\(id) is already in the mode \(mode)") }
        change.show()
        try await change.activate(message: note.message, wait: activation.wait)
    }
}

struct PluginRemove: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove", abstract: "Removes one active plugin, with its shadows.",
        discussion: """
            EXAMPLES:
              # `plugin rollback` brings it back
              moonctl plugin remove guard
            """)
    static let isDangerous = true

    @Argument(help: "The id of the binding, or the name of a library.") var id: String
    @OptionGroup var note: SetNote
    @OptionGroup var activation: PluginSetCommands.Activation
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try note.check()
        let change = try await ActiveSetChange(PluginDraftRequest(.remove(id)), Session(self, printing: nil))
        change.show()
        try await change.activate(message: note.message, wait: activation.wait)
    }
}

struct PluginPull: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "pull", abstract: "Writes the files of an active plugin; overwrites none that differs.",
        discussion: """
            EXAMPLES:
              # Writes plugins/guard.lua, or the directory plugins/guard
              moonctl plugin pull guard plugins
            """)

    @Argument(help: "The name of the plugin.") var plugin: String
    @Argument(help: "Where its file or directory is created.", completion: .directory) var directory = "."
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        if directory.isEmpty { throw .badArguments("the directory must not be empty") }
        let session = try Session(self, printing: nil)
        let packages = try await PluginSetCommands.sets(session).activeSet.packages.filter(\.shadow.isEmpty)
        guard let package = packages.first(where: { $0.name == plugin }) else {
            throw CommandError(
                .error, "the active set has no plugin \"\(plugin)\"",
                hint: packages.isEmpty ? nil : "Its plugins: \(packages.map(\.name).joined(separator: ", "))")
        }
        let files = try await PluginSetFiles.download(package, session)
        let isDirectory = files.contains { $0.path == "plugin.toml" }
        var missing: [(path: String, data: Data)] = []
        for file in files {
            let parts = file.path.split(separator: "/")
            guard let last = parts.last, !parts.contains("..") else {
                throw CommandError(.error, "the package \(plugin) cannot be unpacked")
            }
            let path = directory + (isDirectory ? "/\(plugin)/\(file.path)" : "/\(last)")
            if !FileManager.default.fileExists(atPath: path) {
                missing.append((path, file.data))
            } else if FileManager.default.contents(atPath: path) != file.data {
                throw CommandError(
                    .error, "\(path) differs from the active version",
                    hint: "Nothing was written. Name another directory.")
            }
        }
        for (path, data) in missing {
            do {
                let url = URL(fileURLWithPath: path)
                try FileManager.default.createDirectory(
                    at: url.deletingLastPathComponent(), withIntermediateDirectories: true)
                try data.write(to: url, options: .withoutOverwriting)
            } catch {
                throw CommandError(.error, "cannot write \(path): \(error)")
            }
            session.line("Wrote \(path)")
        }
        if missing.isEmpty { session.line("The files of \(plugin) are up to date") }
    }
}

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

    @Argument(help: "The file or directory of each plugin.", completion: .file()) var paths: [RawArgument] = []
    @OptionGroup var options: NewSetOptions
    @Flag(help: "Leave out all other plugins of the last set.") var replace = false
    @Flag(help: "Run these versions as shadows of those in the last set, which continue to decide.") var shadow = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard !paths.isEmpty || !options.file.isEmpty && !shadow else {
            throw .badArguments("plugin push needs at least one file or directory")
        }
        if shadow && replace { throw .badArguments("--shadow needs the last set, so it cannot be used with --replace") }
        let session = try Session(self, printing: nil)
        var pushed: [PluginArchive] = []
        for path in paths.map(\.text) {
            if paths.count > 1, isNoPlugin(path) {
                session.warn("Left out \(path): it is not a plugin")
            } else {
                pushed.append(try await NewPluginSet.pack(path))
            }
        }
        if pushed.isEmpty, !paths.isEmpty { throw CommandError(.error, "no file or directory holds a plugin") }
        try await NewPluginSet.store(.push(pushed, replace: replace, shadow: shadow), options, session)
    }

    /// A pattern such as `plugins/*` also finds other files and directories. A misspelled name, or a plugin that has
    /// lost its manifest, stays an error.
    private func isNoPlugin(_ path: String) -> Bool {
        let files = FileManager.default
        if path.hasSuffix(".lua") { return path.hasSuffix("_test.lua") }
        return files.fileExists(atPath: path)
            && !["plugin.toml", "init.lua"].contains { files.fileExists(atPath: "\(path)/\($0)") }
    }
}
