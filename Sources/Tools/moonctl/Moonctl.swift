/// The command line client. Its names, flags, output formats and exit codes are etcdctl's.
@main
enum Moonctl {
    static func main() async {
        do throws(CommandError) {
            let invocation = try Invocation(Arguments.all, root: root, globals: GlobalOptions.flags)
            if let run = invocation.command.run, !invocation.wantsHelp {
                try await run(invocation)
            } else {
                var output = Output()
                output.text(HelpText.page(invocation, .output))
                output.flush()
            }
        } catch {
            var output = Output()
            if let message = error.message { output.error("Error: \(message)") }
            if let hint = error.hint { output.error(hint) }
            output.flush()
            exitProcess(error.code)
        }
    }

    static let root = Command(
        name: Program.name, usage: "\(Program.name) <command>", summary: "A command line client for Moonraft and etcd.",
        subcommands: [
            AlarmCommands.group, AuthCommands.group, CompactionCommand.command, ContextCommands.group,
            DefragCommand.command, DelCommand.command, ElectCommand.command, EndpointCommands.group, GetCommand.command,
            helpCommand, LeaseCommands.group, LockCommand.command, MemberCommands.group, MigrateCommand.command,
            MoveLeaderCommand.command,
            PluginCommands.group, PutCommand.command, RoleCommands.group, SnapshotCommands.group, TopCommand.command,
            TxnCommand.command, UserCommands.group, VersionCommand.command, WatchCommand.command,
        ])

    private static var helpCommand: Command {
        Command(name: "help", usage: "help [command]", summary: "Help about any command") {
            invocation throws(CommandError) in
            let page = try Invocation(invocation.arguments, root: root, globals: GlobalOptions.flags)
            var output = Output()
            output.text(HelpText.page(page, .output))
            output.flush()
        }
    }
}
