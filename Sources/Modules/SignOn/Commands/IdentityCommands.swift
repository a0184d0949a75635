import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftSignOnMessages

/// `auth whoami`.
struct WhoAmICommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "whoami", abstract: "Prints the user and the roles that the cluster sees.",
        discussion: """
            EXAMPLES:
              # With a token, a password or a certificate
              moonctl auth whoami
            """)

    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: IdentityReport.self)
        try session.print(IdentityReport(caller: try await session.call(.whoAmI, Moonraftpb_WhoAmIRequest())))
    }
}

/// `auth can-i`.
struct CanICommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "can-i", abstract: "Says whether you may read or write a key. Exits with 1 if not.",
        discussion: """
            EXAMPLES:
              # One key
              moonctl auth can-i write config/color
              # All keys with a prefix
              moonctl auth can-i read config/ --prefix
            """)

    enum Access: String, CaseIterable, ExpressibleByArgument {
        case read, write
    }

    @Argument(help: "The kind of access.") var access: Access
    @Argument(help: "The key or the prefix.") var key: RawArgument
    @Flag(help: "Ask about all keys with this prefix.") var prefix = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let span = try KeySpan([key.bytes], prefix: prefix, fromKey: false)
        guard !span.key.isEmpty else { throw .badArguments("the key is empty") }
        let session = try Session(self, printing: nil)
        let request = Moonraftpb_WhoAmIRequest.with {
            $0.key = span.key
            $0.rangeEnd = span.end
            $0.write = access == .write
        }
        // A script must be able to tell a failure from a "no".
        let response: Moonraftpb_WhoAmIResponse = try await session.call(.whoAmI, request, failure: .badConnection)
        session.line(response.denial.isEmpty ? "yes" : "no")
        if !response.denial.isEmpty { throw CommandError(.error, nil, hint: response.denial) }
    }
}

private struct IdentityReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json] }

    let caller: Moonraftpb_WhoAmIResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("User: " + (caller.user.isEmpty ? "(anonymous)" : TerminalText.escaped(caller.user.utf8)))
        output.line("Roles: " + TerminalText.escaped(caller.roles.joined(separator: ", ").utf8))
        output.line("Administrator: " + (caller.administrator ? "yes" : "no"))
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("user", .string(caller.user))
        object.set("roles", .array(caller.roles.map { .string($0) }))
        object.set("administrator", .bool(caller.administrator))
        return .object(object)
    }
}
