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
