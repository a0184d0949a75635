import Foundation
import MoonraftShell
import Testing

/// What a user sees of a command.
struct Outcome: Equatable {
    var out = ""
    var err = ""
    var code = 0

    static func printed(_ lines: String...) -> Outcome { Outcome(out: lines.map { $0 + "\n" }.joined()) }

    static func failed(_ code: Int, _ message: String) -> Outcome { Outcome(err: "Error: \(message)\n", code: code) }
}

/// Runs the program `moonctl` in a home directory of its own, against a server of its own.
final class Console {
    let server: ScriptedServer
    let directory = NSTemporaryDirectory() + "moonctl-\(UUID().uuidString)"

    init(adding methods: [ScriptedMethod] = []) throws {
        server = try ScriptedServer(adding: methods)
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    /// - Parameters:
    ///   - line: the arguments, as a shell reads them.
    ///   - variables: assignments before the command.
    ///   - namesServer: whether a variable names the server as the endpoint.
    @discardableResult
    func run(_ line: String, input: String = "", variables: String = "", namesServer: Bool = true) throws -> Outcome {
        let tests = URL(filePath: try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe"))
        let program = tests.deletingLastPathComponent().appending(path: "moonctl").path
        try write(input, to: ".in")
        let code = try Shell.run(
            """
            export HOME="$PWD" TMPDIR="$PWD" ETCDCTL_COMMAND_TIMEOUT=50s ETCDCTL_DIAL_TIMEOUT=50s
            \(namesServer ? "export ETCDCTL_ENDPOINTS=\(server.endpoint)" : "")
            \(variables) timeout -s KILL 60 \(Shell.quoted(program)) <.in >.out 2>.err \(line)
            """, in: directory)
        return Outcome(out: read(".out"), err: read(".err"), code: code)
    }

    /// Checks both what the user sees of a command and what the server sees.
    func expect(
        _ line: String, input: String = "", variables: String = "", sends calls: [String], _ outcome: Outcome,
        sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let found = try run(line, input: input, variables: variables)
        #expect(found == outcome, "\(line)", sourceLocation: sourceLocation)
        let sent = server.calls()
        #expect(sent == calls, "\(line)", sourceLocation: sourceLocation)
    }

    func read(_ name: String) -> String {
        String(decoding: FileManager.default.contents(atPath: "\(directory)/\(name)") ?? Data(), as: UTF8.self)
    }

    func write(_ text: String, to name: String) throws {
        let file = URL(filePath: "\(directory)/\(name)")
        try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
        try Data(text.utf8).write(to: file)
    }

    /// Nil if there is no such file.
    func mode(of name: String) -> mode_t? {
        var status = stat()
        return stat("\(directory)/\(name)", &status) == 0 ? status.st_mode & 0o777 : nil
    }
}
