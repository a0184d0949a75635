import ArgumentParser
import Testing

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
