import ArgumentParser
import FoundationEssentials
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
        var pushed: [PluginArchive] = []
        for directory in directories.map(\.text) {
            if directories.count > 1, isNoPlugin(directory) {
                session.warn("Left out \(directory): it is not a plugin")
            } else {
                pushed.append(try await pack(directory))
            }
        }
        if pushed.isEmpty, !directories.isEmpty { throw CommandError(.error, "no directory holds a plugin") }
        try await NewPluginSet.store(.push(pushed, replace: replace, shadow: shadow), options, session)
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
    private func pack(_ directory: String) async throws(CommandError) -> PluginArchive {
        let output = try await ServerProgram.output(of: ["plugin", "pack", "--", directory])
        guard let archive = try? JSONDecoder().decode(PluginArchive.self, from: output) else {
            throw CommandError(.error, "`moonraft plugin pack` has printed no archive")
        }
        return archive
    }
}
