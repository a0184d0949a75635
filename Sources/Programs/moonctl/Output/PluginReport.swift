import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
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

/// The part of `plugin status` about procedures, timers, jobs, and what hooks have missed.
enum ScriptReport {
    /// The counts are the sums over all members that have responded.
    static func lines(_ entries: [PluginEntry]) -> [String] {
        var lines: [String] = []
        var seen: Set<String> = []
        for id in entries.map(\.plugin.id) where seen.insert(id).inserted {
            let plugins = entries.map(\.plugin).filter { $0.id == id }
            lines += hookLines(id, plugins.compactMap(\.status))
            let scripts = plugins.flatMap { $0.scripts ?? [] }
            for script in scripts where seen.insert("\(script.kind) \(id)/\(script.name)").inserted {
                lines.append(line(id, scripts.filter { $0.kind == script.kind && $0.name == script.name }))
            }
        }
        return lines.isEmpty ? [] : [""] + lines.flatMap { TerminalText.wrap(Columns.line($0), indent: 0, hanging: 2) }
    }

    private static func hookLines(_ id: String, _ members: [HookStatus]) -> [String] {
        var lines = members.compactMap(\.warning).prefix(1).map { "plugin \(id) warns: \($0)" }
        if let text = conflicts(
            members.reduce(0) { $0 + $1.conflicts }, at: members.compactMap(\.lastConflictKey).first)
        {
            lines.append("hooks of \(id): \(text)")
        }
        for derived in members.first?.derived ?? [] {
            lines.append("derived prefix \(GoText.quote(derived.prefix)): \(derived.state). Its job is \(derived.job).")
        }
        if let status = members.first(where: { $0.missed > 0 }) {
            let revisions = status.missedRevisions.suffix(5).map(String.init).joined(separator: ", ")
            lines.append(
                "plugin \(id) has missed the end of keys \(counted(status.missed, "time")), last in the revisions \(revisions). "
                    + "Run the job of the plugin that repairs this.")
        }
        return lines
    }

    /// - Parameter members: one script, as each member reports it.
    private static func line(_ id: String, _ members: [ScriptStatus]) -> String {
        let first = members[0]
        func sum(_ field: (ScriptStatus) -> UInt64?) -> UInt64 { members.compactMap(field).reduce(0, +) }
        var counts = [
            counted(sum(\.calls), first.kind == "procedure" ? "call" : "step"), counted(sum(\.failures), "failure"),
        ]
        if sum(\.rejections) > 0 { counts.append(counted(sum(\.rejections), "rejection")) }
        let latest = members.max { ($0.lastFailure ?? "") < ($1.lastFailure ?? "") } ?? first
        let failure = latest.failure.map { "It fails, last at \(latest.lastFailure ?? ""): \($0)." }
        let sentences: [String?] = [
            first.help, failure,
            first.lastRun.map { "Last run \($0)\(first.version.map { ", version \($0)" } ?? "")." },
            first.due.map { "Due \($0)." }, first.run?.sentence,
            members.compactMap(\.lastSuccess).max().map { "Last success \($0)." },
            "Since the members started: \(counts.joined(separator: ", ")).",
            conflicts(sum(\.conflicts), at: members.compactMap(\.lastConflictKey).first),
        ]
        return "\(first.kind) \(id)/\(first.name): "
            + sentences.compactMap(\.self).filter { !$0.isEmpty }.joined(separator: " ")
    }

    private static func conflicts(_ number: UInt64, at key: String?) -> String? {
        key.map { "\(counted(number, "conflict")), one of the last at \(GoText.quote($0))." }
    }
}

extension JobRunStatus {
    /// `Run 2 is done after 12 steps, and has reported 1 key.`
    var sentence: String {
        var text = "Run \(number) is \(state.rawValue) after \(counted(steps, "step"))"
        if let done, let total { text += " and \(done) of \(total) keys" }
        if reported > 0 { text += ", and has reported \(counted(reported, "key"))" }
        return text + (failure.map { ". It fails: \($0)." } ?? ".")
    }
}

/// The part of `plugin status` that shows where shadows differ, on all members together.
enum ShadowReport {
    /// The JSON output has all that the members keep.
    private static let maxRequests = 10

    static func lines(_ entries: [PluginEntry]) -> [String] {
        let shadows = entries.filter { $0.plugin.differences != nil }
        return Set(shadows.map(\.plugin.id)).sorted().flatMap { id in
            [""] + lines(ofShadow: shadows.filter { $0.plugin.id == id })
        }
    }

    /// - Parameter members: the same shadow on each member; not empty.
    private static func lines(ofShadow members: [PluginEntry]) -> [String] {
        let id = members[0].plugin.id
        let original = members[0].plugin.shadowOf ?? ""
        let counts = Dictionary(members.flatMap { Array($0.plugin.differences?.counts ?? [:]) }, uniquingKeysWith: &+)
        let total = counts.values.reduce(0, &+)
        let hooks = counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
        let summary = total == 0 ? "no differences" : "\(counted(total, "difference")) (\(hooks))"
        var lines = TerminalText.wrap("Shadow \(id) of \(original): \(summary)", indent: 0, hanging: 2)
        let requests = members.flatMap { member in
            (member.plugin.differences?.recent ?? []).map { (endpoint: member.endpoint, fields: $0) }
        }
        let latest = requests.sorted { $0.fields["time"] ?? "" < $1.fields["time"] ?? "" }.suffix(maxRequests)
        for (endpoint, fields) in latest.reversed() {
            let place = "\((fields["time"] ?? "").prefix(19))Z \(endpoint) \(fields["hook"] ?? "")"
            lines += TerminalText.wrap(place, indent: 2, hanging: 2)
            for text in [call(fields), "\(original) \(fields["plugin"] ?? "")", "\(id) \(fields["shadow"] ?? "")"] {
                lines += TerminalText.wrap(text, indent: 4, hanging: 2)
            }
        }
        return lines
    }

    /// `txn "/a" (3 operations) by alice`. A credential has a kind instead of a call.
    private static func call(_ fields: [String: String]) -> String {
        var words = [fields["rpc"] ?? fields["kind"] ?? ""]
        if let subject = fields["key"] ?? fields["name"] { words.append(GoText.quote(subject)) }
        if let count = fields["operations"] { words.append("(\(count) operations)") }
        if let user = fields["user"], !user.isEmpty { words.append("by \(user)") }
        return words.joined(separator: " ")
    }
}
