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
