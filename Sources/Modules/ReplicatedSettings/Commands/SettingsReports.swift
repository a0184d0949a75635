// The output of the `config` commands.

import MoonraftCommandKit
import MoonraftReplicatedSettingsMessages
import MoonraftText

struct SettingsReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .table] }

    let members: [Moonraftpb_MemberSettings]

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.text(Columns(table()).text(.output))
        for (value, names) in members.grouped where !value.obstacle.isEmpty {
            output.line(Columns.line("Not in use on \(names): \(value.key) = \(value.otherValue) \(value.obstacle)."))
        }
    }

    func table() -> Table {
        Table(
            headings: ["setting", "members", "source", "value"],
            rows: members.grouped.map { value, names in [value.key, names, value.source, value.value].map(Columns.line)
            })
    }

    func json(_ style: OutputStyle) -> JSONOutput { members.json }
}

struct SettingChangesReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json] }

    let members: [Moonraftpb_MemberSettings]
    /// Nil unless a version was stored.
    var version: UInt64?

    func simple(_ output: inout Output, _ style: OutputStyle) {
        let rows = members.grouped
        let changes = rows.filter(\.value.obstacle.isEmpty)
        for (value, names) in changes {
            output.line(Columns.line("\(value.key): \(value.value) -> \(value.otherValue) on \(names)"))
        }
        if changes.isEmpty, members.allSatisfy(\.problems.isEmpty) { output.line("No value changes.") }
        for (value, names) in rows where !value.obstacle.isEmpty {
            output.line(
                Columns.line("\(value.key) stays \(value.value) on \(names): \(value.otherValue) \(value.obstacle)."))
        }
        guard let version else { return }
        let names = members.filter(\.absence.isEmpty).map(\.name).joined(separator: ", ")
        output.line(Columns.line("Version \(version) is in use on \(names)."))
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        if let version { object.set("version", .unsigned(version)) }
        object.set("members", members.json)
        return .object(object)
    }
}

struct SettingsHistoryReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json] }

    let versions: [Moonraftpb_SettingsVersion]

    /// Each version with what it has changed.
    func simple(_ output: inout Output, _ style: OutputStyle) {
        if versions.isEmpty { output.line("No settings have been applied. The members run from their own files.") }
        var before: [String: String] = [:]
        for version in versions {
            let time = Timestamp.rfc3339(Double(version.time)) ?? "at an unknown time"
            let author = version.author.isEmpty ? "" : " by \(version.author)"
            let message = version.message.isEmpty ? "" : ": \(version.message)"
            output.line(Columns.line("Version \(version.number), applied \(time)\(author)\(message)"))
            for key in Set(before.keys).union(version.values.keys).sorted() where before[key] != version.values[key] {
                output.line(
                    Columns.line("  \(key) " + (version.values[key].map { "= \($0)" } ?? "is left to the members")))
            }
            before = version.values
        }
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        .array(
            versions.map { version in
                var values = JSONObject()
                for (key, value) in version.values.sorted(by: <) { values.set(key, .string(value)) }
                var object = JSONObject()
                object.set("version", .unsigned(version.number))
                object.set("time", .integer(version.time))
                object.set("author", .string(version.author))
                object.set("message", .string(version.message))
                object.set("values", .object(values))
                return .object(object)
            })
    }
}

extension [Moonraftpb_MemberSettings] {
    /// Each distinct value once, with the members that report it.
    fileprivate var grouped: [(value: Moonraftpb_SettingValue, names: String)] {
        var names: [Moonraftpb_SettingValue: [String]] = [:]
        for member in self {
            for value in member.values { names[value, default: []].append(member.name) }
        }
        let rows = names.map { (value: $0.key, names: $0.value.joined(separator: ",")) }
        return rows.sorted { ($0.value.key, $0.names) < ($1.value.key, $1.names) }
    }

    fileprivate var json: JSONOutput {
        .array(
            map { member in
                var object = JSONObject()
                object.set("member", .string(member.name))
                object.set("responds", .bool(member.absence.isEmpty))
                object.set("version", .unsigned(member.version))
                object.set("problems", .array(member.problems.map(JSONOutput.string)))
                object.set("settings", .array(member.values.map(\.json)))
                return .object(object)
            })
    }
}

extension Moonraftpb_SettingValue {
    fileprivate var json: JSONOutput {
        let fields = [
            ("key", key), ("value", value), ("source", source), ("other_value", otherValue), ("obstacle", obstacle),
        ]
        var object = JSONObject()
        for (name, text) in fields where !text.isEmpty { object.set(name, .string(text)) }
        return .object(object)
    }
}
