import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
import MoonraftText

/// One plugin on one node.
struct PluginEntry: Sendable {
    struct Plugin: Decodable, Sendable {
        let id: String
        let name: String
        let version: String
        let digest: String
        let mode: String
        let hooks: [String]
        let calls: UInt64
        let denies: UInt64
        let errors: UInt64
        /// Nil unless it is a shadow.
        let shadowOf: String?
        let differences: ShadowComparison?
        let status: HookStatus?
        let scripts: [ScriptStatus]?

        private enum CodingKeys: String, CodingKey {
            case id, name, version, digest, mode, hooks, calls, denies, errors, differences, status, scripts
            case shadowOf = "shadow_of"
        }
    }

    let endpoint: String
    let plugin: Plugin

    /// All information from the node. Both commands use it.
    var json: JSONOutput {
        var object = JSONObject()
        object.set("endpoint", .string(endpoint))
        object.set("id", .string(plugin.id))
        object.set("name", .string(plugin.name))
        object.set("version", .string(plugin.version))
        object.set("digest", .string(plugin.digest))
        object.set("mode", .string(plugin.mode))
        object.set("hooks", .array(plugin.hooks.map { .string($0) }))
        object.set("calls", .unsigned(plugin.calls))
        object.set("denies", .unsigned(plugin.denies))
        object.set("errors", .unsigned(plugin.errors))
        if let original = plugin.shadowOf { object.set("shadow_of", .string(original)) }
        if let differences = plugin.differences { object.set("differences", differences.json) }
        if let status = plugin.status { object.set("status", status.json) }
        if let scripts = plugin.scripts { object.set("scripts", .array(scripts.map(\.json))) }
        return .object(object)
    }

    func fields(_ output: inout Output) {
        for (name, text) in [
            ("Endpoint", endpoint), ("ID", plugin.id), ("Name", plugin.name),
            ("Version", plugin.version), ("Digest", plugin.digest), ("Mode", plugin.mode),
        ] { output.line("\"\(name)\" : \(GoText.quote(text))") }
        for hook in plugin.hooks { output.line("\"Hook\" : \(GoText.quote(hook))") }
        for (name, count) in [
            ("Calls", plugin.calls), ("Denies", plugin.denies), ("Errors", plugin.errors),
        ] { output.line("\"\(name)\" : \(count)") }
        if let differences = plugin.differences { output.line("\"Differences\" : \(differences.total)") }
        output.line("")
    }
}

/// The requests that a shadow has decided differently from its plugin, as one member reports them.
struct ShadowComparison: Decodable, Sendable {
    /// By hook.
    let counts: [String: UInt64]
    /// Oldest first. Each has `time`, `hook`, the decisions `plugin` and `shadow`, and fields of the request.
    let recent: [[String: String]]

    var total: UInt64 { counts.values.reduce(0, &+) }

    var json: JSONOutput {
        JSONOutput(sorted: [
            "counts": JSONOutput(sorted: counts.mapValues { .unsigned($0) }),
            "recent": .array(recent.map(JSONOutput.init(texts:))),
        ])
    }
}

extension JobRunStatus {
    var json: JSONOutput {
        var object = JSONObject()
        object.set("number", .unsigned(number))
        object.set("state", .string(state.rawValue))
        object.set("steps", .unsigned(steps))
        object.set(counts: ["done": done, "total": total], texts: ["failure": failure])
        object.set("reported", .unsigned(reported))
        object.set("findings", .array(findings.map { JSONOutput(texts: ["key": $0.key, "text": $0.text]) }))
        return .object(object)
    }
}

extension ScriptStatus {
    var json: JSONOutput {
        var object = JSONObject()
        object.set(
            counts: ["calls": calls, "rejections": rejections, "failures": failures, "conflicts": conflicts],
            texts: [
                "kind": kind, "name": name, "help": help, "last_run": lastRun, "version": version, "due": due,
                "last_success": lastSuccess, "last_conflict_key": lastConflictKey, "last_failure": lastFailure,
                "failure": failure,
            ])
        if let run { object.set("run", run.json) }
        return .object(object)
    }
}

extension HookStatus {
    var json: JSONOutput {
        var object = JSONObject()
        object.set(
            counts: ["conflicts": conflicts, "missed": missed],
            texts: ["warning": warning, "last_conflict_key": lastConflictKey])
        object.unlessEmpty("missed_revisions", missedRevisions.map(JSONOutput.integer))
        return .object(object)
    }
}

extension JSONObject {
    /// Sets the fields that have a value.
    fileprivate mutating func set(counts: KeyValuePairs<String, UInt64?>, texts: KeyValuePairs<String, String?>) {
        for case (let name, let text?) in texts { set(name, .string(text)) }
        for case (let name, let count?) in counts { set(name, .unsigned(count)) }
    }
}
