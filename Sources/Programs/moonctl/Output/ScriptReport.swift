import MoonraftAdminWire
import MoonraftGoText
import MoonraftText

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
