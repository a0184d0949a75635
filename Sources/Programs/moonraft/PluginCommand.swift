// `moonraft plugin`: works on plugin packages without a running member.

import ArgumentParser
import MoonraftPluginTools

struct PluginCommand: CommandGroup {
    static let configuration = CommandConfiguration(
        commandName: "plugin",
        abstract: "Test and inspect plugins without a running member.",
        subcommands: [
            PluginTestCommand.self, PluginCheckCommand.self, PluginDigestCommand.self, PluginReplayCommand.self,
            PluginScanCommand.self, PluginTypesCommand.self,
        ])
}

struct PluginDirectories: ParsableArguments {
    @Argument(help: ArgumentHelp("The directory of a plugin.", valueName: "directory"), completion: .directory)
    var paths: [String]
}

struct PluginTestCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "test", abstract: "Run the tests of plugins.")

    @Flag(help: "Rewrite the golden files.")
    var update = false

    @OptionGroup var plugins: PluginDirectories

    func run() throws {
        var passed = 0
        var failed = 0
        for path in plugins.paths {
            let report = try PluginTestRunner.run(path: path, updatesGolden: update)
            print(report.text, terminator: "")
            passed += report.cases.count - report.failures.count
            // A package without tests counts as a failure, because it has proven nothing.
            failed += report.cases.isEmpty ? 1 : report.failures.count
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
        for path in plugins.paths { print(try PluginReports.check(path: path), terminator: "") }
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
        usage: "moonraft plugin replay [<options>] <directory> [<file> ...] [<settings> ...]")

    @OptionGroup var options: PolicyTrialOptions

    func run() throws { try PolicyTrialRun.run(.replay, options) }
}

struct PluginScanCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "scan",
        abstract: "Show which keys a policy would reject now.",
        usage: "moonraft plugin scan [<options>] <directory> [<file>] [<settings> ...]")

    @OptionGroup var options: PolicyTrialOptions

    func run() throws { try PolicyTrialRun.run(.scan, options) }
}

struct PluginTypesCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "types", abstract: "Print the types of the plugin API for editors.")

    func run() { print(LuaTypes.generate(), terminator: "") }
}
