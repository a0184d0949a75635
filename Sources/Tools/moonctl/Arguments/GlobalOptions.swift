/// The options of all commands: where to connect, how long to wait and how to print.
struct GlobalOptions: Sendable {
    let endpoints: [String]
    let format: OutputFormat
    let isHex: Bool
    let dialTimeout: Duration
    let commandTimeout: Duration
    let keepaliveTime: Duration
    let keepaliveTimeout: Duration
    var credentials: Credentials?
    let security: ClientSecurity
    /// The context from which some of the options come.
    let context: ClusterContext?

    enum Credentials: Sendable {
        case password(user: String, password: String)
        /// A token that the user got elsewhere.
        case token(String)
    }

    static let flags: [Flag] = [
        .text(
            "auth-jwt-token", "",
            "JWT token for authentication (then --user and --password must not be set)"),
        .text("cacert", "", "verify certificates of TLS-enabled secure servers using this CA bundle"),
        .text("cert", "", "identify secure client using this TLS certificate file"),
        Palette.flag,
        Flag(
            "command-timeout", .duration(.seconds(5)),
            "timeout for short running command (excluding dial timeout)"),
        ContextChoice.flag,
        Flag("dial-timeout", .duration(.seconds(2)), "dial timeout for client connections"),
        Flag(
            "discovery-srv", short: "d", .text([]), "domain name to query for SRV records describing cluster endpoints"),
        .text("discovery-srv-name", "", "service name to query when using DNS discovery"),
        Flag("endpoints", .list(["127.0.0.1:2379"]), "gRPC endpoints"),
        .bool("hex", "print byte strings as hex encoded strings"),
        Flag(
            "insecure-discovery", .bool(true), "accept insecure SRV records describing cluster endpoints"),
        .bool(
            "insecure-skip-tls-verify",
            "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)"),
        Flag("insecure-transport", .bool(true), "disable transport security for client connections"),
        Flag("keepalive-time", .duration(.seconds(2)), "keepalive time for client connections"),
        Flag("keepalive-timeout", .duration(.seconds(6)), "keepalive timeout for client connections"),
        .text("key", "", "identify secure client using this TLS key file"),
        Flag(
            "output", short: "o", .text([]),
            "print json, yaml or table for people and scripts: keys and values as text, ids as commands take them"),
        .text("password", "", "password for authentication (then --user must not include one)"),
        .text(
            "user", "",
            "username[:password] for authentication (prompt if password is not supplied)"),
        Flag(
            "write-out", short: "w", .text(Array("simple".utf8)),
            "set the output format (fields, json, protobuf, simple, table)"),
    ]

    /// Uses flags first, then MOONCTL_ variables, then etcdctl's ETCDCTL_ variables, then the context.
    init(_ invocation: Invocation) throws(CommandError) {
        var invocation = invocation
        format = try Self.format(&invocation)
        context = try ContextChoice.apply(to: &invocation, Self.flags)
        let domain = invocation.text("discovery-srv")
        endpoints =
            domain.isEmpty
            ? invocation.list("endpoints").map(GoText.trimmed)
            : try Discovery.endpoints(
                domain, service: invocation.text("discovery-srv-name"),
                acceptsPlain: invocation.bool("insecure-discovery"))
        isHex = invocation.bool("hex")
        dialTimeout = invocation.duration("dial-timeout")
        commandTimeout = invocation.duration("command-timeout")
        keepaliveTime = invocation.duration("keepalive-time")
        keepaliveTimeout = invocation.duration("keepalive-timeout")
        security = try ClientSecurity(invocation)
        credentials = try Self.credentials(
            user: invocation.text("user"), password: invocation.text("password"),
            token: invocation.text("auth-jwt-token"))
    }

    /// Adds what the environment says, and reads the options for the output.
    static func format(_ invocation: inout Invocation) throws(CommandError) -> OutputFormat {
        // A variable for one of the two flags must not prevent the use of the other.
        let isChosen = invocation.isSet("write-out") || invocation.isSet("output")
        if invocation.isSet("write-out"), invocation.isSet("output") {
            throw .badArguments("--output and --write-out cannot be set at the same time, choose one")
        }
        for flag in flags where !invocation.isSet(flag.name) {
            if isChosen, flag.name == "write-out" || flag.name == "output" { continue }
            if let value = try environmentValue(flag) { invocation.set(flag.name, value) }
        }
        if Palette.Choice(rawValue: invocation.text("color")) == nil {
            throw CommandError(.badFeature, "--color must be always, never or auto")
        }
        let name = invocation.text("output")
        if !name.isEmpty {
            guard let format = OutputFormat.output[name] else {
                throw CommandError(
                    .badFeature, "unsupported output format \(GoText.quote(name))",
                    hint: "--output takes json, yaml or table; --write-out also takes etcdctl's formats.")
            }
            return format
        }
        guard OutputFormat.writeOut.contains(invocation.text("write-out")),
            let format = OutputFormat(rawValue: invocation.text("write-out"))
        else { throw CommandError(.badFeature, "unsupported output format") }
        return format
    }

    private static let prefixes = ["MOONCTL_", "ETCDCTL_"]

    private static func environmentValue(_ flag: Flag) throws(CommandError) -> Flag.Value? {
        let suffix = flag.name.uppercased().replacing("-", with: "_")
        for name in prefixes.map({ $0 + suffix }) {
            guard let text = environment(name) else { continue }
            do throws(ValueError) {
                return try flag.parse(Array(text.utf8))
            } catch {
                throw CommandError(
                    .error, "invalid value \(GoText.quote(text)) for \(name): \(error.reason)")
            }
        }
        return nil
    }

    /// Asks for a missing password. As in etcdctl, an empty name or password means that there is no user.
    private static func credentials(
        user: String, password: String, token: String
    ) throws(CommandError) -> Credentials? {
        if !token.isEmpty {
            guard user.isEmpty && password.isEmpty else {
                throw .badArguments("--auth-jwt-token cannot be used with --user or --password")
            }
            return .token(token)
        }
        if user.isEmpty { return nil }
        var name = user
        var secret = password
        if password.isEmpty {
            let parts = user.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            name = String(parts[0])
            secret = parts.count == 2 ? String(parts[1]) : Terminal.askPassword("Password: ")
        }
        return name.isEmpty || secret.isEmpty ? nil : .password(user: name, password: secret)
    }
}
