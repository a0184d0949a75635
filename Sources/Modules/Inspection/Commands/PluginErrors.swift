import ArgumentParser
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
import MoonraftInspectionMessages
import MoonraftText

/// `plugin errors`: the errors of plugins, which clients do not get.
struct PluginErrors: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "errors", abstract: "Prints the latest errors of plugins on all members, with their tracebacks.",
        discussion: """
            Each member keeps its last 1,000 errors until it stops.

            EXAMPLES:
              # Why has this request failed?
              moonctl plugin errors m2/mjgq3k2x-0.5
            """)

    @Argument(help: "The id of a request, which ends the message of its error. (default: the last 20 of each member)")
    var id: String?
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: Moonraftpb_PluginsResponse.self)
        var request = Moonraftpb_PluginsRequest()
        request.failures = true
        request.requestID = id ?? ""
        let response: Moonraftpb_PluginsResponse = try await session.call(.memberPlugins, request)
        try session.print(response)
        session.warn(about: response.problems)
        if response.failures.isEmpty, let id {
            throw CommandError(
                .error, "no member has an error of the request \(id)",
                hint: "Older errors are in the logs of the members.")
        }
        if !response.problems.isEmpty { throw CommandError(.error, nil) }
    }
}

extension Moonraftpb_PluginsResponse: Report {
    package static var formats: Set<OutputFormat> { [.simple, .json] }

    package func simple(_ output: inout Output, _ style: OutputStyle) {
        for failure in failures {
            let caller = failure.user.isEmpty ? "" : " by \(failure.user)"
            let id = failure.requestID.isEmpty ? "" : " \(failure.requestID)"
            let subject = id.isEmpty && failure.subject.isEmpty ? "" : " \(GoText.quote(failure.subject))"
            output.line(Columns.line("\(failure.timestamp)\(id): \(failure.rpc)\(subject)\(caller)"))
            output.line(Columns.line("  \(failure.hook) of \(failure.plugin) \(failure.version): \(failure.error)"))
            for line in failure.traceback { output.line("    " + Columns.line(line)) }
        }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        .array(
            failures.map { failure in
                let texts = [
                    "time": failure.timestamp, "id": failure.requestID, "plugin": failure.plugin,
                    "version": failure.version,
                    "hook": failure.hook, "rpc": failure.rpc, "subject": failure.subject, "user": failure.user,
                    "error": failure.error,
                ]
                var fields = texts.mapValues(JSONOutput.string)
                fields["traceback"] = .array(failure.traceback.map(JSONOutput.string))
                return JSONOutput(sorted: fields)
            })
    }
}

extension Moonraftpb_PluginFailure {
    fileprivate var timestamp: String { Timestamp.rfc3339(Double(time) / 1000) ?? "" }
}
