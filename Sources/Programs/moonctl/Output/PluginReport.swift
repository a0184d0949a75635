import MoonraftText

/// The plugins of nodes. The commands differ only in the columns after the endpoint and the id.
struct PluginReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .fields, .json, .table] }

    let entries: [PluginEntry]
    let headings: [String]
    /// Lines for people, after the rows.
    var notes: [String] = []
    /// Replaces the rows in the simple format.
    var summary: Table?
    let cells: (PluginEntry.Plugin) -> [String]

    func simple(_ output: inout Output, _ style: OutputStyle) {
        if let summary { return output.text(Columns(summary).text(.output)) }
        for row in table().rows { output.line(row.joined(separator: ", ")) }
    }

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
    static func status(_ entries: [PluginEntry], isOfCluster: Bool = true) -> PluginReport {
        let needsLeader = entries.contains { $0.plugin.scripts?.contains { $0.kind != "procedure" } == true }
        let advice = "Timers and jobs run on the leader. Add --cluster to count their failures on all members."
        return PluginReport(
            entries: entries, headings: ["mode", "hooks", "calls", "denies", "errors"],
            notes: ScriptReport.lines(entries) + ShadowReport.lines(entries)
                + (needsLeader && !isOfCluster ? [advice] : []), summary: totals(entries)
        ) {
            [$0.mode, $0.hooks.joined(separator: " "), "\($0.calls)", "\($0.denies)", "\($0.errors)"]
        }
    }

    /// A row for each binding, with the sums of all members. It has several rows if members run it differently.
    private static func totals(_ entries: [PluginEntry]) -> Table {
        var groups: [[PluginEntry.Plugin]] = []
        for plugin in entries.map(\.plugin) {
            let same = groups.firstIndex {
                ($0[0].id, $0[0].digest, $0[0].mode) == (plugin.id, plugin.digest, plugin.mode)
            }
            if let same { groups[same].append(plugin) } else { groups.append([plugin]) }
        }
        return Table(
            headings: ["ID", "version", "mode", "members", "calls", "denies", "errors", "hooks"],
            rows: groups.map { members in
                let counts = [\PluginEntry.Plugin.calls, \.denies, \.errors].map { field in
                    "\(members.reduce(0) { $0 &+ $1[keyPath: field] })"
                }
                let first = members[0]
                return [first.id, first.version, first.mode, "\(members.count)"] + counts + [
                    first.hooks.joined(separator: ",")
                ]
            })
    }
}
