import MoonraftLogging
import MoonraftText

/// `log.*` and `print`. The sandbox has already turned the message and the values of the fields into text (CLua/show.c).
package enum LogFunctions {
    private static let maxNameBytes = 64

    static func log(_ level: PluginLogEntry.Level, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let message = try call.array(0, "message")
        if context.scope.isDryRun { return }
        let plugin = context.plugin
        let limits = plugin.environment.limits
        guard plugin.shared.mayLog(now: context.clock.monotonic(), perSecond: limits.logLinesPerSecond) else { return }
        func shown(_ text: [UInt8]) -> String {
            printable(context.scope.logged(text).prefix(limits.logTextBytes)).cut(to: limits.logTextBytes)
        }
        plugin.log(level, shown(message), try fields(of: call).map { (shown(Array($0.name.utf8)), shown($0.value)) })
    }

    /// The second argument, sorted by name.
    package static func fields(of call: HostCall) throws(HostError) -> [(name: String, value: [UInt8])] {
        if call.isNil(1) { return [] }
        guard let pairs = call.any(1).pairs else { throw HostError("fields must be a table with string keys") }
        return pairs.map { ($0.key.described.cut(to: maxNameBytes), $0.value.bytes ?? Array($0.value.described.utf8)) }
            .sorted { $0.0 < $1.0 }
    }

    /// The text with `\xNN` for each byte that is not UTF-8, and for control characters other than tabs and newlines.
    package static func printable(_ bytes: ArraySlice<UInt8>) -> String {
        escapedText(bytes) { scalar, _ in isPrintable(scalar) ? .plain : .bytes }
    }

    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        scalar == "\t" || scalar == "\n" || (" "..."~").contains(scalar) || scalar >= "\u{A0}"
    }
}

extension PluginLogEntry {
    /// The message and the fields, as the tools for authors print them.
    package var line: String { ([message] + fields.map { "\($0.name)=\($0.value)" }).joined(separator: " ") }
}
