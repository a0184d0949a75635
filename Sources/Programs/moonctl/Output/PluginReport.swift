import MoonraftText

/// The plugins of nodes. The commands differ only in the columns after the endpoint and the id.
struct PluginReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .fields, .json, .table] }

    let entries: [PluginEntry]
    let headings: [String]
    /// Lines for people, after the rows.
    var notes: [String] = []
    let cells: (PluginEntry.Plugin) -> [String]

    func fields(_ output: inout Output) { for entry in entries { entry.fields(&output) } }

    func json(_ style: OutputStyle) -> JSONOutput { .array(entries.map(\.json)) }

    func table() -> Table {
        Table(
            headings: ["endpoint", "ID"] + headings,
            rows: entries.map { [$0.endpoint, $0.plugin.id] + cells($0.plugin) })
    }
}

extension PluginReport {
    /// The list of plugins.
    static func list(_ entries: [PluginEntry]) -> PluginReport {
        PluginReport(entries: entries, headings: ["name", "version", "mode", "digest"]) {
            [$0.name, $0.version, $0.mode, $0.digest]
        }
    }

    /// The plugins' counters since they were loaded.
    static func status(_ entries: [PluginEntry]) -> PluginReport {
        PluginReport(
            entries: entries, headings: ["mode", "hooks", "calls", "denies", "errors"],
            notes: ScriptReport.lines(entries) + ShadowReport.lines(entries)
        ) {
            [$0.mode, $0.hooks.joined(separator: " "), "\($0.calls)", "\($0.denies)", "\($0.errors)"]
        }
    }
}
