import ArgumentParser
import Testing

@testable import MoonraftCommandKit
@testable import moonctl

/// Parses a command line without the program's name. Quotes work as in `txn`.
func parse(_ line: String) throws -> any ParsableCommand {
    try CommandLineAdapter.parse(try TxnText.words(Array(line.utf8)), root: Moonctl.self)
}

func parse<Command: ClientCommand>(_ line: String, as _: Command.Type) throws -> Command {
    try #require(try parse(line) as? Command, "\(line)")
}

/// Nil if the line is accepted.
func parseError(_ line: String) -> CommandError? {
    do {
        _ = try parse(line)
        return nil
    } catch {
        return error as? CommandError
    }
}

/// All commands and groups below `group`, each with the words that name it.
func allCommands(in group: any ParsableCommand.Type = Moonctl.self) -> [(path: String, type: any ParsableCommand.Type)]
{
    group.configuration.subcommands.flatMap { command in
        [(command.name, command)] + allCommands(in: command).map { ("\(command.name) \($0.path)", $0.type) }
    }
}

/// Nothing listens at the endpoint, so a command that passes its checks fails in another way.
func failure(_ line: String) async -> CommandError? {
    do {
        let flags = "--endpoints unix:/absent --command-timeout 1ms --dial-timeout 1ms "
        var command = try parse(flags + line) as? any ClientCommand
        try await command?.run()
        return nil
    } catch {
        return error as? CommandError
    }
}

/// The words that name the dangerous commands of one target.
func dangerousCommands(of target: String) -> [String] {
    let own = allCommands().filter { String(reflecting: $0.type).hasPrefix(target + ".") }
    #expect(!own.isEmpty, "\(target) has no commands")
    return own.filter { ($0.type as? any ClientCommand.Type)?.isDangerous == true }.map(\.path).sorted()
}
