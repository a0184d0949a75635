/// `version`.
enum VersionCommand {
    static let command = Command(
        name: "version", usage: "version", summary: "Prints the version of \(Program.name)"
    ) { invocation throws(CommandError) in
        var invocation = invocation
        let format = try GlobalOptions.format(&invocation)
        var output = Output()
        // etcdctl prints the same text in all of its formats.
        try VersionReport().write(format.isReadable ? format : .simple, OutputStyle(), &output)
        output.flush()
    }
}

private struct VersionReport: Report {
    static var formats: Set<OutputFormat> { [.simple] }

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("\(Program.name) version: \(Program.version)")
        output.line("API version: \(Program.apiVersion)")
    }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        object.set("version", .string(Program.version))
        object.set("api_version", .string(Program.apiVersion))
        return .object(object)
    }
}
