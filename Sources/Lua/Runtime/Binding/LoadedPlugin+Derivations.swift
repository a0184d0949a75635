import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine
import MoonraftTOML

extension LoadedPlugin {
    /// Its derived prefixes, grouped by the job that builds them.
    package var derivations: [Derivation] {
        Dictionary(grouping: derived, by: \.job).sorted { $0.key < $1.key }.map { job, prefixes in
            Derivation(
                job: "\(id)/\(job)", prefixes: prefixes.map(\.prefix), sources: prefixes.flatMap(\.sources),
                fingerprint: prefixes[0].runFingerprint(plugin: id))
        }
    }
}

extension DerivedPrefix {
    fileprivate func runFingerprint(plugin: String) -> Derivation.Fingerprint {
        Array("\(plugin)/\(job)@\(fingerprint)".utf8)
    }

    /// - Parameter plugin: the id of its binding.
    package func state(in table: TimerTable, plugin: String) -> DerivedState {
        DerivedState(table["\(plugin)/\(job)"], runFingerprint(plugin: plugin))
    }
}

extension DerivedState {
    fileprivate init(_ last: TimerState?, _ fingerprint: Derivation.Fingerprint) {
        if let run = last?.job, run.derivation?.fingerprint == fingerprint, !run.isOutdated, !run.isCancelled {
            self = last?.cursor == nil ? .ready : .building
        } else {
            self = .stale
        }
    }
}

extension Derivation {
    /// While writes keep bypassing the hook, a rebuild begins at most this often.
    private static let minRebuildIntervalMilliseconds: UInt64 = 1000

    package func state(in table: TimerTable) -> DerivedState { DerivedState(table[job], fingerprint) }

    /// Why its job must not run; nil unless a prefix has keys of clients.
    package func obstacle(in table: TimerTable, _ store: MVCCStore) -> JobState.Finding? {
        occupiedPrefix(in: table) { store.total(below: $0).keys }.map { prefix in
            JobState.Finding(key: prefix, text: Self.obstacleText(prefix))
        }
    }

    static func obstacleText(_ prefix: [UInt8]) -> String {
        "the derived prefix \"\(HookScope.shown(prefix))\" has keys that the plugin has not written; "
            + "choose another prefix, or delete them"
    }

    /// What must still hold when a run begins and claims its prefixes. Call it before ``obstacle(in:_:)``.
    package func claimConditions(in table: TimerTable, _ store: MVCCStore) -> [TrackedRead] {
        unclaimedPrefixes(in: table).map { prefix in
            let total = store.total(below: prefix)
            return TrackedRead(
                prefix, KeyInterval(prefix: prefix).rangeEnd, .size(keys: total.keys, bytes: total.bytes))
        }
    }

    /// What the leader does about the job.
    package enum Action: Sendable {
        /// Goes on with the present run, if there is one.
        case proceed
        case wait
        case rebuild
    }

    /// - Parameter now: milliseconds since 1970.
    package func action(after last: TimerState?, now: Int64) -> Action {
        guard let last, let run = last.job, run.derivation?.fingerprint == fingerprint else { return .rebuild }
        guard run.isOutdated else { return .proceed }
        // The clock of an earlier leader may have been ahead.
        return (now &- last.startedAt).magnitude < Self.minRebuildIntervalMilliseconds ? .wait : .rebuild
    }
}

extension MVCCStore {
    fileprivate func total(below prefix: [UInt8]) -> LiveTotal {
        prefix.withUnsafeBytes { key in
            KeyInterval(prefix: prefix).rangeEnd.withUnsafeBytes { total(key: key, rangeEnd: $0) }
        }
    }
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
                let names = [derived.prefix, other].map { String(decoding: $0, as: UTF8.self) }
                return "the derived prefix \"\(names[0])\" overlaps \"\(names[1])\""
            }
        }
        return nil
    }
}
