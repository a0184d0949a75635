import MoonraftTOML

/// Keys that one binding computes from other keys, such as an index or a total.
package struct DerivedPrefix: Sendable, Equatable {
    /// The longest prefix or source, in bytes.
    static let maxBytes = 256

    package let prefix: [UInt8]
    package let sources: [[UInt8]]
    /// The name of the job that rebuilds it.
    package let job: String
    /// Changes with the code and the configuration of the binding, and so with what it computes.
    package let fingerprint: String
}

/// Whether a derived prefix agrees with its sources.
package enum DerivedState: String, Sendable {
    /// Its job is running.
    case building
    case ready
    /// It may be wrong, and its job has not begun yet.
    case stale
}

extension DerivedPrefix {
    /// The derived prefixes of a binding.
    ///
    /// - Throws: if the binding could not keep them right.
    static func all(
        of binding: PluginBinding, _ manifest: PluginManifest, configuration: LuaValue, fingerprint: String
    ) throws(ConfigurationError) -> [DerivedPrefix] {
        let all = manifest.derived.map { declaration in
            DerivedPrefix(
                prefix: declaration.prefix.resolved(in: configuration),
                sources: declaration.sources.map { $0.resolved(in: configuration) }, job: declaration.job,
                fingerprint: fingerprint)
        }
        if let problem = problem(of: all, match: manifest.match.overridden(by: binding.match)) {
            throw ConfigurationError(location: binding.location, message: "plugin \"\(binding.id)\": \(problem)")
        }
        return all
    }

    private static func problem(of all: [DerivedPrefix], match: PluginMatch) -> String? {
        if all.isEmpty { return nil }
        guard match.rpcs == nil, match.users == nil, match.roles == nil else {
            return "it must see every write to its sources, so its match cannot name rpcs, users or roles"
        }
        let sources = all.flatMap(\.sources)
        guard (all.map(\.prefix) + sources).allSatisfy({ (1...maxBytes).contains($0.count) }) else {
            return "a derived prefix or a source has 1 to \(maxBytes) bytes"
        }
        for (position, derived) in all.enumerated() {
            // A hook does not see its own writes, so none of its derived prefixes can be a source of another.
            let others = sources + all[..<position].map(\.prefix) + [ScriptCall.keyPrefix]
            if let other = KeyMatch.firstPrefix(of: others, overlapping: [derived.prefix]) {
                return
                    "the derived prefix \"\(HookScope.shown(derived.prefix))\" overlaps \"\(HookScope.shown(other))\""
            }
        }
        return nil
    }
}
