import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftAuditView
import MoonraftCommandKit
import MoonraftInspectionMessages

/// `audit`: searches the audit files of all members through one of them.
struct AuditCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "Searches the audit records of all members.",
        discussion: """
            It names every gap in the time that it has searched, such as the records of a former member. It fails if a \
            member could not be searched, or if it finds nothing and there is a gap. A missing file between two others \
            is noticed only with the hash chain, and the cluster remembers up to 128 members. With -w json, each gap \
            is a line after the records, with "type":"gap", member, since, until, lasting (true if the gap is \
            permanent) and message. `moonctl history` has the same objects in "gaps".

            A request must match all filters. Each member searches from its newest record backwards, for at most 2.5 \
            s. --writes includes changes of leases, members, alarms, users, plugins and settings. --prefix does not \
            find keys that were written as hashes or whose lease expired, and always shows records that were too large \
            to list all their writes. Summaries of lost records are shown unless you pass --id or --rpc.

            EXAMPLES:
              # Why was this request rejected?
              moonctl audit --id m2/mjgq3k2x-0.5
              # What has alice changed in the last hour?
              moonctl audit --by alice --writes --since 1h
              # Failed logins, which have no user
              moonctl audit --rpc authenticate
              # Rejections below a prefix, as JSON lines
              moonctl audit --prefix /prod/ --refused -w json
            """)

    @Option(help: "Everything about the request with this id, which ends the message of a rejection.") var id = ""
    @Option(help: ArgumentHelp("Requests of this user; \"\" for callers without a name.", valueName: "user"))
    var by: String?
    @Option(help: "Requests from this address, without its port.") var address = ""
    @Option(help: "Requests that name this key, or keys with this prefix.") var prefix: RawArgument?
    @Option(
        help: ArgumentHelp(
            "From this time on, in UTC: 1h30m (ago), 10:30 (today), 2026-01-31 or RFC 3339.", valueName: "time"))
    var since = ""
    @Option(help: ArgumentHelp("Before this time.", valueName: "time")) var until = ""
    @Flag(help: "Rejected requests.") var refused = false
    @Flag(help: "Requests that have changed something, or tried to.") var writes = false
    @Option(help: "Requests that this plugin rejected, or would have rejected in another mode.") var plugin = ""
    @Option(help: "Requests of this call, for example delete_range.") var rpc = ""
    @Option(help: ArgumentHelp("The newest requests, up to 1000.", valueName: "count")) var last: UInt32 = 100
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard (1...1000).contains(last) else { throw .badArguments("--last must be from 1 to 1000") }
        let session = try Session(self, printing: nil)
        let isJSON = [.json, .readableJSON].contains(session.options.format)
        guard isJSON || session.options.format == .simple else {
            throw CommandError(.badFeature, "audit prints only the formats simple and json")
        }
        let response: Moonraftpb_AuditResponse = try await session.call(.audit, request)
        let rows = AuditView.rows(response.records.map { Array($0.utf8) })
        var output = Output()
        for row in AuditView.inOrderOfWrites(rows) {
            if isJSON {
                output.line(row.line)
            } else if id.isEmpty {
                output.line(AuditView.line(row))
            } else {
                output.text(AuditView.details(row))
            }
        }
        if isJSON { for gap in response.problems { output.line(gap.gapJSON.text) } }
        output.flush()
        if response.more, let first = rows.first { session.warn("For older requests, add --until=\(first.time)") }
        session.warn(about: response.problems)
        if response.problems.isEmpty {
            if rows.isEmpty { session.warn("No record matches. An audit plugin such as audit-log writes the records.") }
        } else if rows.isEmpty {
            throw CommandError(.error, "nothing was found, but the search has gaps")
        } else if !response.problems.allSatisfy(\.lasting) {
            throw CommandError(.error, nil)
        }
    }

    private var request: Moonraftpb_AuditRequest {
        .with {
            $0.id = id
            $0.address = address
            $0.prefix = Data(prefix?.bytes ?? [])
            $0.since = since
            $0.until = until
            $0.rejected = refused
            $0.writes = writes
            $0.plugin = plugin
            $0.rpc = rpc
            $0.limit = last
            if let by { $0.user = by }
        }
    }
}

extension Session {
    func warn(about problems: [Moonraftpb_MemberProblem]) {
        for problem in problems {
            let state = problem.lasting ? "are missing" : "may be missing"
            let time = [("from", problem.since), ("until", problem.until)].filter { !$1.isEmpty }
                .map { " \($0) \($1.prefix(19))Z" }.joined()
            warn(Columns.line("Warning: records of \(problem.member) \(state)\(time): \(problem.message)"))
        }
    }
}

extension Moonraftpb_MemberProblem {
    var gapJSON: JSONOutput {
        var object = JSONObject()
        object.set("type", .string("gap"))
        object.set("member", .string(member))
        object.unlessEmpty("since", since)
        object.unlessEmpty("until", until)
        object.ifTrue("lasting", lasting)
        object.set("message", .string(message))
        return .object(object)
    }
}
