import MoonraftTOML
import MoonraftText

/// A group of host functions that a plugin only gets if its manifest lists it.
package enum PluginCapability: String, CaseIterable, Sendable {
    case kvRead = "kv.read"
    /// Follows from `writes` or `derived`.
    case kvWrite = "kv.write"
    case metrics
    case fileAppend = "file.append"
    case network
    case store
    case state
    case jwt
    case bcrypt
    /// Follows from `providers`.
    case providers
}

extension Set<PluginCapability> {
    /// Whether a plugin with these capabilities gets a function that needs `capability`.
    ///
    /// Sinks to files and to other systems share their functions. `sink.open` distinguishes them.
    func permits(_ capability: PluginCapability?) -> Bool {
        guard let capability else { return true }
        return contains(capability) || (capability == .fileAppend && contains(.network))
    }
}

/// Whether a failing hook stops the request.
package enum FailurePolicy: String, Sendable { case closed, open }

/// `plugin.toml`, checked.
package struct PluginManifest: Sendable {
    package let name: String
    package let version: String
    package let summary: String
    package let entry: String
    package let hooks: HookSet
    /// Those of ``hooks`` in whose place it has rules.
    package let ruleHooks: HookSet
    package let capabilities: Set<PluginCapability>
    package let priority: Int
    package let isCritical: Bool
    package let match: PluginMatch
    package let budget: PluginBudget
    package let failure: [PluginHook: FailurePolicy]
    package let config: [(name: String, schema: ConfigSchema)]
    package let metrics: [MetricDeclaration]
    /// The prefixes below which the plugin may add writes, besides the derived ones.
    package let writes: [[UInt8]]
    package let derived: [DerivedDeclaration]
    /// The names of the other systems that it asks. The binding says where they are.
    package let providers: [String]
    /// Whether the reads of its admission hooks must still hold at apply. Those of procedures, timers and jobs always must.
    package let tracksReads: Bool
    package let procedures: [String]
    /// What the procedures, timers and jobs do, for people. By `procedures.NAME`, `timers.NAME` or `jobs.NAME`.
    package let help: [String: String]
    package let timers: [String: TimerSchedule]
    package let jobs: [String: JobSchedule]
    /// Whether the package only has code for other plugins.
    package let isLibrary: Bool
    /// The names of the libraries whose modules it may require.
    package let libraries: [String]
    /// One line for each procedure, timer and job, with its `help`.
    package let scriptDescriptions: [(kind: String, text: String)]

    /// The maximum number of procedures, of timers and of jobs.
    static let maxScripts = 64
    static let maxLibraries = 16
    static let maxProviders = 8
    package static let fileName = "plugin.toml"
    static let defaultPriority = 1000

    /// Reads the `plugin.toml` of a package.
    ///
    /// - Throws: the first error with its location.
    init(fileOf package: PluginPackage) throws(PluginError) {
        let path = "\(package.directory)/\(Self.fileName)"
        guard let file = package.file(Self.fileName) else { throw PluginError(file: path, message: "no such file") }
        let text: String
        do { text = try TextFile.text(file.bytes) } catch { throw PluginError(file: path, message: "\(error)") }
        do {
            try self.init(try TOMLDocument.parse(text: text, file: path), package: package)
        } catch {
            throw PluginError(error)
        }
    }

    /// - Parameter text: stands for the `declare` of a plugin in one file, so its lines mean nothing to the author.
    init(_ package: PluginPackage, declaring text: String) throws(PluginError) {
        do {
            try self.init(try TOMLDocument.parse(text: text, file: ""), package: package)
        } catch {
            throw PluginError(file: package.directory, message: error.message)
        }
    }

    /// The hooks and the kinds of rules, as the manifest lists them.
    package var hookNames: [String] {
        hooks.subtracting(.scripts).hooks.map { hook in
            Rule.Kind.allCases.first { $0.hook == hook && ruleHooks.contains(hook) }?.rawValue ?? hook.name
        }
    }

    private init(_ table: TOMLTable, package: PluginPackage) throws(ConfigurationError) {
        let reader = TOMLReader(table, path: "")
        try reader.allow([
            "name", "version", "api", "summary", "entry", "hooks", "capabilities", "priority", "critical", "match",
            "budget", "failure", "config", "metrics", "writes", "reads", "procedures", "timers", "jobs", "library",
            "requires", "derived", "providers",
        ])
        name = try reader.requiredString("name")
        guard name == package.name else {
            throw reader.error("name", "\"\(name)\" is not the name of the directory, \"\(package.name)\"")
        }
        version = try reader.requiredString("version")
        guard !version.isEmpty, version.utf8.count <= 64 else {
            throw reader.error("version", "must have 1 to 64 bytes")
        }
        let api = try reader.requiredString("api")
        guard api == "1" else { throw reader.error("api", "this host has version \"1\" of the API, not \"\(api)\"") }
        summary = try reader.string("summary") ?? ""
        entry = try reader.string("entry") ?? "init.lua"
        guard package.file(entry) != nil else { throw reader.error("entry", "the package has no file \(entry)") }
        procedures = try Self.scriptNames(reader, "procedures")
        for name in procedures { try reader.table("procedures")?.table(name)?.allow(["help"]) }
        var help: [String: String] = [:]
        for kind in ["procedures", "timers", "jobs"] {
            for name in try Self.scriptNames(reader, kind) {
                help["\(kind).\(name)"] = try reader.table(kind)?.table(name)?.string("help")
            }
        }
        self.help = help
        timers = try TimerSchedule.all(in: try reader.table("timers"))
        jobs = try Self.jobs(reader, beside: timers)
        scriptDescriptions =
            try Self.descriptions(reader, "procedure") + Self.descriptions(reader, "timer")
            + Self.descriptions(reader, "job")
        isLibrary = try reader.boolean("library") ?? false
        libraries = try Self.libraries(reader, isLibrary: isLibrary)
        let scripts: HookSet = [
            procedures.isEmpty ? [] : .procedure, timers.isEmpty ? [] : .timer, jobs.isEmpty ? [] : .job,
        ]
        hooks = isLibrary ? [] : try Self.hooks(reader, besides: scripts)
        let names = try reader.strings("hooks") ?? []
        ruleHooks = HookSet(names.compactMap { Rule.Kind(rawValue: $0.text)?.hook.set })
        writes = try reader.strings("writes")?.map { Array($0.text.utf8) } ?? []
        config = try Self.entries(reader, "config") { name, table throws(ConfigurationError) in
            (name, try ConfigSchema.parse(table))
        }
        derived = try DerivedDeclaration.all(in: reader, jobs: Array(jobs.keys), config: config)
        let addsWrites = writes.count + derived.count > 0
        providers = try Self.providers(reader)
        let listed = try Self.capabilities(reader).union(providers.isEmpty ? [] : [.providers])
            .union(ruleHooks.isEmpty ? [] : [.kvRead])
        if !addsWrites && listed.contains(.kvWrite) {
            throw reader.error("capabilities", "\"kv.write\" needs writes, the prefixes that the plugin may write")
        }
        capabilities = addsWrites ? listed.union([.kvWrite]) : listed
        switch try reader.string("reads") {
        case nil: tracksReads = addsWrites || listed.contains(.kvRead)
        case "tracked"?: tracksReads = true
        case "untracked"? where !ruleHooks.isEmpty: throw reader.error("reads", "the reads of rules are always tracked")
        case "untracked"?: tracksReads = false
        case let other?: throw reader.error("reads", "expected \"tracked\" or \"untracked\", found \"\(other)\"")
        }
        let hasMutatingHook = hooks.contains(.admitMutate)
        let followsWrites = tracksReads && hasMutatingHook
        if !derived.isEmpty, !followsWrites {
            throw reader.error("derived", "needs the hook admit_mutate with tracked reads")
        }
        priority = try reader.integer("priority") ?? Self.defaultPriority
        isCritical = try reader.boolean("critical") ?? false
        match = try PluginMatch.parse(try reader.table("match"))
        budget = try PluginBudget.parse(try reader.table("budget"))
        failure = try Self.failure(try reader.table("failure"))
        metrics = try Self.entries(reader, "metrics", Self.metric)
        guard metrics.count <= 64 else { throw reader.error("metrics", "more than 64 metrics") }
    }

    /// Reads the tables `[KEY.NAME]`.
    private static func entries<Entry>(
        _ reader: TOMLReader, _ key: String, _ read: (String, TOMLReader) throws(ConfigurationError) -> Entry
    ) throws(ConfigurationError) -> [Entry] {
        guard let tables = try reader.table(key) else { return [] }
        var entries: [Entry] = []
        for name in tables.table.keys {
            if let table = try tables.table(name) { entries.append(try read(name, table)) }
        }
        return entries
    }

    private static func jobs(_ reader: TOMLReader, beside timers: [String: TimerSchedule]) throws(ConfigurationError)
        -> [String: JobSchedule]
    {
        guard let tables = try reader.table("jobs") else { return [:] }
        var jobs: [String: JobSchedule] = [:]
        for name in tables.table.keys {
            // Both keep their state under this name.
            guard timers[name] == nil else { throw tables.error(name, "a timer has this name too") }
            if let table = try tables.table(name) { jobs[name] = try JobSchedule(table) }
        }
        return jobs
    }

    private static func providers(_ reader: TOMLReader) throws(ConfigurationError) -> [String] {
        let names = try reader.strings("providers")?.map(\.text) ?? []
        guard names.allSatisfy(PluginName.isValid) else { throw reader.error("providers", PluginName.rule) }
        guard names.count <= maxProviders else { throw reader.error("providers", "more than \(maxProviders)") }
        return Set(names).sorted()
    }

    private static func libraries(_ reader: TOMLReader, isLibrary: Bool) throws(ConfigurationError) -> [String] {
        if isLibrary,
            let key = ["hooks", "procedures", "timers", "jobs", "requires", "capabilities", "writes", "providers"]
                .first(where: {
                    reader.table[$0] != nil
                })
        {
            throw reader.error(
                key, "a library has only code, which runs with the rights of the plugin that requires it")
        }
        let names = try reader.strings("requires")?.map(\.text) ?? []
        guard names.allSatisfy(PluginName.isValid) else { throw reader.error("requires", PluginName.rule) }
        guard names.count <= maxLibraries else { throw reader.error("requires", "more than \(maxLibraries)") }
        return Set(names).sorted()
    }

    /// The names of the tables `[procedures.NAME]`, `[timers.NAME]` or `[jobs.NAME]`.
    private static func scriptNames(_ reader: TOMLReader, _ key: String) throws(ConfigurationError) -> [String] {
        guard let table = try reader.table(key) else { return [] }
        for name in table.table.keys where !PluginName.isValid(name) { throw table.error(name, PluginName.rule) }
        guard table.table.keys.count <= maxScripts else { throw reader.error(key, "more than \(maxScripts)") }
        return Array(table.table.keys)
    }

    private static func descriptions(_ reader: TOMLReader, _ kind: String) throws(ConfigurationError)
        -> [(kind: String, text: String)]
    {
        guard let scripts = try reader.table(kind + "s") else { return [] }
        return try scripts.table.keys.map { name throws(ConfigurationError) in
            (kind, try scripts.table(name)?.string("help").map { "\(name): \($0)" } ?? name)
        }
    }

    /// The names of its procedures, timers or jobs.
    package func scripts(_ hook: PluginHook) -> [String] {
        hook == .timer ? timers.keys.sorted() : hook == .job ? jobs.keys.sorted() : procedures
    }

    /// Whether it has the procedure, timer or job.
    func declares(_ script: ScriptCall) -> Bool {
        switch script.hook {
        case .timer: timers[script.function] != nil
        case .job: jobs[script.function] != nil
        default: procedures.contains(script.function)
        }
    }

    private static func hooks(_ reader: TOMLReader, besides scripts: HookSet) throws(ConfigurationError) -> HookSet {
        guard let names = try reader.strings("hooks") ?? (scripts.isEmpty ? nil : []) else {
            throw ConfigurationError(location: reader.table.location, message: "hooks is missing")
        }
        for kind in Rule.Kind.allCases where Set(names.map(\.text)).isSuperset(of: [kind.rawValue, kind.hook.name]) {
            throw reader.error("hooks", "a plugin has either \(kind.rawValue) or \(kind.hook.name), not both")
        }
        var hooks = scripts
        for (name, location) in names {
            guard let hook = PluginHook(name: name) ?? Rule.Kind(rawValue: name)?.hook else {
                let hint = suggestion(name, PluginHook.ofEntryTable.map(\.name)) { "\"\($0)\"" }
                throw ConfigurationError(
                    location: location, message: "hooks: \"\(name)\" is not a hook\(hint)")
            }
            guard !hooks.contains(hook) else {
                throw ConfigurationError(location: location, message: "hooks: \"\(name)\" is listed twice")
            }
            hooks.insert(hook.set)
        }
        return hooks
    }

    private static func capabilities(_ reader: TOMLReader) throws(ConfigurationError) -> Set<PluginCapability> {
        var capabilities: Set<PluginCapability> = []
        for (name, location) in try reader.strings("capabilities") ?? [] {
            guard let capability = PluginCapability(rawValue: name) else {
                let known = PluginCapability.allCases.map(\.rawValue).joined(separator: ", ")
                throw ConfigurationError(
                    location: location, message: "capabilities: \"\(name)\" is unknown; there are \(known)")
            }
            capabilities.insert(capability)
        }
        return capabilities
    }

    package static func failure(_ reader: TOMLReader?) throws(ConfigurationError) -> [PluginHook: FailurePolicy] {
        var policies: [PluginHook: FailurePolicy] = [:]
        guard let reader else { return policies }
        try reader.allow(PluginHook.requestHooks.map(\.name) + [PluginHook.audit.name])
        for key in reader.table.keys {
            guard let text = try reader.string(key), let hook = PluginHook(name: key) else { continue }
            guard let policy = FailurePolicy(rawValue: text) else {
                throw reader.error(key, "expected \"closed\" or \"open\", found \"\(text)\"")
            }
            guard policy == .closed || PluginHook.mayOpen.contains(hook) else {
                throw reader.error(key, "\(key) is always closed")
            }
            policies[hook] = policy
        }
        return policies
    }

    private static func metric(_ name: String, _ reader: TOMLReader) throws(ConfigurationError) -> MetricDeclaration {
        try reader.allow(["type", "help", "labels", "buckets", "max_series", "every_member"])
        func fail(_ message: String) -> ConfigurationError {
            ConfigurationError(location: reader.table.location, message: "\(reader.path): \(message)")
        }
        guard isMetricName(name, maximum: 100) else {
            throw fail("metric names are a-z, 0-9 and '_', and start with a letter")
        }
        guard !name.hasPrefix("plugin_") else { throw fail("names that begin with plugin_ belong to the host") }
        let kindName = try reader.requiredString("type")
        guard let kind = MetricDeclaration.Kind(rawValue: kindName) else {
            throw reader.error("type", "expected \"counter\", \"gauge\" or \"histogram\", found \"\(kindName)\"")
        }
        guard kind != .counter || name.hasSuffix("_total") else { throw fail("a counter's name ends in _total") }
        let labels = try reader.strings("labels") ?? []
        guard labels.count <= 8 else { throw reader.error("labels", "more than 8 labels") }
        for (label, location) in labels {
            guard isMetricName(label, maximum: 64), label != "plugin", label != "le" else {
                throw ConfigurationError(
                    location: location, message: "\(reader.name("labels")): \"\(label)\" cannot be a label")
            }
        }
        guard Set(labels.map(\.text)).count == labels.count else { throw reader.error("labels", "a label is repeated") }
        var buckets: [Double] = []
        for item in try reader.array("buckets") ?? [] {
            guard let bound = item.float ?? item.integer.map(Double.init), bound.isFinite,
                bound > buckets.last ?? -.infinity
            else {
                throw ConfigurationError(
                    location: item.location, message: "\(reader.name("buckets")): expected ascending numbers")
            }
            buckets.append(bound)
        }
        guard buckets.count <= 32 else { throw reader.error("buckets", "more than 32 buckets") }
        if kind != .histogram && !buckets.isEmpty { throw reader.error("buckets", "only a histogram has buckets") }
        if kind == .histogram && buckets.isEmpty {
            buckets = [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5]
        }
        let series = try reader.integer("max_series") ?? 1000
        guard (1...10_000).contains(series) else { throw reader.error("max_series", "must be 1 to 10000") }
        return MetricDeclaration(
            name: name, kind: kind, help: try reader.string("help") ?? "", labels: labels.map(\.text), buckets: buckets,
            maxSeries: series, isOnEveryMember: try reader.boolean("every_member") ?? false)
    }

    private static func isMetricName(_ name: String, maximum: Int) -> Bool {
        let bytes = Array(name.utf8)
        guard let first = bytes.first, bytes.count <= maximum, (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(first)
        else { return false }
        return bytes.allSatisfy {
            (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0) || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0)
                || $0 == UInt8(ascii: "_")
        }
    }
}
