import MoonraftBase

/// A log line from a plugin, or from the host about a plugin.
package struct PluginLogEntry: Sendable {
    package enum Level: String, Sendable { case debug, info, warning = "warn", error }

    package let plugin: String
    package let level: Level
    package let message: String
    package let fields: [(name: String, value: String)]

    package init(plugin: String, level: Level, message: String, fields: [(name: String, value: String)]) {
        self.plugin = plugin
        self.level = level
        self.message = message
        self.fields = fields
    }
}

/// Limits the rate of log lines of one kind. The next line says how many were left out.
package struct LogRateLimit: Sendable {
    /// Lines a second. Clients can cause any number of them.
    package static let linesPerSecond = 10

    private var lines = RateBucket(burst: linesPerSecond, perSecond: linesPerSecond)
    private var dropped = 0

    package init() {}

    /// Returns nil if no line may be written now, otherwise the number of lines left out since the last one. `now` is
    /// in monotonic seconds.
    package mutating func take(now: Double) -> Int? {
        guard lines.take(now: Instant(seconds: now)) else {
            dropped += 1
            return nil
        }
        defer { dropped = 0 }
        return dropped
    }
}
