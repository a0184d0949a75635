/// A command, or a group of commands.
struct Command: Sendable {
    typealias Body = @Sendable (Invocation) async throws(CommandError) -> Void

    let name: String
    /// The line of help that shows the arguments.
    let usage: String
    let summary: String
    /// These flags apply to the command and all its subcommands.
    let flags: [Flag]
    let subcommands: [Command]
    /// Whether it can destroy data or stop clients. Such commands say first to which context they go.
    let isDangerous: Bool
    /// Nil for a group. A group shows its help.
    let run: Body?

    init(
        name: String, usage: String, summary: String, flags: [Flag] = [],
        subcommands: [Command] = [], isDangerous: Bool = false, run: Body? = nil
    ) {
        self.name = name
        self.usage = usage
        self.summary = summary
        self.flags = flags
        self.subcommands = subcommands
        self.isDangerous = isDangerous
        self.run = run
    }

    /// The subcommand with this name, or the only one whose name starts with it.
    func subcommand(_ name: String) -> Command? {
        if let exact = subcommands.first(where: { $0.name == name }) { return exact }
        let matches = subcommands.filter { !name.isEmpty && $0.name.hasPrefix(name) }
        return matches.count == 1 ? matches[0] : nil
    }
}
