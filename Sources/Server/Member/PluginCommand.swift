// `moonraft plugin`: works on plugin packages without a running member. `moonctl plugin` runs these commands too
// (moonctl/Commands/LocalPluginCommands.swift), and the documents name only that program.

import ArgumentParser
import MoonraftPluginRuntime
import MoonraftPluginTools

struct PluginCommand: CommandGroup {
    static let configuration = CommandConfiguration(
        commandName: "plugin",
        abstract: "Create, test and inspect plugins without a running member.",
        discussion: "'moonctl plugin' has these commands too, and those for a running cluster.",
        subcommands: [
            PluginNewCommand.self, PluginTestCommand.self, PluginCheckCommand.self, PluginDigestCommand.self,
            PluginPackCommand.self, PluginDraftCommand.self, PluginReplayCommand.self, PluginScanCommand.self,
            PluginPatternsCommand.self, PluginTypesCommand.self, PluginSurveyCommand.self,
        ])

    /// The commands that only `moonctl plugin` has.
    static let clusterCommands = [
        "push", "promote", "drop", "diff", "activate", "rollback", "deactivate", "list", "bound", "status", "reload",
        "run", "errors", "verify", "eval", "apply", "mode", "remove", "pull",
    ]
}

extension PluginTemplate: ExpressibleByArgument {}

struct PluginNewCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "new", abstract: "Create a plugin with a test that passes.")

    @Option(help: "What the plugin does with requests.")
    var template = PluginTemplate.validate

    @Argument(
        help: ArgumentHelp("The new directory. Its last part is the name of the plugin.", valueName: "directory"),
        completion: .directory)
    var path: String

    func run() throws {
        let package = try template.create(at: path, extensions: Program.pluginExtensions)
        print(
            """
            Created \(path): \(package.files.map(\.path).joined(separator: ", "))

            Next steps:
              1. Write your policy in init.lua, and its prefixes in plugin.toml.
              2. moonctl plugin test \(path)
              3. moonctl plugin apply \(path) -m "why"

            For completion, open \(path) in an editor with the Lua language server. It reads .luarc.json there.
            """)
    }
}

struct PluginDirectories: ParsableArguments {
    @Argument(help: ArgumentHelp("The file or directory of a plugin.", valueName: "path"), completion: .file())
    var paths: [String]
}

struct PluginTestCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "test", abstract: "Run the tests of plugins.")

    @Flag(help: "Rewrite the golden files.")
    var update = false

    @Option(help: ArgumentHelp("Run only the tests whose name or file contains this text.", valueName: "text"))
    var filter: String?

    @Flag(help: "Show which lines of the plugin the tests have not run, not even in part.")
    var coverage = false

    @OptionGroup var plugins: PluginDirectories

    func run() throws {
        var passed = 0
        var failed = 0
        for path in plugins.paths {
            let report = try PluginTestRunner.run(
                path: path, updatesGolden: update, filter: filter, measuresCoverage: coverage,
                extensions: Program.pluginExtensions)
            if filter != nil && report.cases.isEmpty { continue }
            print(report.text, terminator: "")
            passed += report.cases.count - report.failures.count
            // A package without tests counts as a failure, because it has proven nothing.
            failed += report.cases.isEmpty ? 1 : report.failures.count
        }
        if let filter, passed + failed == 0 {
            throw PluginError(message: "no test has \"\(filter)\" in its name or file")
        }
        print("\(passed) passed, \(failed) failed")
        if failed > 0 { throw ExitCode.failure }
    }
}

struct PluginCheckCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check", abstract: "Check the manifest and the code of plugins.")

    @OptionGroup var plugins: PluginDirectories

    func run() throws {
        for path in plugins.paths {
            print(try PluginReports.check(path: path, extensions: Program.pluginExtensions), terminator: "")
        }
    }
}

struct PluginDigestCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "digest", abstract: "Print the digests of plugins.")

    @OptionGroup var plugins: PluginDirectories

    func run() throws {
        for path in plugins.paths { print(try PluginReports.digest(path: path), terminator: "") }
    }
}

struct PluginReplayCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replay",
        abstract: "Show which past requests a policy would have rejected.",
        usage: "\(Program.typedName) plugin replay [<options>] <plugin> [<file> ...] [<settings> ...]",
        discussion: """
            Audit files give all recorded requests, with their callers and times, to authz and the admission hooks or \
            rules. They need the level 'full' if the policy looks at values, and otherwise 'keys'. The policy reads an \
            empty store, unless you also name a backup or data directory. Recorded calls of its procedures and timers \
            run again.

            A backup or data directory alone gives the writes since the last compaction, each with the state before \
            it. time.now() is then the real time, and authz runs only with --as-user.

            A request is counted but not evaluated if its record has too little detail, or if the policy needs its \
            claims, a past lease or a provider.
            """)

    @OptionGroup var options: PolicyTrialOptions

    func run() throws { try PolicyTrialRun.run(.replay, options) }
}

struct PluginScanCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "scan",
        abstract: "Show which keys a policy would reject now.",
        usage: "\(Program.typedName) plugin scan [<options>] <plugin> [<file>] [<settings> ...]",
        discussion: """
            Each key of a backup or data directory is evaluated as a put, against the newest state. The first step of \
            each timer and job runs too. 'moonctl plugin scan --live' reads a running cluster instead of a file.
            """)

    @OptionGroup var options: PolicyTrialOptions

    func run() throws { try PolicyTrialRun.run(.scan, options) }
}

struct PluginTypesCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "types", abstract: "Print the types of the plugin API for editors.")

    func run() { print(LuaTypes.generate(Program.pluginExtensions), terminator: "") }
}
