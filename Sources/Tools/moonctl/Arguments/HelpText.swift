/// The pages for `--help`. They have the same sections as etcdctl's, and examples.
enum HelpText {
    static func page(_ invocation: Invocation, _ palette: Palette = .plain) -> String {
        let text = plainPage(invocation)
        if !palette.isOn { return text }
        return text.split(separator: "\n", omittingEmptySubsequences: false).map { line in
            let isHeading = line.last == ":" && line.first?.isUppercase == true
            return isHeading ? palette.paint(String(line), .bold) : String(line)
        }.joined(separator: "\n")
    }

    private static func plainPage(_ invocation: Invocation) -> String {
        let command = invocation.command
        var page = "NAME:\n\t\(command.name) - \(command.summary)\n\n"
        let parents = invocation.path.dropLast().map { $0.name + " " }.joined()
        page += "USAGE:\n\t\(parents)\(command.usage) [flags]\n\n"
        if !command.subcommands.isEmpty {
            page += "COMMANDS:\n" + columns(leaves(command, "")) + "\n"
        }
        page += examples(invocation.path)
        let globals = GlobalOptions.flags
        let own = invocation.known.filter { flag in !globals.contains { $0.name == flag.name } }
        page += "OPTIONS:\n" + columns((own + [.bool("help", short: "h", "help for \(command.name)")]).map(row))
        page += "\nGLOBAL OPTIONS:\n" + columns(globals.map(row))
        if invocation.path.count > 1 { return page }
        return page + "\nEXIT CODES:\n" + columns(ExitCode.meanings.map { ("\t\($0)", $1) })
    }

    private static func examples(_ path: [Command]) -> String {
        let examples = Examples.of(path)
        if examples.isEmpty { return "" }
        let lines = examples.flatMap { ($0.purpose.isEmpty ? [] : ["\t# \($0.purpose)"]) + ["\t\($0.line)"] }
        return "EXAMPLES:\n" + lines.map { $0 + "\n" }.joined() + "\n"
    }

    private static func leaves(_ command: Command, _ prefix: String) -> [(String, String)] {
        command.subcommands.flatMap { child in
            child.subcommands.isEmpty
                ? [("\t\(prefix)\(child.name)", child.summary)]
                : leaves(child, "\(prefix)\(child.name) ")
        }
    }

    private static func row(_ flag: Flag) -> (String, String) {
        let short = flag.short.map { "  -\($0), " } ?? "      "
        return switch flag.initial {
        case .bool(let value): ("\(short)--\(flag.name)[=\(value)]", flag.help)
        case .integer(let value): ("\(short)--\(flag.name)=\(value)", flag.help)
        case .text(let value): ("\(short)--\(flag.name)=\(GoText.quote(value))", flag.help)
        case .duration(let value): ("\(short)--\(flag.name)=\(GoDuration.text(value))", flag.help)
        case .list(let value):
            ("\(short)--\(flag.name)=[\(value.joined(separator: ","))]", flag.help)
        }
    }

    private static func columns(_ rows: [(String, String)]) -> String {
        let width = rows.map(\.0.count).max() ?? 0
        return rows.map { name, help in
            name + String(repeating: " ", count: width - name.count + 2) + help + "\n"
        }.joined()
    }
}
