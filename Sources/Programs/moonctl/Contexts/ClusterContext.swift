import Moonraft
import MoonraftGoText
import MoonraftTOML
import MoonraftText

/// How to reach one cluster: some of the global flags, under a name.
struct ClusterContext: Equatable, Sendable {
    /// Flags that belong together. If the command line or the environment has one of a group, none of the group comes
    /// from a context: a name with another user's password, or a certificate with another certificate's key, would be
    /// of no use.
    static let groups: [[String]] = [
        ["endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery"],
        ["user", "password", "auth-jwt-token", "token-command"],
        ["cert", "key"],
        ["cacert", "insecure-skip-tls-verify"],
        ["insecure-transport"],
    ]

    /// The flags that name files.
    static let files = ["cacert", "cert", "key"]

    private static let secrets: Set<String> = ["password", "auth-jwt-token"]

    let name: String
    /// Values of flags, as they would be on the command line.
    private(set) var values: [String: String]

    init(name: String, values: [String: String]) {
        self.name = name
        self.values = values
    }

    // MARK: Parts of it

    var endpoints: [String] { SettingText.list(values["endpoints"] ?? "") }

    /// The cluster's address, for display. As among flags, a domain overrides the endpoints.
    var place: String {
        if let domain = values["discovery-srv"], !domain.isEmpty { return "SRV records of \(domain)" }
        return values["endpoints"] ?? ""
    }

    /// The user without the password.
    var user: String { values["user"]?.split(separator: ":").first.map(String.init) ?? "" }

    var tokenCommand: String { values["token-command"] ?? "" }

    var hasSecrets: Bool { !Self.secrets.isDisjoint(with: values.keys) || values["user"]?.contains(":") == true }

    // MARK: Use

    /// Fills in the flags that have no value yet.
    func apply(to flags: inout GlobalFlags) throws(CommandError) {
        let given = Set(flags.values.keys)
        let open = Self.groups.filter { given.isDisjoint(with: $0) }.joined()
        for field in GlobalFlags.fields where open.contains(field.name) {
            guard let text = values[field.name] else { continue }
            do {
                try field.set(&flags, text)
            } catch {
                throw CommandError(.error, "context \(GoText.quote(name)): \(field.name): \(error)")
            }
        }
    }

    /// Whether all these endpoints are in the context. Its user and certificates are not meant for other servers.
    func covers(_ endpoints: [String]) -> Bool {
        let own = Set(self.endpoints.map(Endpoint.place))
        return endpoints.allSatisfy { own.contains(Endpoint.place($0)) }
    }

    /// Another spelling of an endpoint, such as one without `https://`, must not send credentials in plain text.
    func requireTLS(of given: [String], hasOptions: Bool) throws(CommandError) {
        func usesTLS(_ text: String) -> Bool? { (try? Endpoint(text))?.usesTLS(hasOptions: hasOptions) }
        for text in given where usesTLS(text) == false && !endpoints.contains(text) {
            let place = Endpoint.place(text)
            if let own = endpoints.first(where: { Endpoint.place($0) == place && usesTLS($0) == true }) {
                throw .badArguments("\(text) would get credentials without TLS; the context \(name) has \(own)")
            }
        }
    }

    // MARK: TOML

    init(name: String, _ table: TOMLTable) throws(ConfigurationError) {
        let known = Set(Self.groups.joined())
        var values: [String: String] = [:]
        for key in table.keys {
            guard let value = table[key] else { continue }
            guard known.contains(key) else {
                throw ConfigurationError(location: table.keyLocation(key), message: "a context has no \(key)")
            }
            switch value.content {
            case .string(let path) where Self.files.contains(key):
                values[key] = resolvePath(path, relativeTo: value.location.file)
            case .string(let text): values[key] = text
            case .boolean(let truth): values[key] = "\(truth)"
            case .array(let items):
                let texts = items.compactMap(\.string)
                guard texts.count == items.count else { fallthrough }
                values[key] =
                    key == "token-command"
                    ? texts.map(ShellWord.quoted).joined(separator: " ") : texts.joined(separator: ",")
            default:
                throw ConfigurationError(location: value.location, message: "\(key) cannot be \(value.typeName)")
            }
        }
        self.init(name: name, values: values)
    }

    /// The table for the file, with the fields in a fixed order.
    var toml: String {
        var text = "[context.\(TOMLText.key(name))]\n"
        for key in Self.groups.joined() {
            guard let value = values[key] else { continue }
            let shown =
                switch key {
                case "endpoints": "[" + endpoints.map(TOMLText.quoted).joined(separator: ", ") + "]"
                // Any other text could add lines to the file.
                case _ where key.hasPrefix("insecure") && ["true", "false"].contains(value): value
                default: TOMLText.quoted(value)
                }
            text += "\(key) = \(shown)\n"
        }
        return text
    }
}
