import MoonraftAuditView
import MoonraftPeering
import MoonraftWire

/// What all members have reported about one query.
struct ClusterReport {
    private(set) var members: [(name: String, report: Moonraftpb_MemberReport)] = []

    /// Asks this member and all others. Calls `body` once on the loop of `context`, after a few seconds at most.
    static func collect(
        _ query: Moonraftpb_MemberQuery, _ context: LoopContext, _ reporter: MemberReporter,
        _ body: @escaping (ClusterReport) -> Void
    ) {
        let encoded = query.encoded
        let loop = context.loop
        let others = context.options.queryPeers(encoded) ?? loop.eventLoop.makeSucceededFuture([])
        reporter.respond(to: encoded, on: loop.eventLoop).and(others).assumeIsolated().whenSuccess { own, others in
            var all = ClusterReport()
            all.add(context.node.options.name, own)
            for other in others {
                let name = other.member.name.isEmpty ? other.member.id.description : other.member.name
                switch other.result {
                case .success(let report): all.add(name, report)
                case .failure(let failure): all.members.append((name, .with { $0.problem = failure.message }))
                }
            }
            loop.batch { body(all) }
        }
    }

    mutating func add(_ name: String, _ encoded: [UInt8]) {
        let report = try? Moonraftpb_MemberReport(serializedBytes: encoded)
        members.append((name, report ?? .with { $0.problem = "its report cannot be decoded" }))
    }

    var problems: [Moonraftpb_MemberProblem] {
        members.filter { !$0.report.problem.isEmpty }.map { name, report in
            .with {
                $0.member = name
                $0.message = report.problem
            }
        }
    }

    /// The newest requests of all members, oldest first, and whether there may be older ones.
    func requests(limit: Int) -> (rows: [AuditView.Row], more: Bool) {
        let each = members.map {
            (rows: AuditView.rows($0.report.records.map { Array($0.utf8) }), more: $0.report.more)
        }
        // Before the oldest record of a member that has more, the list would have gaps.
        let start = each.filter(\.more).compactMap(\.rows.first?.time).max() ?? ""
        let rows = each.flatMap(\.rows).filter { $0.time >= start }.sorted { $0.time < $1.time }
        return (Array(rows.suffix(limit)), rows.count > limit || each.contains(where: \.more))
    }
}
