import ArgumentParser
import MoonraftBase
import MoonraftCommandKit

/// `version`.
struct VersionCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "version", abstract: "Prints the version of \(Program.name).",
        discussion: """
            EXAMPLES:
              moonctl version
            """)

    @Argument(help: .ignored) var extra: [String] = []
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let format = try global.withEnvironment().outputFormat()
        var output = Output()
        // etcdctl prints the same text in all of its formats.
        try VersionReport().write(format.isReadable ? format : .simple, OutputStyle(), &output)
        if let notice = DebugBuild.notice { output.error(notice) }
        output.flush()
    }
}

private struct VersionReport: Report {
    static var formats: Set<OutputFormat> { [.simple] }

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("\(Program.name) version: \(Program.version)")
        output.line("API version: \(Program.apiVersion)")
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("version", .string(Program.version))
        object.set("api_version", .string(Program.apiVersion))
        return .object(object)
    }
}
