import MoonraftBase
import MoonraftLogging
import MoonraftPluginSinks
import MoonraftThreads

/// What plugins need from the node: directories, clock, log and limits.
package struct PluginEnvironment: Sendable {
    package static let defaultAuditRule = AuditRule.each
    package static let defaultAuditTimeout = Duration.seconds(5)

    /// The directory of relative paths in configuration keys of type `file`.
    package var configurationDirectory: String
    /// Has the packages that the directory of plugins lacks; nil if only that one counts.
    package var bundledDirectory: String?
    /// The directory of the sinks.
    package var sinkDirectory: String
    /// Whether the values of `state` are kept in files, next to the sinks.
    package var keepsState = false
    package var limits = PluginLimits()
    package var clock = PluginClock.system
    package var log: @Sendable (PluginLogEntry) -> Void = { _ in }
    /// Called on any thread.
    package let onFailure = Callback<PluginFailure>()
    /// Values that must not be written to files.
    package var secrets = SecretPrefixes()
    package var auditRule = defaultAuditRule
    /// How long a request waits for a required audit record.
    package var auditTimeout = defaultAuditTimeout
    /// False where the files and environment variables of the members are unknown, as in `moonctl plugin push`.
    package var isOnMember = true
    /// The prefix of request ids: `MEMBER/`, or empty.
    package var idPrefix = ""
    /// Counts for `limit.take`, which all bindings share.
    package var rates = PluginRates()
    package let keySetChanges = KeySetChanges()
    /// Opens a sink. Tests replace it with one in memory.
    package var openSink: SinkFactory
    /// Set by tools and tests, which call no other system. It gets the name of a provider, which then needs no declaration.
    package var stubProvider: (@Sendable (String) -> any Provider)?
    package let extensions: PluginExtensions
    /// What is behind ``openSink`` on a member; empty in tools and tests.
    package private(set) var sinkProviders: [any SinkProvider] = []
    /// Makes `math.random` and `random.bytes` repeatable, for the tests of plugins. Without it, each VM has its own numbers.
    package var seed: UInt64?
    /// The period of the count hook. With 1, tests get exact instruction counts.
    package var hookPeriod: Int32 = 100
    /// Gets the lines that run in the tests of a plugin.
    package var coverage: LineCoverage?

    package init(configurationDirectory: String, sinkDirectory: String, extensions: PluginExtensions = .init()) {
        self.extensions = extensions
        self.configurationDirectory = configurationDirectory
        self.sinkDirectory = sinkDirectory
        openSink = { options throws(SinkError) in try FileSink(directory: sinkDirectory, options: options) }
    }

    /// Makes ``openSink`` open sinks of all kinds, as a member does. Set ``log`` first.
    package mutating func openSinksOfAllKinds() {
        sinkProviders = extensions.sinkProviders.map { $0.init(directory: sinkDirectory, log: log) }
        openSink = { [sinkDirectory, sinkProviders] options throws(SinkError) in
            switch options.target {
            case .file: return try FileSink(directory: sinkDirectory, options: options)
            case .standardOutput: return StandardOutputSink()
            case .remote:
                for provider in sinkProviders { if let sink = try provider.open(options) { return sink } }
                preconditionFailure("no provider opens the sink \(options.path)")
            }
        }
    }

    /// `NAME/`, so the id of a request names the member whose files have its record. Empty for the default name, which
    /// only a single member has.
    package static func idPrefix(ofMember name: String) -> String {
        if name == defaultMemberName { return "" }
        let plain = name.unicodeScalars.prefix(maxNameLength).map { scalar -> Character in
            let isPlain = scalar.isASCII && (scalar.properties.isAlphabetic || scalar.properties.numericType != nil)
            return isPlain || "-_.".unicodeScalars.contains(scalar) ? Character(scalar) : "_"
        }
        return plain.isEmpty ? "" : String(plain) + "/"
    }

    /// The name of the member, as its request ids have it.
    var memberName: String { idPrefix.isEmpty ? defaultMemberName : String(idPrefix.dropLast()) }

    private static let maxNameLength = 64
}

/// Opens a sink with the given options.
package typealias SinkFactory = @Sendable (SinkOptions) throws(SinkError) -> any PluginSink

/// The limits for manifests and bindings, and defaults.
package struct PluginLimits: Sendable, Equatable {
    package var defaultInstructions: UInt64 = 200_000
    package var maxInstructions: UInt64 = 20_000_000
    package var defaultNanoseconds: UInt64 = 50_000_000
    package var maxNanoseconds: UInt64 = 1_000_000_000
    package var defaultMemory = 16 << 20
    package var minimumMemory = 512 << 10
    package var maxMemory = 256 << 20
    /// A call slower than this is counted and logged.
    package var slowNanoseconds: UInt64 = 5_000_000
    /// `init` and `shutdown` have this many times the instructions of other hooks, and at least a second.
    package var initializationFactor: UInt64 = 20
    /// `on_event` has this many times the instructions, because an event may contain the largest possible value.
    package var eventFactor: UInt64 = 5
    /// What a request adds to the budget of its hooks for each byte of its keys and values. A policy that decodes all
    /// of them, and inspects every value inside, can then handle the largest request.
    package var instructionsPerByte: UInt64 = 8
    package var nanosecondsPerByte: UInt64 = 100
    package var logLinesPerSecond = 100
    /// The message of a log line, and the value of each field, is cut to this length.
    package var logTextBytes = 1024
    package var maxBindings = 64
    package var maxPrefixes = 256
    /// Identities that each event loop keeps for tokens.
    package var tokenCacheEntries = 4096

    package init() {}
}

/// What the modules of the server add to the Lua library. It has only types, because the tools use it without a member.
package struct PluginExtensions: Sendable {
    package var sinkProviders: [any SinkProvider.Type] = []
    /// Behind `jwt.discover`.
    package var keyIssuer: (any KeyIssuer.Type)?
    /// Behind `provider.get` and `provider.post`.
    package var provider: (any DeclaredProvider.Type)?

    /// The names that the program's own metrics take, or may take later.
    package var metricNames: Set<String> = []

    package init() {}

    package var sinkKinds: [any SinkKind.Type] { sinkProviders.flatMap { $0.kinds } }
}

/// A kind of sink besides files and standard output. A value has the options of one sink.
package protocol SinkKind: RemoteTarget {
    /// Also the name of a sink that has no option `name`.
    static var name: String { get }
    /// The option of `sink.open` that selects this kind, such as `url`.
    static var selector: String { get }
    static var capability: PluginCapability { get }
    /// Its options as the fields of a table type, for editors: `url: string, batch: integer?`.
    static var optionTypes: String { get }

    /// Reads and checks the argument of `sink.open`. It comes without `name`, `chain` and `chain_key`, which all kinds have.
    init(_ table: LuaValue, _ context: any OptionContext) throws(HostError)
}

/// Sends the lines of some kinds of sinks. A member has one of each type, which outlives the reloads of its plugins.
package protocol SinkProvider: AnyObject, Sendable {
    static var kinds: [any SinkKind.Type] { get }

    /// `moonraft check` calls it too, so it must have no effect.
    init(directory: String, log: @escaping @Sendable (PluginLogEntry) -> Void)

    /// Nil if the target is of another kind.
    func open(_ options: SinkOptions) throws(SinkError) -> (any PluginSink)?
    /// The plugin thread calls it regularly.
    func tick(now: Instant)
    /// Sends what waits when the member stops. The plugins have closed their sinks.
    ///
    /// - Parameters:
    ///   - isRemoved: whether the member has left its cluster.
    ///   - pause: waits for this time, and returns false to end the wait for the receivers.
    func drain(isRemoved: Bool, pause: (Duration) -> Bool)
}
