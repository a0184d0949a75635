import ArgumentParser
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftText
import MoonraftWire

/// `call`: runs a procedure of a plugin. It never repeats a call, because the first one may have taken effect.
struct CallCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "call", abstract: "Calls a procedure of a plugin, and prints its result as JSON.",
        discussion: """
            EXAMPLES:
              # The procedure "transfer" of the plugin "bank"
              moonctl call bank/transfer '{"from": "ann", "to": "bob", "amount": 5}'
              # Arguments from a file
              moonctl call jobs/add - < job.json
            """)

    @Argument(help: "The id of the plugin and the name of the procedure, as PLUGIN/PROCEDURE.") var name: String
    @Argument(help: "The arguments as JSON, or - for standard input.") var arguments: RawArgument?
    @Flag(help: "Show what the call would write and return, and change nothing.") var dryRun = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard name.contains("/") else { throw .badArguments("call command needs a name of the form PLUGIN/PROCEDURE") }
        var input = StandardInput()
        let bytes = arguments?.bytes == Array("-".utf8) ? input.rest() : arguments?.bytes ?? []
        guard let text = try? TextFile.text(bytes) else {
            throw .badArguments("the arguments are not UTF-8, so they are not JSON")
        }
        if dryRun { return try await tryOut(text) }
        var request = Moonraftpb_CallRequest()
        request.name = name
        request.arguments = text
        let session = try Session(self, printing: Moonraftpb_CallResponse.self)
        let response: Moonraftpb_CallResponse = try await session.call(.call, request)
        try session.print(response)
    }

    private func tryOut(_ arguments: String) async throws(CommandError) {
        var request = Moonraftpb_DryRunRequest()
        request.request.requestPut.key = .init("moonraft:call/\(name)".utf8)
        request.request.requestPut.value = .init(arguments.utf8)
        let session = try Session(self, printing: Moonraftpb_DryRunResponse.self)
        let response: Moonraftpb_DryRunResponse = try await session.call(.dryRun, request)
        try session.print(response)
        if response.code != 0 { throw CommandError(.error, nil) }
    }
}
