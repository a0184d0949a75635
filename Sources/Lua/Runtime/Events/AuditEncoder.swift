/// Writes and counts the audit records of one event loop for plugins that leave this to the node (`hook.records`).
/// Confined to that loop.
///
/// The plugin thread only appends the lines to their files. So a record does not travel between threads with all its
/// parts, which would cost more than writing it.
package final class AuditEncoder {
    private final class Writer {
        let sink: String
        let form: AuditRecordJSON
        let levels: AuditLevels
        /// Lines that `form` holds.
        var count = 0

        init(_ plan: RecordPlan.Writer) {
            sink = plan.sink
            form = AuditRecordJSON(options: plan.form)
            levels = plan.levels
        }
    }

    private final class Auditor {
        let plugin: LoadedPlugin
        let writers: [Writer]
        var counter: RecordCounter
        let calls = HookCounters()
        var records: UInt64 = 0

        init(_ plugin: LoadedPlugin, _ plan: RecordPlan) {
            self.plugin = plugin
            writers = plan.writers.map(Writer.init)
            counter = plan.counter
            plugin.shared.attach(calls)
        }

        deinit { plugin.shared.detach(calls) }
    }

    private let auditors: [Auditor]
    /// Records since the last ``finish()``, and the size of their lines.
    package private(set) var count = 0
    package private(set) var bytes = 0
    /// The plugins that need the records themselves.
    private let others: [LoadedPlugin]

    /// Creates an encoder without plugins.
    package init() {
        auditors = []
        others = []
    }

    package init(_ set: PluginSet) {
        let plugins = set.chain(.audit).map { set.plugins[$0] }
        auditors = plugins.compactMap { plugin in plugin.recordPlan.map { Auditor(plugin, $0) } }
        others = plugins.filter { $0.recordPlan == nil }
    }

    /// Whether the plugin thread must get the record itself.
    package func othersUse(_ record: AuditRecord) -> Bool { others.contains { $0.uses(record) } }

    /// Whether a required plugin may write the record. Only then does its request depend on the plugin thread.
    package func isRequired(_ record: AuditRecord) -> Bool { others.contains { $0.needsRecord && $0.uses(record) } }

    /// Counts a record, and encodes its lines.
    ///
    /// - Parameter isWritten: false for a record that only counts in metrics.
    package func writeRecord(_ record: AuditRecord, isWritten: Bool = true) {
        for auditor in auditors where auditor.plugin.wants(record) {
            auditor.records += 1
            if !auditor.counter.isEmpty { _ = auditor.counter.count(record, into: auditor.plugin.metrics) }
            for writer in auditor.writers where isWritten {
                let choice = writer.levels.choose(record)
                if choice.level == .none { continue }
                bytes += writer.form.addLine(record, choice)
                writer.count += 1
            }
            count += 1
        }
    }

    /// Publishes the counts, and returns the lines since the last call; nil if there are none.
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
        for auditor in auditors {
            for writer in auditor.writers where writer.count > 0 {
                taken.parts.append(
                    AuditLines.Part(
                        plugin: auditor.plugin.id, sink: writer.sink, count: writer.count,
                        bytes: writer.form.takeLines()))
                writer.count = 0
            }
        }
        return taken
    }
}

/// Shows single records as the audit plugins of a set would write them. Confined to one thread.
package struct RecordLines {
    private let writers: [(plugin: LoadedPlugin, form: AuditRecordJSON, levels: AuditLevels)]

    /// Nil if no plugin of the set has declared its levels, so that nobody knows what a record may show.
    package init?(_ set: PluginSet) {
        writers = set.chain(.audit).map { set.plugins[$0] }.compactMap { plugin in
            plugin.declaredRecords.firstForm.map { (plugin, AuditRecordJSON(options: $0.options), $0.levels) }
        }
        if writers.isEmpty { return nil }
    }

    /// The line of the first plugin that would write the record.
    package func line(of record: AuditRecord) -> [UInt8]? {
        for writer in writers where writer.plugin.wants(record) {
            let choice = writer.levels.choose(record)
            if choice.level != .none { return Array(writer.form.encode(record, choice)) }
        }
        return nil
    }
}
