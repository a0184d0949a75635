import Moonraft
import MoonraftWire
import SwiftProtobuf

/// Everything that a command needs: the options, a client and the output.
package final class Session: Sendable {
    package let options: GlobalOptions
    /// For commands that print the server's responses as they are.
    package let channel: ClusterChannel
    package let style: OutputStyle

    /// Rejects an output format that `report` does not support, before anything is sent.
    ///
    /// - Parameters:
    ///   - flags: in place of those of the command.
    ///   - fallback: the user if the options name none.
    package init(
        _ command: some ClientCommand, printing report: (any Report.Type)?,
        flags: GlobalFlags? = nil, user fallback: Credentials? = nil, valuesOnly: Bool = false
    ) throws(CommandError) {
        var options = try GlobalOptions(flags ?? command.global)
        options.credentials = options.credentials ?? fallback
        self.options = options
        style = OutputStyle(
            isHex: options.isHex, valuesOnly: valuesOnly, namesObjects: Palette.output.isTerminal && !Program.isEtcdctl)
        // Scripts for etcdctl count on it to wait for a server that is starting.
        channel = options.channel(to: try Self.parse(options.endpoints), waits: Program.isEtcdctl)
        try report?.require(options.format)
        if type(of: command).isDangerous, let context = options.context {
            let user = context.user.isEmpty ? "" : ", as \(context.user)"
            warn(Palette.errors.paint("Context \(context.name)", .bold) + ": \(context.place)\(user)")
        }
    }

    /// Checks the output format later, for commands that must first look at their input.
    package func require(_ report: any Report.Type) throws(CommandError) {
        try report.require(options.format)
    }

    package static func parse(_ texts: [String]) throws(CommandError) -> [Endpoint] {
        if texts.isEmpty { throw .badArguments("there are no endpoints") }
        var endpoints: [Endpoint] = []
        for text in texts { endpoints.append(try Endpoint(argument: text)) }
        return endpoints
    }

    /// Makes a call as the user in the options. If it fails, the command ends with `code`.
    package func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message, failure code: ExitStatus = .error,
        timeout: Duration? = nil, describe: (String) -> String = { $0 }
    ) async throws(CommandError) -> Response {
        try await authenticate()
        do throws(CallError) {
            let (response, completion) = try await channel.call(
                method.adjusted(for: request), request.encoded(), .init(timeout: timeout ?? options.commandTimeout))
            for warning in completion.warnings { warn("Warning: plugin \(warning)") }
            return try Response(decoding: response)
        } catch {
            let failure = CommandError(error, of: method.adjusted(for: request))
            throw CommandError(
                code, describe(error.clientText), hint: failure.hint, cause: failure.cause, status: failure.status)
        }
    }

    /// Runs a transaction of the library, and prints the warnings of plugins.
    package func respond(to transaction: Transaction) async throws(CommandError) -> Etcdserverpb_TxnResponse {
        do { return try await call(.txn, transaction.request()) } catch { throw CommandError(error) }
    }

    package var client: MoonraftClient { MoonraftClient(channel) }

    /// Uses the library as the user in the options. If that fails, the command ends.
    package func perform<Output>(_ body: (MoonraftClient) async throws -> Output) async throws(CommandError) -> Output {
        try await authenticate()
        do { return try await body(client) } catch { throw CommandError(error) }
    }

    /// Gets the token. Commands with several channels do this first, so that the channels share it.
    package func authenticate() async throws(CommandError) {
        do throws(CallError) {
            try await channel.token(timeout: options.loginTimeout)
        } catch {
            throw CommandError(.badConnection, error.clientText, cause: error.publicCode(isWrite: false))
        }
    }

    // MARK: Printing

    package func print(_ report: some Report) throws(CommandError) {
        var output = Output()
        output.isStreamed = true
        try report.write(options.format, style, &output)
        output.flush()
    }

    /// Prints a result that is only a line of text. For programs it becomes an object with one field.
    package func line(_ text: String) {
        var output = Output()
        let object = ReadableValue.map([.init(name: "message", value: .text(text))])
        switch options.format {
        case .readableJSON: output.line(object.json(isIndented: false, .output))
        case .yaml: output.text("---\n" + object.yaml(.output))
        default: output.line(text)
        }
        output.flush()
    }

    package func warn(_ text: String) {
        var output = Output()
        output.error(text)
        output.flush()
    }

    // MARK: Endpoints

    package var endpoints: [Endpoint] { channel.configuration.endpoints }

    /// The endpoints in the options, or with `cluster` the client URLs of all members.
    package func endpoints(cluster: Bool) async throws(CommandError) -> [Endpoint] {
        if !cluster { return endpoints }
        try await authenticate()
        var request = Etcdserverpb_MemberListRequest()
        request.linearizable = true
        let response: Etcdserverpb_MemberListResponse
        do throws(CallError) {
            response = try await channel.call(.memberList, request)
        } catch {
            throw CommandError(
                .error,
                "failed to fetch endpoints from etcd cluster member list: \(error.clientText)")
        }
        return try Self.parse(response.members.flatMap(\.clientUrls))
    }
}
