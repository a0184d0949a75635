import MoonraftTOML

/// Reads etcd's own configuration file (`etcd --config-file etcd.conf.yml`) as a list of its flags.
///
/// The file is YAML or JSON. A section's keys are flags with a prefix (`peer-transport-security`: `cert-file` is
/// `--peer-cert-file`).
enum EtcdConfigurationFile {
    /// One key as if its flag had been given.
    struct Entry: Equatable {
        /// Without dashes.
        let flag: String
        /// The items of a list are joined by commas, as in flags.
        let text: String
        let location: TOMLLocation
        /// Whether the key is in a section about TLS.
        var isAboutSecurity = false
    }

    private static let sections: [String: String] = [
        "client-transport-security": "", "peer-transport-security": "peer-", "discovery-config": "discovery-",
        "socket-options": "socket-",
    ]

    static func parse(text: String, file: String, table: SettingTable = .core) throws(ConfigurationError) -> [Entry] {
        var entries: [Entry] = []
        for pair in try pairs(of: YAMLDocument.parse(text: text, file: file)) {
            guard let prefix = sections[name(pair)] else {
                entries.append(try entry(name(pair), pair.value, at: pair.location, table))
                continue
            }
            let isAboutSecurity = name(pair).hasSuffix("-security")
            for pair in try pairs(of: pair.value) {
                var entry = try Self.entry(flag(name(pair), prefix: prefix), pair.value, at: pair.location, table)
                entry.isAboutSecurity = isAboutSecurity
                entries.append(entry)
            }
        }
        return entries
    }

    /// The pairs of the file or of a section, which may be empty.
    private static func pairs(of node: YAMLNode?) throws(ConfigurationError) -> [YAMLNode.Pair] {
        guard let node, !node.isNull else { return [] }
        guard let pairs = node.pairs else {
            throw ConfigurationError(
                location: node.location, message: "expected keys with values, such as \"name: value\"")
        }
        return pairs
    }

    /// etcd ignores the case of keys.
    private static func name(_ pair: YAMLNode.Pair) -> String { pair.key.lowercased() }

    /// The flag that a key of a section corresponds to.
    private static func flag(_ key: String, prefix: String) -> String {
        switch key {
        case "allowed-cn", "allowed-hostname": return (prefix.isEmpty ? "client-" : prefix) + "cert-" + key
        default: return prefix + key
        }
    }

    private static func entry(_ flag: String, _ value: YAMLNode, at location: TOMLLocation, _ table: SettingTable)
        throws(ConfigurationError)
        -> Entry
    {
        let items = value.items.filter { !$0.isNull && $0.pairs?.isEmpty != true }
        let scalars = items.compactMap(\.scalar)
        if scalars.count == items.count {
            return Entry(
                flag: flag, text: scalars.map { text($0, for: flag, table) }.joined(separator: ","), location: location)
        }
        guard table.byFlag[flag] == nil, !EtcdFlags.isKnown(flag) else {
            throw ConfigurationError(location: location, message: "\(flag): expected a value or a list of values")
        }
        // An unknown key may hold anything, such as anchors for other keys. It only gets a warning.
        return Entry(flag: flag, text: "...", location: location)
    }

    /// A scalar as its flag takes it. The flag's type decides: `no` is false for `pre-vote`, and a name for `name`.
    private static func text(_ scalar: YAMLNode.Scalar, for flag: String, _ table: SettingTable) -> String {
        let kind = EtcdFlags.rulesByName[flag]?.isBoolean == true ? .boolean : table.byFlag[flag]?.kind
        switch kind {
        case .boolean:
            return booleans[scalar.text.lowercased()].map(String.init) ?? scalar.text
        case .integer, .duration, .size, .quota:
            return scalar.integer.map(String.init) ?? scalar.text
        default:
            return scalar.text
        }
    }

    /// The Boolean literals of YAML 1.1.
    private static let booleans = [
        "true": true, "yes": true, "y": true, "on": true, "false": false, "no": false, "n": false, "off": false,
    ]
}
