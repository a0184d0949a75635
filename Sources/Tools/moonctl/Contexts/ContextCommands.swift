import Glibc

/// `context list | use | add | remove | current`.
enum ContextCommands {
    static let group = Command(
        name: "context", usage: "context <subcommand>",
        summary: "Names for clusters, with their endpoints and certificates",
        subcommands: [addition, current, list, removal, use])

    private static let list = Command(
        name: "list", usage: "list", summary: "Lists all contexts and marks the one in use"
    ) { invocation throws(CommandError) in
        _ = try invocation.names(0, orFail: "context list command accepts no arguments")
        let file = try ContextFile.read(try path())
        var invocation = invocation
        let format = try GlobalOptions.format(&invocation)
        var output = Output()
        try ContextListReport(file: file).write(format, OutputStyle(), &output)
        output.flush()
    }

    private static let current = Command(
        name: "current", usage: "current", summary: "Prints the name of the context in use"
    ) { invocation throws(CommandError) in
        _ = try invocation.names(0, orFail: "context current command accepts no arguments")
        let file = try ContextFile.read(try path())
        let name = environment(ContextChoice.variable) ?? file.current
        if name.isEmpty { throw CommandError(.error, "no context is in use") }
        say(name)
    }

    private static let use = Command(
        name: "use", usage: "use <name>", summary: "Uses a context for all later commands"
    ) { invocation throws(CommandError) in
        let name = try invocation.names(1, orFail: "context use command needs the name of a context")[0]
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

    private static let addition = Command(
        name: "add", usage: "add <name> --endpoints=<endpoints> [global options]",
        summary: "Stores the global options of this command line under a name",
        flags: [.bool("replace", "replace an existing context with this name")]
    ) { invocation throws(CommandError) in
        let name = try invocation.names(1, orFail: "context add command needs a name")[0]
        let path = try lockedPath()
        var file = try ContextFile.read(path)
        guard !name.isEmpty else { throw .badArguments("a context needs a name") }
        guard invocation.isSet("endpoints") || invocation.isSet("discovery-srv") else {
            throw .badArguments("context add command needs --endpoints or --discovery-srv")
        }
        if file[name] != nil, !invocation.bool("replace") {
            throw CommandError(.error, "there is a context \(name) already", hint: "Add --replace to replace it.")
        }
        let context = ClusterContext(name: name, values: try values(invocation))
        file.set(context)
        let isFirst = file.contexts.count == 1
        if isFirst { file.current = name }
        try file.write(path)
        say(
            "Added \(name): \(context.place)" + (file.current == name ? "" : ". To use it: moonctl context use \(name)")
        )
    }

    private static let removal = Command(
        name: "remove", usage: "remove <name>", summary: "Removes a context"
    ) { invocation throws(CommandError) in
        let name = try invocation.names(1, orFail: "context remove command needs the name of a context")[0]
        let path = try lockedPath()
        var file = try ContextFile.read(path)
        guard file[name] != nil else { throw ContextChoice.unknown(name, file) }
        let wasInUse = file.current == name
        file.remove(name)
        try file.write(path)
        say("Removed \(name)" + (wasInUse ? ". No context is in use now" : ""))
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

    /// The flags of the command line that a context can have. The files must be found from every folder.
    private static func values(_ invocation: Invocation) throws(CommandError) -> [String: String] {
        var values: [String: String] = [:]
        for name in ClusterContext.groups.joined() where invocation.isSet(name) {
            values[name] = invocation.words(name)
            guard ["cacert", "cert", "key"].contains(name), let file = values[name], !file.isEmpty else { continue }
            guard let absolute = realpath(file, nil) else {
                throw CommandError(.error, "--\(name): \(file): \(String(cString: strerror(errno)))")
            }
            values[name] = String(cString: absolute)
            free(absolute)
        }
        for endpoint in invocation.isSet("endpoints") ? invocation.list("endpoints") : [] { _ = try Endpoint(endpoint) }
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

    func json(_ style: OutputStyle) -> JSONValue {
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
