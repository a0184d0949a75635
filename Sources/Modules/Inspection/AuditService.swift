import FoundationEssentials
import MoonraftAPI
import MoonraftAdminWire
import MoonraftAuditSearch
import MoonraftAuditView
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftText
import MoonraftThreads
import MoonraftWire

/// The audit records, the plugins and the failures of plugins on all members.
struct AuditService: Sendable {
    /// The records of one member or of the history, oldest first, and whether it may have older ones.
    private typealias Part = (rows: [AuditView.Row], more: Bool)

    private static let auditQuery = MemberQuery<Moonraftpb_AuditRequest, Moonraftpb_AuditResponse>("audit")
    private static let pluginsQuery = MemberQuery<Moonraftpb_PluginsRequest, Moonraftpb_PluginsResponse>("plugins")
    /// A query must fit into a frame of a new peer connection.
    private static let maxQueryBytes = 64 << 10
    /// A search reports what it has found by then, before its query is given up.
    private static let searchTimeout: Duration = .milliseconds(2500)
    private static let maxRecordBytes = 2 << 20

    let member: MemberHandle

    func search(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard message.count <= Self.maxQueryBytes else { throw RPCStatus.requestTooLarge }
        var wanted: Moonraftpb_AuditRequest = try decodeMessage(message)
        // All members must mean the same time by "an hour ago".
        let query = try AuditQuery(wanted)
        wanted.since = query.since ?? ""
        wanted.until = query.until ?? ""
        member.ask(Self.auditQuery, wanted, for: request) { [self, wanted] members in
            let reports = members.compactMap(\.value)
            let parts = reports.map { (rows: AuditView.rows($0.records.map { Array($0.utf8) }), more: $0.more) }
            let gaps = absentees(members) + reports.flatMap(\.problems)
            let (response, since) = merged(parts, gaps, for: wanted)
            // A rebuilt record can have an earlier time than the start of its gap. The history's search allows for that.
            var withoutEnd = wanted
            withoutEnd.until = ""
            guard let set = member.plugins?.holder.current,
                let history = HistoryAudit(
                    query, limit: wanted.requestLimit, since: since,
                    gaps: gaps.filter { withoutEnd.lacks($0, since: since) })
            else { return respond(request, response) }
            member.store.rangeThread.read(request.context, for: request.call.flow) { [store = member.store] _, reader in
                history.search(store, set, reader: reader)
            } then: { result in
                let found = (try? result.get()) ?? HistoryAudit.Found()
                var late = member.problem("there was no time to search the history; narrow the search with a time")
                late.until = found.stoppedAt ?? ""
                let rebuilt = (rows: AuditView.rows(found.lines), more: found.more)
                respond(
                    request, merged(parts + [rebuilt], gaps + (late.until.isEmpty ? [] : [late]), for: wanted).response)
            }
        }
    }

    private func respond(_ request: Request, _ found: Moonraftpb_AuditResponse) {
        var response = found
        response.header = request.context.generatedHeader()
        request.respond(response.encoded)
    }

    /// The newest requests of all parts, and the time at which they begin.
    private func merged(_ parts: [Part], _ gaps: [Moonraftpb_MemberProblem], for wanted: Moonraftpb_AuditRequest)
        -> (response: Moonraftpb_AuditResponse, since: String)
    {
        // Before the oldest record of a part that has more, the list would have gaps.
        let start = parts.filter(\.more).compactMap(\.rows.first?.time).max() ?? ""
        let rows = AuditView.merged(parts.flatMap(\.rows)).filter { $0.time >= start }
        let shown = rows.suffix(wanted.requestLimit)
        var response = Moonraftpb_AuditResponse()
        response.records = shown.map { String(decoding: $0.line, as: UTF8.self) }
        response.more = rows.count > shown.count || parts.contains(where: \.more)
        // A request that was found by its id has no older records.
        let since = response.more || !wanted.id.isEmpty ? shown.first?.time ?? wanted.since : wanted.since
        response.problems = (gaps.filter { wanted.lacks($0, since: since) } + shown.compactMap(gap))
            .sorted { ($0.member, $0.since) < ($1.member, $1.since) }
        return (response, since)
    }

    private func gap(notice row: AuditView.Row) -> Moonraftpb_MemberProblem? {
        guard AuditView.isGap(row.record), let reason = row.record["details"]?["reason"]?.string else { return nil }
        var gap = member.problem("\(reason), so the last reads, rejections and changes of users may have no record")
        gap.member = row.record["details"]?["member"]?.string ?? gap.member
        gap.since = row.record["details"]?["since"]?.string ?? ""
        gap.until = row.time
        gap.lasting = true
        return gap
    }

    /// The members that have not responded, and the former ones.
    private func absentees(_ members: [MemberResponse<Moonraftpb_AuditResponse>]) -> [Moonraftpb_MemberProblem] {
        let auditors = Stored_Auditors(member)
        let silent = members.filter { $0.value == nil }.flatMap { each in
            auditors[each.id].map { [$0.gap(because: each.problem, isLasting: false)] } ?? [each].problems()
        }
        let former = auditors.entries.filter { entry in !members.contains { $0.id.rawValue == entry.id } }
        return silent
            + former.map { $0.gap(because: "the member \($0.id.hexadecimal) has left the cluster", isLasting: true) }
    }

    func plugins(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard message.count <= Self.maxQueryBytes else { throw RPCStatus.requestTooLarge }
        member.ask(Self.pluginsQuery, try decodeMessage(message), for: request) { members in
            let reports = members.compactMap(\.value)
            var response = Moonraftpb_PluginsResponse()
            response.header = request.context.generatedHeader()
            for each in members { response.plugins[each.name] = each.value?.plugins.values.first }
            response.failures = reports.flatMap(\.failures).sorted { $0.time < $1.time }
            response.problems = members.problems()
            request.respond(response.encoded)
        }
    }

    // MARK: This member

    var queries: [QueryHandler] {
        [
            Self.auditQuery.handler(ifLate: "its audit files cannot be read in time", searchFiles),
            Self.pluginsQuery.handler { wanted, loop in loop.makeSucceededFuture(ownPlugins(wanted)) },
        ]
    }

    private func ownPlugins(_ wanted: Moonraftpb_PluginsRequest) -> Moonraftpb_PluginsResponse {
        .with {
            if wanted.failures {
                $0.failures = member.plugins?.failures.latest(of: AuditQuery.id(in: wanted.requestID)) ?? []
            } else {
                $0.plugins = [member.status.name: member.plugins?.listJSON ?? "[]"]
            }
        }
    }

    private func searchFiles(_ request: Moonraftpb_AuditRequest) -> Moonraftpb_AuditResponse {
        let deadline = Instant.now + Self.searchTimeout
        var report = Moonraftpb_AuditResponse()
        guard let directory = member.plugins?.sinkDirectory else { return report }
        do {
            let search = AuditSearch(try AuditQuery(request))
            let sinks = AuditFiles.chains([directory]).compactMap(\.last)
            var gaps: [(sink: String, gap: AuditGap)] = []
            for sink in sinks {
                // A request has up to two records.
                let found = try search.newest(
                    in: sink, maxLines: 2 * request.requestLimit, maxBytes: Self.maxRecordBytes / sinks.count
                ) { Instant.now > deadline }
                report.records += found.lines.map { String(decoding: $0, as: UTF8.self) }
                if found.isCut { report.more = true }
                if let time = found.stoppedAt {
                    var problem = member.problem("there was no time to search them; narrow the search with a time")
                    problem.until = time
                    report.problems.append(problem)
                }
                let end = found.isCut ? AuditView.rows(Array(found.lines.prefix(1))).first?.time : found.stoppedAt
                gaps += AuditGap.all(of: sink, since: end ?? request.since).map { (sink, $0) }
            }
            report.problems += problems(gaps, in: directory)
        } catch {
            report.problems.append(member.problem("\(error)"))
        }
        return report
    }

    private func problems(_ gaps: [(sink: String, gap: AuditGap)], in directory: String) -> [Moonraftpb_MemberProblem] {
        let own = Stored_Auditors(member)[member.status.id] ?? .init()
        var gaps = gaps
        // The files cannot show this if they have no hash chain, or if it has begun again in an emptied directory.
        if !own.firstRecord.isEmpty, !gaps.contains(where: \.gap.since.isEmpty) {
            let oldest = AuditGap.oldestTime(in: directory)
            if oldest.map({ $0 > own.firstRecord }) ?? true { gaps.append((directory, .removed(until: oldest ?? ""))) }
        }
        return gaps.map { place, gap in
            let message =
                switch gap.cause {
                case .compressed: "their files are compressed; on that member, run `moonraft audit query \(place)`"
                case .removed:
                    "their files were rotated away or removed from \(place); look in your copies"
                        + (own.receivers.map { ", or at \($0)" } ?? "")
                }
            var problem = member.problem(message)
            problem.since = gap.since.isEmpty && own.firstRecord != gap.until ? own.firstRecord : gap.since
            problem.until = gap.until
            problem.lasting = true
            return problem
        }
    }
}

extension MemberHandle {
    /// For a report that has a result all the same.
    func problem(_ message: String) -> Moonraftpb_MemberProblem {
        .with {
            $0.member = status.name
            $0.message = message
        }
    }
}

extension Moonraftpb_AuditRequest {
    static let maxLimit = 1000

    var requestLimit: Int { limit == 0 ? 100 : min(Int(limit), Self.maxLimit) }

    /// Whether a record in the gap could match.
    ///
    /// - Parameter since: where the result begins.
    fileprivate func lacks(_ gap: Moonraftpb_MemberProblem, since: String) -> Bool {
        // An id begins with the name of its member.
        if gap.lasting, id.contains("/"), !AuditQuery.id(in: id).hasPrefix(gap.member + "/") { return false }
        // A search that has stopped early is incomplete in any case.
        let endsBefore = gap.lasting && !gap.until.isEmpty && gap.until <= since
        return !endsBefore && (until.isEmpty || gap.since < until)
    }
}

extension AuditQuery {
    /// - Throws: `invalidArgument` for an unknown call or time.
    init(_ request: Moonraftpb_AuditRequest) throws(RPCStatus) {
        func time(_ text: String) throws(RPCStatus) -> String? {
            if text.isEmpty { return nil }
            if let time = PastTime.parse(text, now: timeSince1970().inSeconds) { return time }
            throw RPCStatus(
                .invalidArgument,
                "moonraft: expected a time such as 1h, 10:30 or 2026-01-31T10:30:00Z, found \(text.prefix(64).debugDescription)"
            )
        }
        guard request.rpc.isEmpty || RPCKind(name: request.rpc) != nil else {
            let names = RPCKind.allCases.map { "\($0.name)" }.joined(separator: ", ")
            throw RPCStatus(.invalidArgument, "moonraft: there is no such call; the calls are \(names)")
        }
        self.init()
        id = request.id.isEmpty ? nil : Self.id(in: request.id)
        user = request.hasUser ? request.user : nil
        address = request.address.isEmpty ? nil : request.address
        prefix = request.prefix.isEmpty ? nil : Array(request.prefix)
        since = try time(request.since)
        until = try time(request.until)
        rpc = request.rpc.isEmpty ? nil : request.rpc
        plugin = request.plugin.isEmpty ? nil : request.plugin
        isRejected = request.rejected
        isWrite = request.writes
    }
}
