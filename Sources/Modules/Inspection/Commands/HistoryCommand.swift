import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftAdminWire
import MoonraftBase
import MoonraftCommandKit
import MoonraftGoText
import MoonraftText
import MoonraftWire

/// `history`: who has changed some keys, when, and from what to what.
struct HistoryCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Lists the changes of a key with their times and authors, newest first.",
        discussion: """
            A time with ~ is the latest possible one, because the cluster has forgotten the second. Only administrators and the \
            roles in history.author-roles see authors. `get --rev` prints a version, and `put --from-revision` restores it.

            EXAMPLES:
              # Who has changed this key, and how?
              moonctl history config/color --diff
              # What has alice changed in the last hour?
              moonctl history config/ --prefix --by alice --since 1h
              # The history is compacted, so continue in the archive of backups
              moonctl history config/color --from /var/backups/moonraft --identity key.txt
            """)

    private static let maxLimit = 1_000

    @Argument(help: "The key.") var key: RawArgument
    @Flag(help: "List the changes of all keys with this prefix.") var prefix = false
    @Flag(help: "Show the lines that each change has removed and added.") var diff = false
    @Option(help: ArgumentHelp("Only changes of this user; '' for anonymous callers.", valueName: "user"))
    var by: String?
    @Option(help: ArgumentHelp("From this time on, such as 1h, 10:30 or 2026-01-31, in UTC.", valueName: "time"))
    var since: String?
    @Option(help: ArgumentHelp("Only changes before this time.", valueName: "time")) var until: String?
    @Option(help: "Maximum number of changes, up to 1000.") var limit = 20
    @Option(
        help: ArgumentHelp("Only changes before this revision, or a place in it such as 12.3.", valueName: "revision"))
    var before: String?
    @OptionGroup var archive: ArchiveFlags
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try archive.check()
        let request = try request()
        let session = try Session(self, printing: HistoryReport.self)
        if diff, [.table, .columns].contains(session.options.format) {
            throw .badArguments("a table has no room for --diff")
        }
        var response = try await stored(request, session)
        if diff { try await addValues(to: &response, session) }
        if archive.from != nil { try await continueInArchive(request, &response) }
        try session.print(
            HistoryReport(response, showsKeys: prefix, showsDiffs: diff, isFromArchive: archive.from != nil))
        if !response.versions.isEmpty, !response.hasAuthors_p {
            session.warn("Only administrators see authors, and the roles in history.author-roles")
        }
        if response.versions.isEmpty, !prefix, key.bytes.last == UInt8(ascii: "/") {
            session.warn("To see the keys below it, add --prefix")
        }
        if response.more {
            let sub = prefix && response.nextBeforeSub > 0 ? ".\(response.nextBeforeSub)" : ""
            session.warn("There are older versions: add --before=\(response.nextBefore)\(sub)")
        }
    }

    private func request() throws(CommandError) -> Moonraftpb_HistoryRequest {
        guard limit >= 0 else { throw .badArguments("--limit must not be negative") }
        let span = try KeySpan([key.bytes], prefix: prefix, fromKey: false)
        var request = Moonraftpb_HistoryRequest()
        request.key = span.key
        request.rangeEnd = span.end
        request.limit = UInt32(limit == 0 ? 20 : min(limit, Self.maxLimit))
        if let by { request.user = by }
        request.since = try second(since, "--since", .down)
        request.until = try second(until, "--until", .up)
        guard request.until == 0 || request.since <= request.until else {
            throw .badArguments("--since is later than --until")
        }
        guard let before else { return request }
        let parts = before.split(separator: ".", omittingEmptySubsequences: false).map {
            try? GoNumber.integer(String($0))
        }
        guard parts.count <= 2, let revision = parts[0], let sub = parts.count == 2 ? parts[1] : 0, revision >= 0,
            sub >= 0
        else {
            throw .badArguments("--before takes a revision, such as 12, or a place in one, such as 12.3")
        }
        request.before = revision
        request.beforeSub = sub
        return request
    }

    private func second(_ text: String?, _ flag: String, _ rule: FloatingPointRoundingRule) throws(CommandError)
        -> Int64
    {
        guard let text else { return 0 }
        guard let time = PastTime.parse(text, now: Date().timeIntervalSince1970).flatMap(Timestamp.parse) else {
            throw .badArguments("\(flag) takes a time such as 1h, 10:30, 2026-01-31 or 2026-01-31T10:30:00Z")
        }
        return max(1, Int64(time.rounded(rule)))
    }

    // MARK: Sources

    /// A member examines only so many changes in one call, so a filter can take several.
    private func stored(_ request: Moonraftpb_HistoryRequest, _ session: Session) async throws(CommandError)
        -> Moonraftpb_HistoryResponse
    {
        var response: Moonraftpb_HistoryResponse = try await session.call(.history, request)
        while response.more, response.versions.count < request.limit {
            let newer = response.versions
            response = try await session.call(.history, request.following(response))
            response.versions = newer + response.versions
        }
        response.keepNewest(Int(request.limit))
        return response
    }

    /// These are ordinary reads, so permissions and plugins apply to the values.
    private func addValues(to response: inout Moonraftpb_HistoryResponse, _ session: Session) async throws(CommandError)
    {
        let compacted = response.compactRevision
        let values: [(position: Int, new: Data?, old: Data?)]
        do {
            values = try await response.versions.enumerated().concurrentMap { position, version in
                let new = try await Self.value(of: version.key, at: max(version.revision, compacted), session)
                guard !version.created, version.revision > compacted else { return (position, new, nil) }
                return (
                    position, new, try await Self.value(of: version.key, at: version.revision - 1, session) ?? Data()
                )
            }
        } catch {
            throw CommandError(error)
        }
        for (position, new, old) in values {
            if let new { response.versions[position].value = new }
            if let old { response.versions[position].previousValue = old }
        }
    }

    private static func value(of key: Data, at revision: Int64, _ session: Session) async throws -> Data? {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = key
            $0.revision = revision
        }
        let found: Etcdserverpb_RangeResponse = try await session.call(.range, request)
        return found.kvs.first?.value
    }

    /// Up to its compaction, the cluster has only the last version of each key.
    private func continueInArchive(_ request: Moonraftpb_HistoryRequest, _ response: inout Moonraftpb_HistoryResponse)
        async throws(CommandError)
    {
        let compacted = response.compactRevision
        guard response.isCompacted || response.versions.last.map({ $0.revision <= compacted }) == true else { return }
        var request = request
        if request.before == 0 || request.before > compacted {
            request.before = compacted + 1
            request.beforeSub = 0
        }
        let words = ["history", "--request=\(Base64.encode(request.encoded))"] + (diff ? ["--values"] : [])
        let file = try await archive.read(words, for: "history")
        defer { fclose(file) }
        guard var merged = try? Moonraftpb_HistoryResponse(serializedBytes: ChildProcess.readAll(file)) else {
            throw CommandError(.error, "the history of the archive cannot be read")
        }
        try archive.check(cluster: merged.header.clusterID, is: response.header.clusterID)
        // The archive may not have the last seconds yet.
        let archived = Set(merged.versions.map { [$0.revision, $0.sub] })
        let own = response.versions.filter { version in
            !archived.contains([version.revision, version.sub])
                && (!merged.more || (version.revision, version.sub) > (merged.nextBefore, merged.nextBeforeSub))
        }
        merged.versions = (own + merged.versions).sorted { ($0.revision, $0.sub) > ($1.revision, $1.sub) }
        merged.header = response.header
        merged.hasAuthors_p = response.hasAuthors_p || own.isEmpty
        merged.keepNewest(Int(request.limit))
        response = merged
    }
}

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
        let hunks = LineDiff.hunks(old, new)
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

/// The archive of backups that a command reads besides the cluster. The program `moonraft` does that for it.
struct ArchiveFlags: ParsableArguments {
    @Option(
        help: ArgumentHelp("Read the past from an archive or a backup file.", valueName: "archive"), completion: .file()
    )
    var from: String?
    @Option(
        help: ArgumentHelp("A file with secret keys of age for --from. Can be repeated.", valueName: "file"),
        completion: .file())
    var identity: [String] = []
    @Option(help: ArgumentHelp("The history to use, if the archive has several.", valueName: "id")) var history: String?
    @Flag(help: "Accept an archive with another cluster id, such as that from before a restore.") var otherCluster =
        false

    func check() throws(CommandError) {
        guard from != nil || (identity.isEmpty && history == nil) else {
            throw .badArguments("--identity and --history need --from")
        }
    }

    /// - Parameter archived: the cluster of the archive; 0 if that is not known.
    func check(cluster archived: UInt64, is own: UInt64) throws(CommandError) {
        if [0, own].contains(archived) || otherCluster { return }
        throw CommandError(
            .error, "the archive is that of cluster \(archived.hexadecimal), but this is cluster \(own.hexadecimal)",
            hint: "If that is intended, add --other-cluster.")
    }

    /// The output of a subcommand of `moonraft backup`. The caller closes the file.
    func read(_ words: [String], for command: String) async throws(CommandError) -> UnsafeMutablePointer<FILE> {
        let options = identity.map { "--identity=\($0)" } + (history.map { ["--history=\($0)"] } ?? [])
        return try await ServerProgram.outputFile(
            of: ["backup"] + words + options + [from ?? ""], for: "\(command) --from")
    }
}
