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
