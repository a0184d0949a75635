import ArgumentParser
import Glibc
import Moonraft

/// `context list | use | add | remove | current`.
struct ContextCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Names for clusters, with their endpoints and certificates.",
        subcommands: [Add.self, Current.self, List.self, Remove.self, Use.self])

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
                """)

        @Argument(help: "The name of the context.") var name: RawArgument
        @Flag(help: "Replace an existing context with this name.") var replace = false
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let name = name.text
            let path = try lockedPath()
            var file = try ContextFile.read(path)
            guard !name.isEmpty else { throw .badArguments("a context needs a name") }
            guard global.endpoints != nil || global.discoverySrv != nil else {
                throw .badArguments("context add command needs --endpoints or --discovery-srv")
            }
            if file[name] != nil, !replace {
                throw CommandError(.error, "there is a context \(name) already", hint: "Add --replace to replace it.")
            }
            let context = ClusterContext(name: name, values: try values(global))
            if let old = file[name] { try await LoginFile(context: name, place: old.place)?.remove() }
            file.set(context)
            let isFirst = file.contexts.count == 1
            if isFirst { file.current = name }
            try file.write(path)
            say(
                "Added \(name): \(context.place)"
                    + (file.current == name ? "" : ". To use it: moonctl context use \(name)")
            )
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
            guard let context = file[name] else { throw ContextChoice.unknown(name, file) }
            try await LoginFile(context: name, place: context.place)?.remove()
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

    /// The flags of the command line that a context can store. The files must be found from every directory.
    private static func values(_ flags: GlobalFlags) throws(CommandError) -> [String: String] {
        var values = flags.values.filter { ClusterContext.groups.joined().contains($0.key) }
        for name in ["cacert", "cert", "key"] {
            guard let file = values[name], !file.isEmpty else { continue }
            guard let absolute = realpath(file, nil) else {
                throw CommandError(.error, "--\(name): \(file): \(String(cString: strerror(errno)))")
            }
            values[name] = String(cString: absolute)
            free(absolute)
        }
        for endpoint in flags.endpoints ?? [] { _ = try Endpoint(argument: endpoint) }
        return values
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
