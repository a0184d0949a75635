import MoonraftGoText

/// Which context a command uses.
enum ContextChoice {
    static let variable = "MOONCTL_CONTEXT"

    /// Applies the chosen context to the flags that have no value yet, neither from the command line nor from the
    /// environment.
    ///
    /// A context that the user names always applies. The one in use does not if the user names endpoints that are not in
    /// it: its password must not go to another server.
    /// - Returns: the context that was applied.
    static func apply(to flags: inout GlobalFlags) throws(CommandError) -> ClusterContext? {
        let name = flags.context ?? ""
        guard let path = ContextFile.path else {
            if name.isEmpty { return nil }
            throw CommandError(.error, "without HOME there are no contexts")
        }
        let file = try ContextFile.read(path)
        let context: ClusterContext
        if name.isEmpty {
            if file.current.isEmpty { return nil }
            guard let current = file[file.current] else { throw unknown(file.current, file) }
            if flags.discoverySrv != nil { return nil }
            if let endpoints = flags.endpoints, !current.covers(endpoints) { return nil }
            context = current
        } else {
            guard let named = file[name] else { throw unknown(name, file) }
            context = named
        }
        try context.apply(to: &flags)
        return context
    }

    static func unknown(_ name: String, _ file: ContextFile) -> CommandError {
        let names = file.contexts.map(\.name)
        let hint =
            names.isEmpty
            ? "Add one: moonctl context add \(name) --endpoints=HOST:PORT"
            : "There are: \(names.joined(separator: ", "))"
        return CommandError(.error, "there is no context \(GoText.quote(name))", hint: hint)
    }
}
