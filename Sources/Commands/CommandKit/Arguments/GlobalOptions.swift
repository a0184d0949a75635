import Moonraft
import MoonraftText

/// The options of all commands: where to connect, how long to wait and how to print.
package struct GlobalOptions: Sendable {
    package let endpoints: [String]
    package let format: OutputFormat
    package let isHex: Bool
    package let dialTimeout: Duration
    package let commandTimeout: Duration
    let keepaliveTime: Duration
    let keepaliveTimeout: Duration
    package var credentials: Credentials?
    package let tls: TLSOptions?
    let isDebug: Bool
    /// The context from which some of the options come.
    package let context: ClusterContext?

    /// Long enough to go on to the next endpoint after one that does not respond.
    package var loginTimeout: Duration { max(commandTimeout, dialTimeout) }

    static let defaultEndpoints = ["127.0.0.1:2379"]

    /// Uses flags first, then MOONCTL_ variables, then etcdctl's ETCDCTL_ variables, then the context.
    package init(_ given: GlobalFlags) throws(CommandError) {
        var flags = try given.withEnvironment()
        format = try flags.outputFormat()
        context = try ContextChoice.apply(to: &flags)
        isDebug = flags.debug == true
        if isDebug { Self.describe(flags) }
        if let domain = flags.discoverySrv, !domain.isEmpty {
            endpoints = try Discovery.endpoints(
                domain, service: flags.discoverySrvName ?? "", acceptsPlain: flags.insecureDiscovery ?? true)
        } else {
            endpoints = flags.endpoints?.map(SettingText.trimmed) ?? Self.defaultEndpoints
        }
        isHex = flags.hex ?? false
        dialTimeout = flags.dialTimeout ?? .seconds(2)
        commandTimeout = flags.commandTimeout ?? .seconds(5)
        keepaliveTime = flags.keepaliveTime ?? .seconds(2)
        keepaliveTimeout = flags.keepaliveTimeout ?? .seconds(6)
        tls = try Self.tls(flags)
        if let line = flags.tokenCommand, !line.isEmpty {
            guard [flags.user, flags.password, flags.authJwtToken].allSatisfy({ $0?.isEmpty ?? true }) else {
                throw .badArguments("--token-command cannot be used with --user, --password or --auth-jwt-token")
            }
            // Only a context stands for one identity. On a command line, the same words can mean another user each time.
            var file: TokenFile?
            if let context, context.tokenCommand == line {
                let cluster = context.covers(endpoints) ? context.place : endpoints.sorted().joined(separator: ",")
                file = TokenFile(owner: context.name, origin: "\(cluster)\n\(line)")
            }
            let source = TokenSource(TokenCommand(line, commandTimeout: commandTimeout), file)
            credentials = Credentials(kind: .command { try await source.token(otherThan: $0) })
        } else {
            credentials = try Self.credentials(
                user: flags.user ?? "", password: flags.password ?? "", token: flags.authJwtToken ?? "")
        }
        if credentials != nil { try context?.requireTLS(of: endpoints, hasOptions: tls != nil) }
    }

    /// In etcdctl's form, but without credentials.
    private static func describe(_ flags: GlobalFlags) {
        var output = Output()
        for (name, value) in flags.values.sorted(by: <) {
            let shown = GlobalFlags.isCredential("--" + name) ? "(hidden)" : value
            output.error("ETCDCTL_\(name.uppercased().replacing("-", with: "_"))=\(shown)")
        }
        output.flush()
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
            secret = parts.count == 2 ? String(parts[1]) : try Terminal.askPassword("Password: ")
        }
        return name.isEmpty || secret.isEmpty ? nil : .password(user: name, password: secret)
    }
}
