import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftTOML

/// The keys, values and caller with which the patterns run.
package struct PatternSample {
    package var prefix = "/"
    /// The rest of the key.
    package var name = "sample"
    package var value = Array(#"{"name":"sample"}"#.utf8)
    /// The value of an update.
    package var newValue = Array(#"{"name":"changed"}"#.utf8)
    package var identity = PluginIdentity()
    /// What the store has at the start.
    package var keys: [(key: [UInt8], value: [UInt8])] = []
    /// Seconds since 1970.
    package var time = PluginClock.system.now()
    /// How many keys the client puts within one second, to reach the limits before it releases a lock or a lease.
    package var burst = 1_000

    package init() {}
}

/// Runs the patterns of real clients against plugins, without a node (`plugin patterns`).
package struct PatternCheck {
    package struct Outcome {
        /// The first step whose result is not what the client needs, and why. Nil if the pattern works.
        package var problem: String?
        /// Whether any hook has run. If not, the run has shown nothing.
        package var hasAskedPlugins = false
        /// Whether a write of the burst was rejected; nil if there was no burst.
        package var hasReachedLimit: Bool?
    }

    private let bindings: [PluginBinding]
    private let folder: String
    private let environment: PluginEnvironment

    /// - Parameters:
    ///   - package: the directory of a plugin, to run only its bindings as a ``PolicyTrial`` does. Nil for all bindings.
    ///   - tables: `[[plugin]]` tables. They are enforced whatever their mode, unless that is `off`.
    ///   - folder: the directory of the packages that they name.
    package init(package: String?, tables: [TOMLTable], folder: String, environment: PluginEnvironment) throws {
        if let path = package {
            let package = try PluginPackage(directory: path)
            let manifest = try PluginManifest(package)
            let named = try PolicyTrial.bindings(of: manifest, in: tables)
            let used = try named.isEmpty ? PolicyTrial.defaultBindings(package, manifest) : named
            bindings = used.map { $0.enforced(with: package.directory) }
        } else {
            bindings = try PluginBinding.parse(tables).filter { $0.mode != .off && $0.shadowOf == nil }
                .map { $0.enforced(with: $0.directory(in: folder, environment)) }
        }
        guard !bindings.isEmpty else { throw PluginError(message: "the file binds no plugin") }
        self.folder = folder
        self.environment = environment
    }

    /// The prefixes that the plugins are meant for, as far as they show: those of `match` or of their rules, and those of `rules` in the
    /// configuration, where the bundled plugins have them.
    package func prefixes() throws(PluginError) -> [String] {
        let found = try load(PluginUnderTest.TestClock(PluginClock.system.now())).plugins.flatMap { plugin in
            let rules = plugin.binding.config?["rules"]?.array ?? []
            return plugin.prefixes.map { String(decoding: $0, as: UTF8.self) }
                + rules.compactMap { $0.table?["prefix"]?.string }
        }
        return Set(found.map { $0.isEmpty ? "/" : $0 }).sorted()
    }

    /// The names of the providers that the plugins ask.
    package func providers() throws(PluginError) -> [String] {
        try load(PluginUnderTest.TestClock(PluginClock.system.now())).plugins.flatMap(\.providers).map(\.name)
    }

    /// Runs a pattern on a new store. If it works and has a release, it runs again with a burst before the release.
    package func run(_ pattern: ClientPattern, _ sample: PatternSample) throws(PluginError) -> Outcome {
        let outcome = try run(pattern, sample, burstBefore: nil)
        guard outcome.problem == nil, outcome.hasAskedPlugins, sample.burst > 0,
            let release = pattern.steps.firstIndex(where: \.isRelease)
        else { return outcome }
        return try run(pattern, sample, burstBefore: release)
    }

    private func run(_ pattern: ClientPattern, _ sample: PatternSample, burstBefore: Int?) throws(PluginError)
        -> Outcome
    {
        let clock = PluginUnderTest.TestClock(sample.time)
        let store = FakeStore { clock.now }
        for (key, value) in sample.keys { store.put(key, value) }
        let chain = HookChain(try load(clock), storeView: store)
        var client = PatternClient(pattern, sample)
        var outcome = Outcome()
        for (index, step) in pattern.steps.enumerated() {
            // One request in a second stays below every rate limit.
            if outcome.hasReachedLimit == nil { clock.advance(1) }
            if index == burstBefore { outcome.hasReachedLimit = burst(sample, store, chain) }
            let execution = store.execute(client.request(step.request), sample.identity, through: chain)
            outcome.hasAskedPlugins = outcome.hasAskedPlugins || !execution.run.records.isEmpty
            guard let problem = client.receive(execution, of: step, store) else { continue }
            let circumstance = outcome.hasReachedLimit == nil ? "" : "after \(sample.burst) other writes in a second, "
            outcome.problem = "step \(index + 1): \(circumstance)\(step.request) \(problem)"
            break
        }
        return outcome
    }

    /// Returns whether a write was rejected. It continues after that, because another limit may be higher.
    private func burst(_ sample: PatternSample, _ store: FakeStore, _ chain: HookChain) -> Bool {
        let rejections = (0..<sample.burst).count { number in
            let put = PluginOp(
                kind: .put, key: Array("\(sample.prefix)\(sample.name)-\(number)".utf8), value: sample.value)
            return !store.execute(PluginRequest(rpc: .put, ops: [put]), sample.identity, through: chain).decision
                .isAllowed
        }
        return rejections > 0
    }

    /// Each run has its own set, so that no count of a plugin carries over.
    private func load(_ clock: PluginUnderTest.TestClock) throws(PluginError) -> PluginSet {
        var environment = environment
        environment.clock = PluginClock(now: { clock.now }, monotonic: { clock.monotonic })
        environment.rates = PluginRates()
        environment.openSink = { options throws(SinkError) in
            try MemorySink(options: options, target: MemorySink.Lines())
        }
        return try PluginSet(bindings: bindings, directory: folder, environment: environment)
    }
}
