import ArgumentParser
import FoundationEssentials

/// The flags and the number of arguments that a command declares.
///
/// ArgumentParser publishes them only in the JSON of `--experimental-dump-help`, so they are read from there.
struct CommandSignature: Sendable {
    struct Flag: Sendable {
        /// The long name, with its dashes.
        let name: String
        let takesValue: Bool
    }

    /// A group of commands takes only the global flags.
    static let group = CommandSignature(of: GlobalFlags.self)

    /// The library's flags that print a text instead of running the command. The dump lists only `--help`.
    private static let helpFlags = [
        Flag(name: "--help", takesValue: false), Flag(name: "--experimental-dump-help", takesValue: false),
        Flag(name: "--generate-completion-script", takesValue: true),
    ]

    /// By each of their names, with its dashes.
    private(set) var flags = Dictionary(uniqueKeysWithValues: helpFlags.map { ($0.name, $0) })
    let argumentCounts: ClosedRange<Int>
    /// Whether the words after `--` are a program to run, and not further arguments.
    private let takesProgram: Bool

    init(of type: any ParsableArguments.Type) {
        guard let dump = try? JSONDecoder().decode(HelpDump.self, from: Data(type._dumpHelp().utf8)) else {
            preconditionFailure("ArgumentParser describes \(type) in an unknown format")
        }
        let all = dump.command.arguments
        for argument in all {
            let names = (argument.names ?? []).map { ($0.kind == "long" ? "--" : "-") + $0.name }
            guard let long = names.first(where: { $0.hasPrefix("--") }) else { continue }
            for name in names { flags[name] = Flag(name: long, takesValue: argument.kind == "option") }
        }
        let positionals = all.filter { $0.kind == "positional" && $0.parsingStrategy != "postTerminator" }
        let maximum = positionals.contains(where: \.isRepeating) ? Int.max : positionals.count
        argumentCounts = positionals.count { !$0.isOptional }...maximum
        takesProgram = all.contains { $0.parsingStrategy == "postTerminator" }
    }

    static func isHelp(_ flag: String) -> Bool { helpFlags.contains { $0.name == flag } }

    /// - Parameter trailing: the number of words after `--`; nil without one.
    func accepts(_ count: Int, _ trailing: Int?) -> Bool {
        takesProgram
            ? argumentCounts.contains(count) && trailing != 0 : argumentCounts.contains(count + (trailing ?? 0))
    }
}

/// The part of the library's `ToolInfoV0` that a signature needs. The package does not export that type.
private struct HelpDump: Decodable {
    struct Command: Decodable {
        let arguments: [Argument]
    }

    struct Argument: Decodable {
        let kind: String
        let names: [Name]?
        let isOptional: Bool
        let isRepeating: Bool
        let parsingStrategy: String
    }

    struct Name: Decodable {
        let kind: String
        let name: String
    }

    let command: Command
}
