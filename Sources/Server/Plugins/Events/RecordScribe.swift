/// Writes and counts the audit records of one event loop for plugins that leave this to the node (`hook.records`).
/// Confined to that loop.
///
/// The plugin thread only appends the lines to their files. So a record does not travel between threads with all its
/// parts, which would cost more than writing it.
package final class RecordScribe {
    private final class Writer {
        /// The index of the part that gets the lines.
        let part: Int
        let form: AuditRecordJSON
        let levels: AuditLevels

        init(part: Int, _ plan: RecordPlan.Writer) {
            self.part = part
            form = AuditRecordJSON(options: plan.form)
            levels = plan.levels
        }
    }

    private final class Auditor {
        let plugin: LoadedPlugin
        let filter: AuditFilter
        let writers: [Writer]
        var counter: RecordCounter
        let calls = HookCounters()
        var records: UInt64 = 0

        init(_ plugin: LoadedPlugin, _ plan: RecordPlan, firstPart: Int) {
            self.plugin = plugin
            filter = AuditFilter(plugin)
            writers = plan.writers.enumerated().map { Writer(part: firstPart + $0, $1) }
            counter = plan.counter
            plugin.shared.attach(calls)
        }

        deinit { plugin.shared.detach(calls) }
    }

    private let auditors: [Auditor]
    private var lines = AuditLines()
    /// Records since the last ``finish()``, and the size of their lines.
    package private(set) var count = 0
    package private(set) var bytes = 0
    /// Whether other plugins need the records themselves.
    package let hasOthers: Bool

    /// Has no plugins.
    package init() {
        auditors = []
        hasOthers = false
    }

    package init(_ set: PluginSet) {
        var auditors: [Auditor] = []
        var hasOthers = false
        for index in set.chain(.audit) {
            let plugin = set.plugins[index]
            guard let plan = plugin.recordPlan else {
                hasOthers = true
                continue
            }
            auditors.append(Auditor(plugin, plan, firstPart: lines.parts.count))
            lines.parts += plan.writers.map { AuditLines.Part(plugin: plugin.id, sink: $0.sink) }
        }
        self.auditors = auditors
        self.hasOthers = hasOthers
    }

    /// Takes a record, which the caller may use again.
    package func take(_ entry: AuditEntry) {
        for auditor in auditors where auditor.filter.wants(entry) {
            auditor.records += 1
            if !auditor.counter.isEmpty { _ = auditor.counter.count(entry, into: auditor.plugin.metrics) }
            for writer in auditor.writers {
                let choice = writer.levels.choose(entry)
                if choice.level == .none { continue }
                let line = writer.form.encode(entry, choice, keepsText: true)
                lines.parts[writer.part].bytes.append(contentsOf: line)
                lines.parts[writer.part].bytes.append(UInt8(ascii: "\n"))
                lines.parts[writer.part].count += 1
                bytes += line.count + 1
            }
            count += 1
        }
    }

    /// Makes what was counted visible, and returns the lines since the last call; nil if there are none.
    package func finish() -> AuditLines? {
        if count == 0 { return nil }
        for auditor in auditors where auditor.records > 0 {
            auditor.calls.called(.audit, times: auditor.records)
            auditor.records = 0
            auditor.counter.flush(into: auditor.plugin.metrics)
        }
        count = 0
        if bytes == 0 { return nil }
        bytes = 0
        var taken = AuditLines()
        for i in lines.parts.indices where !lines.parts[i].bytes.isEmpty {
            taken.parts.append(lines.parts[i])
            // The next turn probably needs as much memory.
            let size = lines.parts[i].bytes.count
            lines.parts[i].bytes = []
            lines.parts[i].bytes.reserveCapacity(size)
            lines.parts[i].count = 0
        }
        return taken
    }
}
