// Members compare their plugins. Each sends the others one line for each binding:
//
//     freeze mode=enforce order=1000 files=0123456789abcdef match=… configuration=… secrets=4d2a limits=…
//
// Hexadecimal values are the first digits of SHA-256 hashes. For secrets only 16 bits are sent: enough to notice a
// change, and too few to test guesses. A later version may add aspects; only aspects that both sides know are compared.
//
// A member with secret prefixes adds the line `plugins.secret-prefixes prefixes=…`. No plugin can have this id, so
// members that do not know the line ignore it.

import CMoonraftLua
import MoonraftText

extension PluginSet {
    /// The bindings, for the audit record of a change. The digest of a configuration does not depend on its secrets.
    package var auditedBindings: JSONValue {
        .array(
            plugins.map { plugin in
                .object([
                    ("id", .string(plugin.id)), ("name", .string(plugin.manifest.name)),
                    ("version", .string(plugin.version)), ("mode", .string(plugin.mode.rawValue)),
                    ("digest", .string(plugin.package.digest)),
                    ("configuration", .string(plugin.configurationDigest.values)),
                ])
            })
    }

    /// The lines for the other members. Shared plugins need none, and shadows decide nothing.
    package var fingerprints: [String] {
        let lines = own.filter { $0.shadowOf == nil }.map(\.fingerprint).sorted()
        // Without prefixes there is no line, so this member agrees with members of versions that lack this setting.
        if environment.secrets.isEmpty { return lines }
        let prefixes = Set(environment.secrets.prefixes.map { Hex.encode($0) }).sorted().joined(separator: ",")
        return lines + ["\(PluginComparison.secretPrefixes) prefixes=\(ConfigurationDigest.short(prefixes))"]
    }
}

extension LoadedPlugin {
    /// Everything that influences whom its `authn` hook accepts.
    var loginFingerprint: String {
        configurationDigest.fingerprint(withCode: [package] + libraries.map(\.package))
    }

    /// Everything that influences the decisions of this binding.
    package var fingerprint: String {
        func list<Items: Sequence>(_ name: String, _ items: Items?) -> String where Items.Element == String {
            items.map { "\(name): \($0.sorted())" } ?? ""
        }
        let match = [
            list("prefixes", self.match.prefixes.map { $0.map(Hex.encode) }),
            list("rpcs", self.match.rpcs.map { rpcs in RPCKind.allCases.filter(rpcs.contains).map { "\($0.name)" } }),
            list("users", self.match.users), list("roles", self.match.roles),
            list("stages", self.match.stages.map { $0.map(\.rawValue) }),
            list("leader", self.match.leader.map { ["\($0)"] }),
        ]
        let limits =
            PluginHook.mayOpen.map { "\(failurePolicy($0))" } + ["\(instructions) \(nanoseconds) \(memory)"]
            + (binding.toleratesExisting ? ["tolerant"] : [])
        let aspects = [
            ("mode", mode.rawValue), ("order", "\(order)"),
            (
                "files",
                libraries.isEmpty
                    ? String(package.digest.dropFirst("sha256:".count).prefix(16))
                    : ConfigurationDigest.short(codeDigests.joined())
            ),
            ("match", ConfigurationDigest.short(match.joined(separator: "\n"))),
            ("configuration", configurationDigest.values), ("secrets", configurationDigest.secrets),
            ("limits", ConfigurationDigest.short(limits.joined(separator: " "))),
        ]
        return "\(id) " + aspects.map { "\($0.0)=\($0.1)" }.joined(separator: " ")
    }
}

/// Compares the plugins of two members.
package enum PluginComparison {
    fileprivate static let secretPrefixes = "plugins.secret-prefixes"

    /// The differences, one string for each plugin: `freeze: files, mode (enforce here, audit there)`. The other side
    /// is not trusted, so only its names and numbers are shown.
    package static func differences(here: [String], there: [String]) -> [String] {
        let here = parse(here)
        let there = parse(there)
        return Set(here.keys).union(there.keys).sorted().compactMap { id in
            switch (here[id], there[id]) {
            case (let ours?, let theirs?):
                let aspects = ours.keys.sorted().compactMap { aspect -> String? in
                    guard let mine = ours[aspect], let other = theirs[aspect], mine != other else { return nil }
                    return isShown(aspect, other) ? "\(aspect) (\(mine) here, \(other) there)" : aspect
                }
                return aspects.isEmpty ? nil : "\(id): \(aspects.joined(separator: ", "))"
            // A binding in mode `off` is equivalent to none.
            case (let ours?, nil): return ours["mode"] == PluginMode.off.rawValue ? nil : "\(id): only here"
            case (nil, let theirs?): return theirs["mode"] == PluginMode.off.rawValue ? nil : "\(id): only there"
            case (nil, nil): return nil
            }
        }
    }

    /// The aspects of each binding that is not off, by its id.
    package static func bindings(_ lines: [String]) -> [String: [String: String]] {
        parse(lines).filter { $0.key != secretPrefixes && $0.value["mode"] != PluginMode.off.rawValue }
    }

    private static func isShown(_ aspect: String, _ value: String) -> Bool {
        aspect == "mode" && PluginMode(rawValue: value) != nil || aspect == "order" && Int(value) != nil
    }

    private static func parse(_ lines: [String]) -> [String: [String: String]] {
        var plugins: [String: [String: String]] = [:]
        for line in lines {
            let words = line.split(separator: " ")
            guard let id = words.first.map(String.init), PluginName.isValid(id) || id == secretPrefixes else {
                continue
            }
            var aspects: [String: String] = [:]
            for word in words.dropFirst() {
                let pair = word.split(separator: "=", maxSplits: 1)
                if pair.count == 2 { aspects[String(pair[0])] = String(pair[1]) }
            }
            plugins[id] = aspects
        }
        return plugins
    }
}
