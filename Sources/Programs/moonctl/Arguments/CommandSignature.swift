/// The flags and the number of arguments that a command declares.
///
/// ArgumentParser publishes them only in the JSON of `--experimental-dump-help`, which is neither stable nor quick. So
/// `make docs` copies them from there into ``declared``.
struct CommandSignature: Sendable {
    struct Flag: Sendable {
        /// The long name, with its dashes.
        let name: String
        let takesValue: Bool
    }

    /// A group of commands takes only the global flags.
    static let group = CommandSignature(of: [])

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

    /// - Parameter path: the names of the commands below the root.
    init(of path: [String]) {
        guard let own = Self.declared[path.joined(separator: " ")] else {
            preconditionFailure("the command \(path) has no signature; run `make docs`")
        }
        let words = own.flags.split(separator: " ")
        if words.contains("*") { flags = Self.group.flags }
        for word in words where word != "*" && word != "--" {
            let takesValue = word.hasSuffix("=")
            let names = word.dropLast(takesValue ? 1 : 0).split(separator: "|").map(String.init)
            for name in names { flags[name] = Flag(name: names[0], takesValue: takesValue) }
        }
        argumentCounts = own.arguments
        takesProgram = words.contains("--")
    }

    static func isHelp(_ flag: String) -> Bool { helpFlags.contains { $0.name == flag } }

    /// - Parameter trailing: the number of words after `--`; nil without one.
    func accepts(_ count: Int, _ trailing: Int?) -> Bool {
        takesProgram
            ? argumentCounts.contains(count) && trailing != 0 : argumentCounts.contains(count + (trailing ?? 0))
    }
}
