import MoonraftText

/// The settings that restrict access. Other names that have no effect cause a warning, because etcd accepts them too. A name
/// that is meant for one of these stops the start, because the member would be less safe than its operator believes.
enum Restrictions {
    static let keys = [
        "client-tls.client-cert-auth", "client-tls.trusted-ca-file", "client-tls.crl-file",
        "client-tls.allowed-names", "client-tls.allowed-hostnames",
        "peer-tls.client-cert-auth", "peer-tls.trusted-ca-file", "peer-tls.crl-file",
        "peer-tls.allowed-names", "peer-tls.allowed-hostnames",
        "tls.min-version", "tls.cipher-suites", "auth.token-ttl", "auth.users-file",
        "clients.hosts", "clients.json-gateway", "plugins.secret-prefixes",
    ]

    /// Names that are right only inside a section of etcd's file, in the TOML file, or in etcd 3.3.
    private static let misplacedKeys = [
        "allowed-cn", "allowed-hostname", "crl-file", "ca-file", "peer-ca-file", "auth", "client-tls", "peer-tls",
    ]
    private static let etcdSections = ["client-transport-security", "peer-transport-security"]
    private static let variablePrefixes = ["MOONRAFT_CLIENT_TLS_", "MOONRAFT_PEER_TLS_", "MOONRAFT_TLS_"]
    private static let maxTypos = 2

    /// Whether an unknown key at the top of etcd's file is meant to restrict access.
    static func isMeant(byKey key: String, _ table: SettingTable) -> Bool {
        let key = key.replacing("_", with: "-")
        let flags = keys.compactMap { table.byKey[$0]?.flagName }
        return misplacedKeys.contains(key) || resembles(key, keys + flags + etcdSections)
    }

    /// The same for an unknown environment variable.
    static func isMeant(byVariable name: String, _ table: SettingTable) -> Bool {
        // Kubernetes sets such variables for each service.
        let isOfService = name.firstRange(of: "_PORT") != nil || name.hasSuffix("_SERVICE_HOST")
        let variables = keys.flatMap { table.byKey[$0]?.environmentNames ?? [] }
        return !isOfService && (variablePrefixes.contains(where: name.hasPrefix) || resembles(name, variables))
    }

    private static func resembles(_ name: String, _ known: [String]) -> Bool {
        EditDistance.nearest(to: name, among: known).map { EditDistance.between($0, name) <= maxTypos } ?? false
    }
}
