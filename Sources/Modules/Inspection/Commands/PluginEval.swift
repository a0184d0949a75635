import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftInspectionMessages
import MoonraftText

/// `plugin eval`: runs Lua code on a member.
struct PluginEval: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "eval", abstract: "Runs a few lines of Lua against the cluster's keys, without writing.",
        discussion: """
            The code runs in the sandbox of plugins, and can read keys with kv.*. Only administrators may use this command, \
            and the audit record has the code. The code may have 8 KiB, and gets the largest budget of a hook and 64 MiB of \
            memory. lease.get is not available. The output is truncated at 1 MiB.

            EXAMPLES:
              # What does a hook get when it reads this key?
              moonctl plugin eval 'kv.get("/services/web")'

              # Statements from a file
              moonctl plugin eval < report.lua
            """)

    /// On a busy machine, a member lets the code run for up to eight times its budget of a second.
    private static let defaultTimeout = Duration.seconds(15)

    @Argument(help: "An expression or statements. (default: standard input)") var code: String?
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: Moonraftpb_EvalResponse.self)
        var request = Moonraftpb_EvalRequest()
        request.source = try source()
        let response: Moonraftpb_EvalResponse = try await session.call(
            .eval, request, timeout: global.commandTimeout ?? Self.defaultTimeout)
        try session.print(response)
        if response.truncated { session.warn("Warning: the output is too long, and was cut") }
        if response.hasError { throw CommandError(.error, response.error) }
    }

    private func source() throws(CommandError) -> String {
        if let code, code != "-" { return code }
        var input = StandardInput()
        guard let text = try? TextFile.text(input.rest()) else {
            throw CommandError(.error, "the code is not UTF-8 text")
        }
        return text
    }
}

extension Moonraftpb_EvalResponse: Report {
    package static var formats: Set<OutputFormat> { [.simple, .json] }

    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.text(self.output)
        // Truncated output ends within a line.
        if self.output.utf8.last ?? 0x0A != 0x0A { output.line("") }
        if hasResult { output.line(result) }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: header)
        object.set("output", .string(output))
        if hasResult { object.set("result", .string(result)) }
        if hasError { object.set("error", .string(error)) }
        object.ifTrue("truncated", truncated)
        return .object(object)
    }
}
