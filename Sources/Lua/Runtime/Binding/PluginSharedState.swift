import MoonraftBase
import MoonraftLogging
import MoonraftPluginSinks
import MoonraftText
import Synchronization

/// The state of a binding that survives reloads: its store and its counters.
package final class PluginSharedState: Sendable {
    package let store = PluginStore()
    /// Counters of all VMs of this binding. `past` has the sum of those that no longer exist.
    private let counters = Mutex(
        (
            live: [ObjectIdentifier: HookCounters](),
            past: [HookStatistics](repeating: HookStatistics(), count: PluginHook.allCases.count)
        ))
    private let statistics = Mutex(Statistics())
    private let scripts = Mutex([PluginHook: [String: ScriptStatistics]]())
    /// The conflicts of its admission hooks.
    package let hookConflicts = ScriptStatistics()
    private let remoteSinks = Mutex([String: SinkDelivery]())
    /// Nil until the script writes its first line.
    private let scriptLines = Mutex<RateBucket?>(nil)
    private let boundedLines = Mutex(LogRateLimit())
    private let slowWarnings = Mutex(RateBucket(burst: 1, perSecond: 1))

    struct Statistics {
        var memory: [ObjectIdentifier: Int] = [:]
        var rebuilds: UInt64 = 0
        var logDropped: UInt64 = 0
        var sinkErrors: UInt64 = 0
        var formatErrors = HookStatistics().errors
        /// Nil until the health hook has run.
        var isHealthy: Bool?
        /// The last request that only passed because of the mode `warn`.
        var lastWarning: (text: String, time: Double)?
    }

    package init() {}

    func attach(_ counters: HookCounters) {
        self.counters.withLock { $0.live[ObjectIdentifier(counters)] = counters }
    }

    func detach(_ counters: HookCounters) {
        self.counters.withLock { state in
            state.live.removeValue(forKey: ObjectIdentifier(counters))?.add(to: &state.past)
        }
        statistics.withLock { _ = $0.memory.removeValue(forKey: ObjectIdentifier(counters)) }
    }

    /// Statistics by hook, in the order of ``PluginHook``'s cases.
    package var hookStatistics: [HookStatistics] {
        counters.withLock { state in
            var total = state.past
            for counters in state.live.values { counters.add(to: &total) }
            return total
        }
    }

    /// Stands for the formats of sinks where a hook is named.
    static let formatName = "format"

    /// The errors of each hook and of the formats, in the order of ``HookFailure``'s cases.
    package var errors: [(hook: String, counts: [UInt64])] {
        zip(PluginHook.allCases, hookStatistics).map { ($0.name, $1.errors) }
            + [(Self.formatName, statistics.withLock { $0.formatErrors })]
    }

    /// Counts an error that no VM has counted with a call.
    func failed(_ hook: PluginHook, _ kind: HookFailure) {
        counters.withLock { $0.past[Int(hook.rawValue) - 1].errors[kind.rawValue] &+= 1 }
    }

    func formatFailed(_ kind: HookFailure) { statistics.withLock { $0.formatErrors[kind.rawValue] &+= 1 } }

    /// The statistics of a script that the manifest declares.
    package func statistics(of function: String, _ hook: PluginHook) -> ScriptStatistics {
        scripts.withLock { scripts in
            if let known = scripts[hook]?[function] { return known }
            let new = ScriptStatistics()
            scripts[hook, default: [:]][function] = new
            return new
        }
    }

    func memory(_ bytes: Int, of counters: HookCounters) {
        statistics.withLock { $0.memory[ObjectIdentifier(counters)] = bytes }
    }

    func rebuilt() { statistics.withLock { $0.rebuilds &+= 1 } }
    func sinkFailed() { statistics.withLock { $0.sinkErrors &+= 1 } }

    /// Reports a sink to another system in the metrics.
    func follow(_ delivery: SinkDelivery) { remoteSinks.withLock { $0[delivery.name] = delivery } }
    package var deliveries: [SinkDelivery] {
        remoteSinks.withLock { $0.values.sorted { $0.name < $1.name } }
    }

    /// Takes the result of the health hook. Returns whether it has changed; a plugin counts as healthy at first.
    func note(isHealthy: Bool) -> Bool {
        statistics.withLock { statistics in
            defer { statistics.isHealthy = isHealthy }
            return (statistics.isHealthy ?? true) != isHealthy
        }
    }

    /// Records why a request would have been rejected. `now` is in monotonic seconds.
    func warned(_ text: String, now: Double) { statistics.withLock { $0.lastWarning = (text, now) } }

    /// The last warning, if it is not older than ``warningSeconds``.
    package func recentWarning(now: Double) -> String? {
        statistics.withLock { $0.lastWarning }.flatMap { now - $0.time <= Self.warningSeconds ? $0.text : nil }
    }

    /// How long `plugin status` shows a warning.
    private static let warningSeconds = 3600.0

    package var memoryBytes: Int { statistics.withLock { $0.memory.values.reduce(0, +) } }
    package var rebuilds: UInt64 { statistics.withLock { $0.rebuilds } }
    package var logDropped: UInt64 { statistics.withLock { $0.logDropped } }
    package var isHealthy: Bool? { statistics.withLock { $0.isHealthy } }
    package var sinkErrors: UInt64 { statistics.withLock { $0.sinkErrors } }

    /// Whether a rejection or failure may be logged, like ``LogRateLimit/take(now:)``.
    func takeLine(now: Double) -> Int? { boundedLines.withLock { $0.take(now: now) } }

    /// True at most once a second. The warning is the host's, so it does not use up the lines of the script.
    func mayWarnOfSlowHook(now: Double) -> Bool { slowWarnings.withLock { $0.take(now: Instant(seconds: now)) } }

    /// Whether the script may write one more log line; `now` in monotonic seconds.
    func mayLog(now: Double, perSecond: Int) -> Bool {
        let allowed = scriptLines.withLock { lines in
            if lines == nil { lines = RateBucket(burst: perSecond, perSecond: perSecond) }
            return lines?.take(now: Instant(seconds: now)) == true
        }
        if !allowed { statistics.withLock { $0.logDropped &+= 1 } }
        return allowed
    }
}

/// The requests that a shadow has decided differently from its plugin, for `moonctl plugin status`. All event loops
/// write to it.
package final class ShadowDifferences: Sendable {
    /// One request. It has keys and names, but no values.
    package struct Entry: Sendable {
        /// Seconds since 1970.
        package let time: Double
        /// The request as the log describes it: `hook`, and `rpc`, `key`, `user` and others where they apply.
        package let request: [(name: String, value: String)]
        /// The decisions in words, such as `rejects (the key is too long)`.
        package let plugin: String
        package let shadow: String
    }

    package static let maxEntries = 20
    /// Clients choose keys and user names, and plugins choose their messages.
    static let maxTextBytes = 256

    private let state = Mutex((counts: [PluginHook: UInt64](), recent: [Entry]()))

    func add(_ hook: PluginHook, time: Double, request: [(name: String, value: String)], plugin: String, shadow: String)
    {
        let entry = Entry(
            time: time, request: request.map { ($0.name, Self.shortened($0.value)) }, plugin: Self.shortened(plugin),
            shadow: Self.shortened(shadow))
        state.withLock { state in
            state.counts[hook, default: 0] &+= 1
            if state.recent.count == Self.maxEntries { state.recent.removeFirst() }
            state.recent.append(entry)
        }
    }

    /// The latest differences, oldest first.
    package var recent: [Entry] { state.withLock { $0.recent } }

    /// `{"counts": {HOOK: NUMBER, …}, "recent": [{"time":, "hook":, …, "plugin":, "shadow": }, …]}`, oldest first.
    package var json: String {
        let (counts, recent) = state.withLock { $0 }
        let hooks = PluginHook.allCases.compactMap { hook in counts[hook].map { "\"\(hook.name)\":\($0)" } }
        let entries = recent.map { entry -> String in
            var fields = entry.request
            fields.insert(("time", Timestamp.rfc3339(entry.time) ?? ""), at: 0)
            fields += [("plugin", entry.plugin), ("shadow", entry.shadow)]
            return "{" + fields.map { "\"\($0.name)\":\($0.value.quotedForJSON)" }.joined(separator: ",") + "}"
        }
        return "{\"counts\":{\(hooks.joined(separator: ","))},\"recent\":[\(entries.joined(separator: ","))]}"
    }

    private static func shortened(_ text: String) -> String {
        text.utf8.count <= maxTextBytes
            ? text : String(decoding: text.utf8.prefix(maxTextBytes), as: UTF8.self) + "…"
    }
}

extension LoadedPlugin {
    /// Records and logs that this shadow has decided differently from the plugin that it follows.
    ///
    /// - Parameters:
    ///   - request: the log fields of the request. They must not contain values, and `reason` is ignored.
    ///   - original: the decision of that plugin, in words that follow its id.
    ///   - own: the decision of this shadow.
    func differed(_ hook: PluginHook, request: [(name: String, value: String)], original: String, own: String) {
        let request = request.filter { $0.name != "reason" }
        differences.add(hook, time: environment.clock.now(), request: request, plugin: original, shadow: own)
        logBounded(.info, "decision differs", request + [("reason", "\(shadowOf ?? "") \(original), \(id) \(own)")])
    }
}
