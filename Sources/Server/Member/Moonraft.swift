import ArgumentParser
import Glibc
import MoonraftModuleKit
import MoonraftSettings
import MoonraftTOML
import MoonraftText

/// The server's command line.
package struct Moonraft: ParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: Program.typedName,
        abstract: "A distributed key-value store with etcd's API and Lua plugins.",
        usage: "moonraft [--config <file>] [--member <name>] [<settings> ...]\nmoonraft <subcommand>",
        subcommands: [
            ServeCommand.self, Program.initCommand, NewMemberCommand.self, CertCommand.self, CheckCommand.self,
            ConfigCommand.self,
            PluginCommand.self, AuditCommand.self,
            SnapshotCommand.self,
        ] + Program.modules.flatMap { $0.commands } + [VersionCommand.self],
        defaultSubcommand: ServeCommand.self)

    /// `fail` adds the program's name instead.
    package static let _errorPrefix = ""

    package init() {}

    package static func main(modules: [any Module.Type], metricNames: Set<String> = []) {
        Program.register(modules, metricNames: metricNames)
        let arguments = Array(Program.processArguments().dropFirst())
        if Program.invokedName == "etcdutl" { return runAsEtcdutl(arguments) }
        if arguments == ["--help"] || arguments == ["-h"] {
            // As with etcd, this page lists every flag of the server.
            return print("\(helpMessage())\n\nSETTINGS:\n\(Program.settingsHelp)", terminator: "")
        }
        do {
            try rejectUnknownCommand(arguments)
            var command = try parseAsRoot(translatingGoForms(arguments))
            try command.run()
            exitWithoutCleanup(0)
        } catch {
            if error is ExitCode || exitCode(for: error).isSuccess { exit(withError: error) }
            // Usage errors exit with 1 like all others, not with ArgumentParser's 64.
            fail(exitCode(for: error) == .validationFailure ? fullMessage(for: error) : "\(error)")
        }
    }

    private static func runAsEtcdutl(_ arguments: [String]) {
        do {
            var command = try Etcdutl.parseAsRoot(translatingGoValues(Etcdutl.normalized(arguments)))
            try command.run()
        } catch {
            if error is ExitCode || exitCode(for: error).isSuccess { Etcdutl.exit(withError: error) }
            guard exitCode(for: error) == .validationFailure else { fail("\(error)") }
            warn(Etcdutl.message(for: error))
            // etcdutl's code for wrong arguments.
            Etcdutl.exit(withError: ExitCode(128))
        }
    }

    /// ArgumentParser would report a mistyped subcommand as an unexpected argument, or pass it to `serve`.
    private static func rejectUnknownCommand(_ arguments: [String]) throws {
        var group = configuration
        for word in arguments.prefix(while: { !$0.hasPrefix("-") && $0 != "help" }) where !group.subcommands.isEmpty {
            let commands = group.subcommands.map { $0.configuration }
            if let command = commands.first(where: { $0.commandName == word }) {
                group = command
            } else if group.commandName == "plugin", PluginCommand.clusterCommands.contains(word) {
                throw ConfigurationError(message: "\"\(word)\" needs a running cluster; use 'moonctl plugin \(word)'")
            } else if word == "gateway" || word == "grpc-proxy" {
                throw ConfigurationError(
                    message: "\"\(word)\" is not in this version; etcd's own \"etcd \(word)\" works with Moonraft")
            } else {
                let hint = suggestion(word, commands.compactMap(\.commandName))
                throw ConfigurationError(
                    message: "unknown command \"\(word)\"" + (hint.isEmpty ? "; see 'moonraft --help'" : hint))
            }
        }
    }

    /// Flags that also take a value, as Boolean flags do in etcdutl: `--mark-compacted=false`.
    private static let booleanFlags = ["skip-hash-check", "mark-compacted", "json", "exit-code"]

    /// Options for which the empty value has a meaning.
    private static let emptyOptions = ["--user=", "--prefix=", "--as-user=", "--as-roles=", "--wal-dir="]

    /// Rewrites the forms of Go's flags that ArgumentParser would misread.
    private static func translatingGoForms(_ arguments: [String]) -> [String] {
        // Without a subcommand, `-client-cert-auth` would be a group of short flags that includes `-h`.
        if let first = arguments.first, first.hasPrefix("-"), !first.hasPrefix("--") { return ["serve"] + arguments }
        return translatingGoValues(arguments)
    }

    private static func translatingGoValues(_ arguments: [String]) -> [String] {
        arguments.flatMap { argument in
            // ArgumentParser reads `--user=` as `--user`, and would take the next argument for its value.
            if emptyOptions.contains(argument) { return [String(argument.dropLast()), ""] }
            guard let name = booleanFlags.first(where: { argument.hasPrefix("--\($0)=") }),
                let isOn = try? SettingText.boolean(String(argument.trimmingPrefix("--\(name)=")))
            else { return [argument] }
            return [isOn ? "--\(name)" : "--no-\(name)"]
        }
    }
}
