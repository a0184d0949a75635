import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftAdminWire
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
