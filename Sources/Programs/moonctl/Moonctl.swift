import ArgumentParser
import MoonraftCommandKit

/// The command line client. Its names, flags, output formats and exit codes are etcdctl's.
@main
struct Moonctl: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: Program.name, abstract: "A command line client for Moonraft and etcd.",
        discussion: """
            EXAMPLES:
              # Write, read and list keys
              moonctl put config/color blue
              moonctl get config/color
              moonctl get --prefix config/ -o table
              # How is the cluster?
              moonctl endpoint status --cluster -w table
              moonctl top
              moonctl doctor
              # Store how to reach a cluster, and use it from then on
              moonctl context add dev --endpoints=127.0.0.1:2379

            EXIT CODES:
              0    success
              1    the server rejected the request or did not respond in time; or the command or flag is unknown; \
            or doctor has found something
              2    the user could not be authenticated; or lease timetolive, list or keep-alive failed; \
            or doctor cannot check the cluster
              3    the input of txn or import is invalid
              4    a flag has an unknown value, or the command does not support the output format
              5    the server ended a watch, or snapshot save failed
              6    standard output could not be written
              128  wrong arguments
            """,
        subcommands: [
            AlarmCommands.self, AuthCommands.self, CallCommand.self, CompactionCommand.self, ContextCommands.self,
            CreateSecretsCommand.self, DefragCommand.self, DelCommand.self, EditCommand.self, ElectCommand.self,
            EndpointCommands.self, ExportCommand.self, GetCommand.self, ImportCommand.self, LeaseCommands.self,
            LockCommand.self, MemberCommands.self, MoveLeaderCommand.self, PluginCommands.self, PutCommand.self,
            RoleCommands.self, SnapshotCommands.self, TxnCommand.self, UserCommands.self, VersionCommand.self,
            WatchCommand.self,
        ].merged(with: \.topLevel))

    @OptionGroup(title: "Global options") var global: GlobalFlags

    static func main() async {
        WorkGuard(Arguments.all)?.main()
        var output = Output()
        do {
            if Program.invokedName == "etcdutl" {
                let words = Arguments.all.map { String(decoding: $0, as: UTF8.self) }
                try ServerProgram.run(["etcdutl"] + words, for: "etcdutl")
            }
            var command = try CommandLineAdapter.parse(Arguments.all, root: self)
            if var command = command as? any AsyncParsableCommand {
                try await command.run()
            } else {
                try command.run()
            }
        } catch let error as CommandError {
            if let message = error.message { output.error("Error: \(message)") }
            if let hint = error.hint { output.error(hint) }
            output.flush()
            exitProcess(error.code)
        } catch  where exitCode(for: error).isSuccess {
            // The library delivers help and completion scripts as errors.
            output.line(fullMessage(for: error))
            output.flush()
        } catch {
            exit(withError: error)
        }
    }
}
