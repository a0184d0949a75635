import Logging

/// The levels of etcd's `--log-level`.
package enum LogLevel: String, CaseIterable, Sendable {
    case debug, info, warn, error, panic, fatal

    /// The lowest swift-log level that is written.
    package var loggerLevel: Logger.Level {
        switch self {
        case .debug: .debug
        case .info: .info
        case .warn: .warning
        case .error: .error
        case .panic, .fatal: .critical
        }
    }
}

package enum LogFormat: String, CaseIterable, Sendable {
    /// One JSON object per line.
    case json
    /// One `key=value` line.
    case console
}
