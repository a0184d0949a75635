import FoundationEssentials
import MoonraftAdminWire
import MoonraftGoText
import MoonraftText

/// The output of `history`.
struct HistoryReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf, .table] }
    /// The search for the shortest difference takes the square of the lines that differ.
    private static let maxDifferentLines = 2_000

    let response: Moonraftpb_HistoryResponse
    let showsKeys: Bool
    let showsDiffs: Bool
    let isFromArchive: Bool

    init(_ response: Moonraftpb_HistoryResponse, showsKeys: Bool, showsDiffs: Bool, isFromArchive: Bool) {
        self.response = response
        self.showsKeys = showsKeys
        self.showsDiffs = showsDiffs
        self.isFromArchive = isFromArchive
    }

    func simple(_ output: inout Output, _ style: OutputStyle) {
        let lines = Columns(table()).text(.output).split(separator: "\n")
        lines.first.map { output.line(String($0)) }
        for (line, version) in zip(lines.dropFirst(), response.versions) {
            output.line(String(line))
            if showsDiffs { for line in Self.difference(version) { output.line("    " + line) } }
        }
        if response.versions.isEmpty { output.line("No change was found.") }
        guard response.isCompacted else { return }
        let revision = response.compactRevision
        output.line(
            isFromArchive
                ? "Changes up to revision \(revision) may be missing from this archive. That of another member may have them."
                : "Older changes may be missing: the history was compacted at revision \(revision), and --from continues in an archive."
        )
    }

    func table() -> Table {
        Table(
            headings: ["revision", "time"] + (showsKeys ? ["key"] : []) + ["value", "author", "request"],
            rows: response.versions.map { version in
                ["\(version.revision)", Self.when(version)] + (showsKeys ? [TerminalText.escaped(version.key)] : []) + [
                    version.deleted ? "deleted" : "\(version.valueSize) B", Self.author(version),
                    version.requestID.isEmpty ? "-" : version.requestID,
                ]
            })
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: response.hasHeader ? response.header : nil)
        object.unlessEmpty("versions", response.versions.map(Self.json))
        object.ifTrue("authors_hidden", !response.hasAuthors_p)
        object.ifTrue("more", response.more)
        object.ifTrue("compacted", response.isCompacted)
        object.unlessZero("compact_revision", response.compactRevision)
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { response.encoded }

    private static func json(_ version: Moonraftpb_KeyVersion) -> JSONOutput {
        var fields = JSONObject()
        fields.set("key", .bytes(version.key))
        fields.set("revision", .integer(version.revision))
        fields.unlessZero("sub", version.sub)
        fields.ifTrue("created", version.created)
        fields.ifTrue("deleted", version.deleted)
        fields.set("value_size", .integer(version.valueSize))
        fields.unlessEmpty("earliest", version.earliest == 0 ? "" : time(version.earliest))
        fields.unlessEmpty("latest", version.latest == 0 ? "" : time(version.latest))
        fields.unlessEmpty("cause", version.cause)
        fields.unlessEmpty("user", version.user)
        fields.unlessEmpty("plugin", version.plugin)
        fields.unlessEmpty("request_id", version.requestID)
        if version.hasValue { fields.set("value", .bytes(version.value)) }
        if version.hasPreviousValue { fields.set("previous_value", .bytes(version.previousValue)) }
        return .object(fields)
    }

    private static func time(_ milliseconds: Int64) -> String { Timestamp.rfc3339(Double(milliseconds) / 1000) ?? "" }

    private static func when(_ version: Moonraftpb_KeyVersion) -> String {
        // An imported revision may have no time yet.
        if version.latest == 0 { return "unknown" }
        let mark = version.earliest == 0 ? "before " : version.earliest / 1000 == version.latest / 1000 ? "" : "~"
        return mark + time(version.latest).prefix(19).replacing("T", with: " ") + "Z"
    }

    private static func author(_ version: Moonraftpb_KeyVersion) -> String {
        let user = version.user.isEmpty ? "(anonymous)" : version.user
        switch (version.cause, version.requestID.isEmpty) {
        case ("", _): return "-"
        case ("lease", true): return "(lease expired)"
        case ("lease", false): return "\(user) (lease revoked)"
        case ("plugin", true) where !version.plugin.isEmpty: return "(plugin \(version.plugin))"
        case ("client", true): return "(lock or campaign given up)"
        case (_, true): return "(unknown)"
        default: return version.plugin.isEmpty ? user : "\(user) (plugin \(version.plugin))"
        }
    }

    private static func difference(_ version: Moonraftpb_KeyVersion) -> [String] {
        func lines(_ value: Data) -> [Substring] {
            guard let text = String(validating: value, as: UTF8.self) else {
                return ["(binary) \(GoText.quote(value))"]
            }
            return text.isEmpty
                ? [] : text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false).map(Substring.init)
        }
        let old = lines(version.previousValue)
        let new = lines(version.value)
        guard version.hasPreviousValue || version.created else {
            return ["(the old value is compacted)"] + new.map { "+\($0)" }
        }
        if !version.created, !version.deleted, version.value == version.previousValue { return ["(the same value)"] }
        guard unalignedLines(old, new) <= maxDifferentLines else {
            return old.map { "-\($0)" } + new.map { "+\($0)" }
        }
        let hunks = PluginSetFiles.hunks(old, new)
        return old.count <= 1 && new.count <= 1 ? Array(hunks.dropFirst()) : hunks
    }

    /// The lines that differ if both texts are aligned at their start, and behind the first difference at their end.
    private static func unalignedLines(_ old: [Substring], _ new: [Substring]) -> Int {
        func isSame(_ pair: (Substring, Substring)) -> Bool { pair.0.utf8.elementsEqual(pair.1.utf8) }
        let start = zip(old, new).prefix(while: isSame).count
        let rest = zip(old.dropFirst(start).reversed(), new.dropFirst(start).reversed())
        return abs(old.count - new.count) + 2 * rest.count { !isSame($0) }
    }
}
