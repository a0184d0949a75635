import MoonraftTOML
import Yams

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
    }

    private static let sections: [String: String] = [
        "client-transport-security": "", "peer-transport-security": "peer-", "discovery-config": "discovery-",
        "socket-options": "socket-",
    ]

    static func parse(text: String, file: String) throws(ConfigurationError) -> [Entry] {
        var entries: [Entry] = []
        for (key, value) in try pairs(of: YAMLDocument.parse(text: text, file: file), file: file) {
            guard let prefix = sections[name(key)] else {
                entries.append(try entry(name(key), value, at: TOMLLocation(file: file, key.mark)))
                continue
            }
            for (key, value) in try pairs(of: value, file: file) {
                entries.append(
                    try entry(flag(name(key), prefix: prefix), value, at: TOMLLocation(file: file, key.mark)))
            }
        }
        return entries
    }

    /// The pairs of the file or of a section, which may be empty.
    private static func pairs(of node: Node?, file: String) throws(ConfigurationError) -> [(key: Node, value: Node)] {
        guard let node, node.null == nil else { return [] }
        guard let mapping = node.mapping else {
            throw ConfigurationError(
                location: TOMLLocation(file: file, node.mark),
                message: "expected keys with values, such as \"name: value\"")
        }
        return mapping.mergedPairs
    }

    /// etcd ignores the case of keys.
    private static func name(_ key: Node) -> String { key.string?.lowercased() ?? "" }

    /// The flag that a key of a section corresponds to.
    private static func flag(_ key: String, prefix: String) -> String {
        switch key {
        case "allowed-cn", "allowed-hostname": return (prefix.isEmpty ? "client-" : prefix) + "cert-" + key
        default: return prefix + key
        }
    }

    private static func entry(_ flag: String, _ value: Node, at location: TOMLLocation) throws(ConfigurationError)
        -> Entry
    {
        let items = (value.sequence.map(Array.init) ?? [value]).filter { $0.null == nil && $0.mapping?.isEmpty != true }
        let scalars = items.compactMap(\.scalar)
        if scalars.count == items.count {
            return Entry(
                flag: flag, text: scalars.map { text($0, for: flag) }.joined(separator: ","), location: location)
        }
        guard CommandLineFlags.settings[flag] == nil, !EtcdFlags.isKnown(flag) else {
            throw ConfigurationError(location: location, message: "\(flag): expected a value or a list of values")
        }
        // An unknown key may hold anything, such as anchors for other keys. It only gets a warning.
        return Entry(flag: flag, text: "...", location: location)
    }

    /// A scalar as its flag takes it. The flag's type decides: `no` is false for `pre-vote`, and a name for `name`.
    private static func text(_ scalar: Node.Scalar, for flag: String) -> String {
        let kind = EtcdFlags.rulesByName[flag]?.isBoolean == true ? .boolean : CommandLineFlags.settings[flag]?.kind
        switch kind {
        case .boolean:
            return booleans[scalar.string.lowercased()].map(String.init) ?? scalar.string
        case .integer, .duration, .size, .quota:
            // Unlike Yams, etcd has no numbers in base 60.
            guard !scalar.string.utf8.contains(UInt8(ascii: ":")) else { return scalar.string }
            // Templates write large numbers as `4.294967296e+09`.
            let number = Int.construct(from: scalar) ?? Double.construct(from: scalar).flatMap { Int(exactly: $0) }
            return number.map(String.init) ?? scalar.string
        default:
            return scalar.string
        }
    }

    /// The Boolean literals of YAML 1.1.
    private static let booleans = [
        "true": true, "yes": true, "y": true, "on": true, "false": false, "no": false, "n": false, "off": false,
    ]
}
