import ArgumentParser
import Glibc
import Moonraft
import MoonraftCommandKit

/// `context list | use | add | import | remove | current`.
struct ContextCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Names for clusters, with their endpoints and certificates.",
        subcommands: [Add.self, Current.self, Import.self, List.self, Remove.self, Use.self])

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists all contexts and marks the one in use.",
            discussion: """
                EXAMPLES:
                  # All contexts
                  moonctl context list
                """)

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let file = try ContextFile.read(try path())
            var output = Output()
            try ContextListReport(file: file).write(global.withEnvironment().outputFormat(), OutputStyle(), &output)
            output.flush()
        }
    }

    struct Current: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "current", abstract: "Prints the name of the context in use.",
            discussion: """
                EXAMPLES:
                  # For a prompt
                  moonctl context current
                """)

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let file = try ContextFile.read(try path())
            let name = environment(ContextChoice.variable) ?? file.current
            if name.isEmpty { throw CommandError(.error, "no context is in use") }
            say(name)
        }
    }

    struct Use: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "use", abstract: "Uses a context for all later commands.",
            discussion: """
                EXAMPLES:
                  # For all later commands
                  moonctl context use prod
                """)

        @Argument(help: "The name of the context.") var name: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let name = name.text
            let path = try lockedPath()
            var file = try ContextFile.read(path)
            guard let context = file[name] else { throw ContextChoice.unknown(name, file) }
            file.current = name
            try file.write(path)
            say("Using \(name): \(context.place)")
            if let other = environment(ContextChoice.variable), other != name {
                var output = Output()
                output.error("Warning: \(ContextChoice.variable)=\(other) is set and comes first")
                output.flush()
            }
        }
    }

    struct Add: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Stores the global options of this command line under a name.",
            discussion: """
                EXAMPLES:
                  # A cluster with TLS and a user
                  moonctl context add prod --endpoints=https://10.0.0.1:2379,https://10.0.0.2:2379 --cacert=ca.pem \
                --user=root
                  # With tokens from an identity provider
                  moonctl context add work --endpoints=https://10.0.0.1:2379 --token-command "oidc-token work"
                """)

        @Argument(help: "The name of the context.") var name: RawArgument
        @Flag(help: "Replace an existing context with this name.") var replace = false
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let name = name.text
            guard !name.isEmpty else { throw .badArguments("a context needs a name") }
            guard global.endpoints != nil || global.discoverySrv != nil else {
                throw .badArguments("context add command needs --endpoints or --discovery-srv")
            }
            let values = global.values.filter { ClusterContext.groups.joined().contains($0.key) }
            try store([ClusterContext(name: name, values: values)], replacing: replace)
        }
    }

    struct Import: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "import", abstract: "Adds the contexts of a file. Its certificates stay where they are.",
            discussion: """
                EXAMPLES:
                  # The administrator that moonraft init has made
                  moonctl context import production/users/root/context.toml
                """)

        @Argument(help: "A file of contexts.", completion: .file()) var file: RawArgument
        @Flag(help: "Replace existing contexts with the same names.") var replace = false
        @Flag(help: "Do not ask before adding a context that runs a command.") var allowTokenCommand = false
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            guard access(file.text, R_OK) == 0 else { throw ContextFile.failure(file.text) }
            let contexts = try ContextFile.read(file.text).contexts
            guard !contexts.isEmpty, contexts.allSatisfy({ !$0.name.isEmpty && !$0.place.isEmpty }) else {
                throw CommandError(.error, "\(file.text): expected [context.NAME] tables with endpoints")
            }
            for context in contexts where !context.tokenCommand.isEmpty && !allowTokenCommand { try confirm(context) }
            try store(contexts, replacing: replace)
        }

        /// Also asks about a command that the user already has, because its tokens may now go to other servers.
        private func confirm(_ context: ClusterContext) throws(CommandError) {
            let (name, place) = (TerminalText.escaped(context.name.utf8), TerminalText.escaped(context.place.utf8))
            var output = Output()
            output.error("The context \(name) runs this command as you, and sends its output to \(place):")
            output.error("  " + TerminalText.escaped(context.tokenCommand.utf8))
            output.flush()
            guard isatty(STDIN_FILENO) == 1 else {
                throw CommandError(
                    .error, "nothing was imported",
                    hint: "There is no terminal to ask. If you trust the command, add --allow-token-command.")
            }
            guard Terminal.confirm("Allow it?") else { throw CommandError(.error, "nothing was imported") }
        }
    }

    struct Remove: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Removes a context.",
            discussion: """
                EXAMPLES:
                  # Forget one
                  moonctl context remove prod
                """)

        @Argument(help: "The name of the context.") var name: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let name = name.text
            let path = try lockedPath()
            var file = try ContextFile.read(path)
            guard file[name] != nil else { throw ContextChoice.unknown(name, file) }
            try TokenFile.remove(of: name)
            let wasInUse = file.current == name
            file.remove(name)
            try file.write(path)
            say("Removed \(name)" + (wasInUse ? ". No context is in use now" : ""))
        }
    }

    // MARK: Parts

    private static func lockedPath() throws(CommandError) -> String {
        let path = try path()
        try ContextFile.lock(path)
        return path
    }

    private static func path() throws(CommandError) -> String {
        guard let path = ContextFile.path else { throw CommandError(.error, "HOME is not set") }
        return path
    }

    /// Adds all of the contexts, or none. The user's first context is used at once.
    private static func store(_ contexts: [ClusterContext], replacing: Bool) throws(CommandError) {
        let path = try lockedPath()
        let before = try ContextFile.read(path)
        var file = before
        for context in contexts {
            if before[context.name] != nil, !replacing {
                throw CommandError(
                    .error, "there is a context \(context.name) already", hint: "Add --replace to replace it.")
            }
            file.set(try checked(context))
            if file.contexts.count == 1 { file.current = context.name }
        }
        for context in contexts { try TokenFile.remove(of: context.name) }
        try file.write(path)
        for context in contexts {
            let hint = file.current == context.name ? "" : ". To use it: moonctl context use \(context.name)"
            say("Added \(context.name): \(context.place)\(hint)")
        }
    }

    /// The context with absolute paths, because its files must be found from every directory.
    private static func checked(_ context: ClusterContext) throws(CommandError) -> ClusterContext {
        var values = context.values
        for name in ClusterContext.files {
            guard let file = values[name], !file.isEmpty else { continue }
            guard let absolute = realpath(file, nil) else {
                throw CommandError(.error, "--\(name): \(file): \(String(cString: strerror(errno)))")
            }
            values[name] = String(cString: absolute)
            free(absolute)
        }
        for endpoint in context.endpoints { _ = try Endpoint(argument: endpoint) }
        return ClusterContext(name: context.name, values: values)
    }

    private static func say(_ text: String) {
        var output = Output()
        output.line(text)
        output.flush()
    }
}

/// All contexts. Never has their passwords.
struct ContextListReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .table] }

    let file: ContextFile

    func simple(_ output: inout Output, _ style: OutputStyle) { output.text(Columns(table()).text(.output)) }

    func table() -> Table {
        Table(
            headings: ["current", "name", "endpoints", "user"],
            rows: file.contexts.map { [$0.name == file.current ? "*" : "", $0.name, $0.place, $0.user] })
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        .array(
            file.contexts.map { context in
                var object = JSONObject()
                object.set("name", .string(context.name))
                object.set("current", .bool(context.name == file.current))
                object.set("endpoints", .array(context.endpoints.map { .string($0) }))
                object.set("user", .string(context.user))
                return .object(object)
            })
    }
}
