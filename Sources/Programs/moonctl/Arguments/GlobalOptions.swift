import Moonraft
import MoonraftText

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
    let tls: TLSOptions?
    let isDebug: Bool
    /// The context from which some of the options come.
    let context: ClusterContext?
    /// Where `moonctl login` stores the tokens for this cluster.
    let loginFile: LoginFile?
    /// Whether those tokens are used in place of `credentials`.
    var usesLogin: Bool

    /// Long enough to go on to the next endpoint after one that does not respond.
    var loginTimeout: Duration { max(commandTimeout, dialTimeout) }

    static let defaultEndpoints = ["127.0.0.1:2379"]

    /// Uses flags first, then MOONCTL_ variables, then etcdctl's ETCDCTL_ variables, then the context.
    /// A stored login comes before the context's user.
    ///
    /// - Parameter isAnonymous: ignores all users and tokens.
    init(_ given: GlobalFlags, isAnonymous: Bool = false) throws(CommandError) {
        var flags = try given.withEnvironment()
        format = try flags.outputFormat()
        let namesCaller = [flags.user, flags.password, flags.authJwtToken].contains { $0 != nil }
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
        let place = endpoints.sorted().joined(separator: ",")
        loginFile = LoginFile(context: context?.name ?? "", place: context?.place ?? place)
        usesLogin = loginFile?.exists == true && !isAnonymous && !namesCaller
        if isAnonymous || usesLogin { return }
        credentials = try Self.credentials(
            user: flags.user ?? "", password: flags.password ?? "", token: flags.authJwtToken ?? "")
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
            secret = parts.count == 2 ? String(parts[1]) : Terminal.askPassword("Password: ")
        }
        return name.isEmpty || secret.isEmpty ? nil : .password(user: name, password: secret)
    }
}
