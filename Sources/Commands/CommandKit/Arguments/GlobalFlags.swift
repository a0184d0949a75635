import ArgumentParser
import MoonraftGoText
import MoonraftText

/// The flags of all commands. A flag that is not given stays nil, so the environment or a context can set it.
/// `GlobalOptions` has the final values.
package struct GlobalFlags: ParsableArguments {
    @Option(name: .customLong("endpoints"), help: "gRPC endpoints, separated by commas. (default: 127.0.0.1:2379)")
    private var endpointLists: [String] = []
    @Option(help: "Name of the cluster in the list of contexts (moonctl context list).")
    package var context: String?
    @Option(name: .shortAndLong, help: "Domain name to query for SRV records describing cluster endpoints.")
    package var discoverySrv: String?
    @Option(help: "Service name to query when using DNS discovery.")
    var discoverySrvName: String?
    @Flag(inversion: .prefixedNo, help: "Accept insecure SRV records describing cluster endpoints. (default: true)")
    var insecureDiscovery: Bool?

    @Option(help: "username[:password] for authentication (prompt if password is not supplied).")
    package var user: String?
    @Option(help: "Password for authentication (then --user must not include one).")
    package var password: String?
    @Option(help: "JWT token for authentication (then --user and --password must not be set).")
    package var authJwtToken: String?
    @Option(help: "Shell command that prints a token or an ExecCredential. It runs again when the token expires.")
    package var tokenCommand: String?

    @Option(help: "Verify certificates of TLS-enabled secure servers using this CA bundle.", completion: .file())
    package var cacert: String?
    @Option(help: "Identify secure client using this TLS certificate file.", completion: .file())
    package var cert: String?
    @Option(help: "Identify secure client using this TLS key file.", completion: .file())
    package var key: String?
    @Flag(inversion: .prefixedNo, help: "Skip server certificate verification (CAUTION: only for testing).")
    package var insecureSkipTlsVerify: Bool?
    @Flag(inversion: .prefixedNo, help: "Disable transport security for client connections. (default: true)")
    package var insecureTransport: Bool?

    @Option(help: "Timeout for short commands, excluding the dial timeout. (default: 5s)", transform: GoDuration.parse)
    package var commandTimeout: Duration?
    @Option(help: "Dial timeout for client connections. (default: 2s)", transform: GoDuration.parse)
    package var dialTimeout: Duration?
    @Option(help: "Keepalive time for client connections. (default: 2s)", transform: GoDuration.parse)
    var keepaliveTime: Duration?
    @Option(help: "Keepalive timeout for client connections. (default: 6s)", transform: GoDuration.parse)
    var keepaliveTimeout: Duration?

    @Option(
        name: .shortAndLong,
        help: "Print json, yaml or table for people and scripts: keys and values as text, ids as commands take them.",
        completion: .list(OutputFormat.output.keys.sorted()))
    package var output: String?
    @Option(
        name: .shortAndLong,
        help: "Print in etcdctl's format: fields, json, protobuf, simple or table. (default: simple)",
        completion: .list(OutputFormat.writeOut))
    package var writeOut: String?
    @Flag(inversion: .prefixedNo, help: "Print byte strings as hex encoded strings.")
    var hex: Bool?
    @Option(
        help: "Use colors: always, never, or auto for a terminal only. (default: auto)",
        completion: .list(Palette.Choice.allCases.map(\.rawValue)))
    package var color: String?
    @Flag(inversion: .prefixedNo, help: "Print the global options in effect to standard error.")
    var debug: Bool?

    package init() {}

    /// The endpoints of all `--endpoints` flags together.
    package var endpoints: [String]? {
        get { endpointLists.isEmpty ? nil : endpointLists.flatMap(Self.list) }
        set { endpointLists = newValue.map { [$0.joined(separator: ",")] } ?? [] }
    }

    /// Splits a value at its commas.
    package static func list(_ text: String) -> [String] {
        text.isEmpty
            ? [] : text.split(separator: ",", omittingEmptySubsequences: false).map { SettingText.trimmed(String($0)) }
    }

    /// Whether the value of this flag, global or not, can contain a password or a token.
    package static func isCredential(_ flag: String) -> Bool {
        flag.hasPrefix("--") && ["-user", "-password", "-token", "-token-command"].contains(where: flag.hasSuffix)
    }
}

// MARK: Access by name

extension GlobalFlags {
    /// One flag as text, which is how variables and contexts store it.
    package struct Field {
        package let name: String
        /// Nil if the flag is not set.
        package let text: (GlobalFlags) -> String?
        package let set: (inout GlobalFlags, String) throws -> Void

        package init<Value>(
            _ name: String, _ path: WritableKeyPath<GlobalFlags, Value?>, _ parse: @escaping (String) throws -> Value,
            format: @escaping (Value) -> String = { "\($0)" }
        ) {
            self.name = name
            text = { $0[keyPath: path].map(format) }
            set = { $0[keyPath: path] = try parse($1) }
        }

        package init(_ name: String, _ path: WritableKeyPath<GlobalFlags, String?>) { self.init(name, path, { $0 }) }
    }

    package static var fields: [Field] {
        [
            Field("endpoints", \.endpoints, list, format: { $0.joined(separator: ",") }),
            Field("context", \.context),
            Field("discovery-srv", \.discoverySrv),
            Field("discovery-srv-name", \.discoverySrvName),
            Field("insecure-discovery", \.insecureDiscovery, GoNumber.bool),
            Field("user", \.user),
            Field("password", \.password),
            Field("auth-jwt-token", \.authJwtToken),
            Field("token-command", \.tokenCommand),
            Field("cacert", \.cacert),
            Field("cert", \.cert),
            Field("key", \.key),
            Field("insecure-skip-tls-verify", \.insecureSkipTlsVerify, GoNumber.bool),
            Field("insecure-transport", \.insecureTransport, GoNumber.bool),
            Field("command-timeout", \.commandTimeout, GoDuration.parse),
            Field("dial-timeout", \.dialTimeout, GoDuration.parse),
            Field("keepalive-time", \.keepaliveTime, GoDuration.parse),
            Field("keepalive-timeout", \.keepaliveTimeout, GoDuration.parse),
            Field("output", \.output),
            Field("write-out", \.writeOut),
            Field("hex", \.hex, GoNumber.bool),
            Field("color", \.color),
            Field("debug", \.debug, GoNumber.bool),
        ]
    }

    /// The flags that are set, by name.
    package var values: [String: String] { Self.fields.reduce(into: [:]) { $0[$1.name] = $1.text(self) } }

    /// These flags, and for the others their MOONCTL_ variable or else etcdctl's ETCDCTL_ variable.
    package func withEnvironment() throws(CommandError) -> GlobalFlags {
        if writeOut != nil, output != nil {
            throw .badArguments("--output and --write-out cannot be set at the same time, choose one")
        }
        var flags = self
        for field in Self.fields where field.text(self) == nil {
            // A variable for one of these two flags must not prevent the use of the other.
            if writeOut != nil || output != nil, field.name == "write-out" || field.name == "output" { continue }
            let suffix = field.name.uppercased().replacing("-", with: "_")
            for variable in ["MOONCTL_" + suffix, "ETCDCTL_" + suffix] {
                guard let text = environment(variable) else { continue }
                do {
                    try field.set(&flags, text)
                } catch {
                    throw CommandError(.error, "invalid value \(GoText.quote(text)) for \(variable): \(error)")
                }
                break
            }
        }
        return flags
    }

    package func outputFormat() throws(CommandError) -> OutputFormat {
        if let color, Palette.Choice(rawValue: color) == nil {
            throw CommandError(.badFeature, "--color must be always, never or auto")
        }
        if let output, !output.isEmpty {
            guard let format = OutputFormat.output[output] else {
                throw CommandError(
                    .badFeature, "unsupported output format \(GoText.quote(output))",
                    hint: "--output takes json, yaml or table; --write-out also takes etcdctl's formats.")
            }
            return format
        }
        guard let writeOut else { return .simple }
        guard OutputFormat.writeOut.contains(writeOut), let format = OutputFormat(rawValue: writeOut) else {
            throw CommandError(.badFeature, "unsupported output format")
        }
        return format
    }
}
