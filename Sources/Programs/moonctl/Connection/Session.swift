import MoonraftRPC
import MoonraftWire
import SwiftProtobuf

/// Everything that a command needs: the options, a client and the output.
final class Session {
    let options: GlobalOptions
    let client: ClusterClient
    var style: OutputStyle
    private var output = Output()

    /// Rejects an output format that `report` does not support, before anything is sent.
    ///
    /// - Parameter fallback: the user if the options name none.
    init(
        _ command: some ClientCommand, printing report: (any Report.Type)?,
        user fallback: GlobalOptions.Credentials? = nil
    ) throws(CommandError) {
        var options = try GlobalOptions(command.global)
        options.credentials = options.credentials ?? fallback
        self.options = options
        style = OutputStyle(isHex: options.isHex)
        client = ClusterClient(try Self.parse(options.endpoints), options)
        try report?.require(options.format)
        if type(of: command).isDangerous, let context = options.context {
            let user = context.user.isEmpty ? "" : ", as \(context.user)"
            warn(Palette.errors.paint("Context \(context.name)", .bold) + ": \(context.place)\(user)")
        }
    }

    /// Checks the output format later, for commands that must first look at their input.
    func require(_ report: any Report.Type) throws(CommandError) {
        try report.require(options.format)
    }

    static func parse(_ texts: [String]) throws(CommandError) -> [Endpoint] {
        var endpoints: [Endpoint] = []
        for text in texts { endpoints.append(try Endpoint(text)) }
        return endpoints
    }

    /// Makes a call as the user in the options. If it fails, the command ends with `code`.
    func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message, failure code: ExitStatus = .error,
        describe: (String) -> String = { $0 }
    ) async throws(CommandError) -> Response {
        try await authenticate()
        do throws(RPCStatus) {
            let response: Response = try await client.call(method, request)
            for warning in client.takeWarnings() { warn("Warning: plugin \(warning)") }
            return response
        } catch {
            explain(client)
            throw CommandError(code, describe(error.clientText))
        }
    }

    /// Gets the token. Commands with several clients do this first, so that the clients share it.
    func authenticate() async throws(CommandError) {
        do throws(RPCStatus) {
            try await client.authenticate()
        } catch {
            explain(client)
            throw CommandError(.badConnection, error.clientText)
        }
    }

    /// Prints why there is no connection. The error that follows only says that the deadline has passed.
    func explain(_ client: ClusterClient) {
        if let failure = client.connectFailure {
            warn("Warning: no connection to \(failure)")
        }
    }

    // MARK: Printing

    func print(_ report: some Report) throws(CommandError) {
        try report.write(options.format, style, &output)
        output.flush()
    }

    /// Prints a result that is only a line of text. For programs it becomes an object with one field.
    func line(_ text: String) {
        let object = ReadableValue.map([.init(name: "message", value: .text(text))])
        switch options.format {
        case .readableJSON: output.line(object.json(isIndented: false, .output))
        case .yaml: output.text("---\n" + object.yaml(.output))
        default: output.line(text)
        }
        output.flush()
    }

    func warn(_ text: String) {
        output.error(text)
        output.flush()
    }

    // MARK: Endpoints

    /// The endpoints in the options, or with `cluster` the client URLs of all members.
    func endpoints(cluster: Bool) async throws(CommandError) -> [Endpoint] {
        if !cluster { return client.endpoints }
        try await authenticate()
        var request = Etcdserverpb_MemberListRequest()
        request.linearizable = true
        let response: Etcdserverpb_MemberListResponse
        do throws(RPCStatus) {
            response = try await client.call(.memberList, request)
        } catch {
            explain(client)
            throw CommandError(
                .error,
                "failed to fetch endpoints from etcd cluster member list: \(error.clientText)")
        }
        return try Self.parse(response.members.flatMap(\.clientUrls))
    }
}
