import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftMigrationMessages
import MoonraftProgress
import MoonraftText

/// What the link and the policies have found, for `moonctl migrate --report` and `moonctl trial`.
struct MigrationReport: Report {
    typealias Finding = Moonraftpb_PolicyFindings.Finding

    /// Longer than the interval at which the leader shares its findings with the other members.
    private static let maxWait = Duration.seconds(8)

    static var formats: Set<OutputFormat> { [.simple, .json] }

    let report: Moonraftpb_MigrationReport
    private var link: Moonraftpb_LinkState { report.link }

    /// Gives the policies a few seconds to reach the revision that the cluster has now.
    static func print(_ session: Session) async throws(CommandError) {
        try session.require(Self.self)
        let deadline = ContinuousClock.now + maxWait
        var report = try await fetch(session)
        let wanted = report.header.revision
        // Under load, the policies are always a little behind.
        func isLate(_ findings: Moonraftpb_PolicyFindings) -> Bool {
            findings.lastRevision < wanted || !findings.nextKey.isEmpty
                || findings.lastRevision == report.header.revision
        }
        while report.isJudging, isLate(report.findings), .now < deadline,
            (try? await Task.sleep(for: .milliseconds(200))) != nil
        {
            report = try await fetch(session)
        }
        try session.print(MigrationReport(report: report))
    }

    private static func fetch(_ session: Session) async throws(CommandError) -> Moonraftpb_MigrationReport {
        try await session.call(.migrationReport, Moonraftpb_MigrationReportRequest())
    }

    // MARK: Text

    func simple(_ output: inout Output, _ style: OutputStyle) {
        guard report.hasLink else { return output.line("This cluster has never had a link with etcd.") }
        for line in linkLines + [""] + sizeLines + [""] + comparisonLines + policyLines { output.line(line) }
    }

    private var linkLines: [String] {
        let etcd = "etcd \(Columns.line(link.etcdVersion)) (cluster \(String(link.etcdCluster, radix: 16)))"
        guard link.direction != .none else {
            let state = report.isReadOnly ? " Moonraft is read-only." : ""
            return ["The link with \(etcd) ended at \(Self.time(link.time)).\(state)"]
        }
        let copy = report.isReadOnly ? " as a read-only copy" : ""
        var lines = [link.direction == .toEtcd ? "\(etcd) follows Moonraft." : "Moonraft follows \(etcd)\(copy)."]
        if !report.isLinkAlive { lines.append("The link is not running. It last reported at \(Self.time(link.time)).") }
        if !link.problem.isEmpty { lines.append("Problem: \(Columns.line(link.problem))") }
        let bound = !report.isLinkAlive && link.direction == .fromEtcd ? "at least " : ""
        lines.append(
            "Lag: \(bound)\(Self.count(report.lagRevisions, "revision")), \(Quantity.period(report.lagSeconds)).")
        if link.restartCount > 0 {
            lines.append("A compaction has overtaken the link \(Self.count(link.restartCount, "time")).")
        }
        return lines
    }

    var sizeLines: [String] {
        func size(_ bytes: Int64) -> String { bytes > 0 ? Quantity.size(Double(bytes)) : "unknown" }
        // The link's state is some seconds old, so a newer revision beside etcd's would contradict the lag.
        let revision = report.isLinkAlive && link.problem.isEmpty ? link.moonraftRevision : report.header.revision
        return Self.columns(
            ["one member", "etcd", "Moonraft"],
            [
                ["Revision", "\(link.etcdRevision)", "\(revision)"],
                ["Database file", size(link.etcdDatabaseBytes), size(report.databaseBytes)],
                ["Database in use", size(link.etcdDatabaseBytesInUse), size(report.databaseBytesInUse)],
                ["Resident memory", size(link.etcdMemoryBytes), size(report.memoryBytes)],
            ])
    }

    private var comparisonLines: [String] {
        guard !link.comparisons.isEmpty else { return ["No hashes have been compared yet."] }
        let rows = link.comparisons.map {
            [
                "\($0.revision)", "\($0.etcdHash)", "\($0.moonraftHash)",
                $0.etcdHash == $0.moonraftHash ? "equal" : "DIFFERENT", Self.time($0.time),
            ]
        }
        let latest = link.comparisonCount > rows.count ? ", most recently" : ""
        return ["The hashes have been compared \(Self.count(link.comparisonCount, "time"))\(latest):"]
            + Self.columns(["revision", "etcd", "Moonraft", "result", "time"], rows)
    }

    private var policyLines: [String] {
        let findings = report.findings
        guard !findings.policies.isEmpty else {
            if report.isJudging { return ["", "The policies have not judged anything yet."] }
            return link.direction == .fromEtcd && report.isReadOnly ? ["", "No policy is bound."] : []
        }
        let later = findings.lastRevision - findings.startRevision - findings.missedRevisions
        var lines = [
            "",
            "Since \(Self.time(findings.time)), the policies have judged the keys of revision \(findings.startRevision) and "
                + "\(Self.count(later, "later revision")), up to \(findings.lastRevision).",
        ]
        if !findings.nextKey.isEmpty { lines.append("They have not reached the last of those keys yet.") }
        if findings.missedRevisions > 0 {
            lines.append(
                "They have missed \(Self.count(findings.missedRevisions, "revision")), compacted too early or too large."
            )
        }
        return lines + findings.policies.flatMap(Self.lines)
    }

    private static func lines(of policy: Moonraftpb_PolicyFindings.Policy) -> [String] {
        let seen = "\(count(policy.keys, "stored key")) and \(count(policy.revisions, "revision"))"
        var lines = ["", Palette.output.paint("Policy \(policy.id)", .bold) + " is bound to \(seen)."]
        if policy.findings.allSatisfy({ $0.kind == .notJudged }) {
            lines.append(policy.findings.isEmpty ? "  It would have rejected nothing." : "  No rejection is certain.")
        }
        for finding in policy.findings.sorted(by: { ($0.kind.rawValue, $1.count) < ($1.kind.rawValue, $0.count) }) {
            let amount = count(finding.count, finding.isAboutStoredKeys ? "stored key" : "revision")
            let message = finding.pattern == 0 ? "further reasons" : Columns.line(finding.message)
            switch finding.kind {
            case .rejected: lines.append("  Would have rejected \(amount): \(message)")
            case .failed: lines.append("  \(finding.hook) would have failed on \(amount): \(message)")
            case .notJudged, .UNRECOGNIZED:
                lines.append("  Could not judge \(amount), because \(finding.hook) depends on \(finding.unknown.text).")
                if !message.isEmpty { lines.append("    It may have rejected: \(message)") }
            }
            lines += finding.examples.map { "    \(TerminalText.escaped($0.key)) (revision \($0.revision))" }
        }
        return lines
    }

    private static func columns(_ headings: [String], _ rows: [[String]]) -> [String] {
        Columns(Table(headings: headings, rows: rows)).text(.output).split(separator: "\n").map(String.init)
    }

    private static func count(_ number: Int64, _ noun: String) -> String { counted(Int(number), noun) }
    private static func time(_ seconds: Int64) -> String {
        Date(timeIntervalSince1970: Double(seconds)).formatted(.iso8601)
    }

    // MARK: JSON

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: report.header)
        object.set("read_only", .bool(report.isReadOnly))
        object.set("link", report.hasLink ? linkJSON : .null)
        object.set(
            "etcd",
            .object([
                "cluster_id": .id(link.etcdCluster), "version": .string(link.etcdVersion),
                "revision": .integer(link.etcdRevision), "database_bytes": .integer(link.etcdDatabaseBytes),
                "database_bytes_in_use": .integer(link.etcdDatabaseBytesInUse),
                "memory_bytes": .integer(link.etcdMemoryBytes),
            ]))
        object.set(
            "moonraft",
            .object([
                "revision": .integer(report.header.revision), "keys": .integer(report.keyCount),
                "database_bytes": .integer(report.databaseBytes),
                "database_bytes_in_use": .integer(report.databaseBytesInUse),
                "memory_bytes": .integer(report.memoryBytes),
            ]))
        let findings = report.findings
        let judged = JSONOutput.object([
            "since": .string(Self.time(findings.time)), "start_revision": .integer(findings.startRevision),
            "last_revision": .integer(findings.lastRevision), "missed_revisions": .integer(findings.missedRevisions),
            "all_stored_keys": .bool(findings.nextKey.isEmpty),
        ])
        object.set("judged", findings.policies.isEmpty ? .null : judged)
        object.set("policies", .array(findings.policies.map(Self.json)))
        return .object(object)
    }

    private var linkJSON: JSONOutput {
        let comparisons = link.comparisons.map {
            JSONOutput.object([
                "revision": .integer($0.revision), "etcd_hash": .integer(Int64($0.etcdHash)),
                "moonraft_hash": .integer(Int64($0.moonraftHash)), "equal": .bool($0.etcdHash == $0.moonraftHash),
                "time": .string(Self.time($0.time)),
            ])
        }
        let direction = [.fromEtcd: "from_etcd", .toEtcd: "to_etcd"][link.direction] ?? "none"
        return .object([
            "direction": .string(direction), "running": .bool(report.isLinkAlive),
            "last_report": .string(Self.time(link.time)), "problem": .string(link.problem),
            "lag_revisions": .integer(report.lagRevisions), "lag_seconds": .decimal(report.lagSeconds),
            "restarts": .integer(link.restartCount), "comparison_count": .integer(link.comparisonCount),
            "comparisons": .array(comparisons),
        ])
    }

    private static func json(_ policy: Moonraftpb_PolicyFindings.Policy) -> JSONOutput {
        func findings(_ kind: Finding.Kind) -> JSONOutput {
            .array(policy.findings.filter { $0.kind == kind }.map(json))
        }
        return .object([
            "id": .string(policy.id), "mode": .string(policy.mode), "stored_keys": .integer(policy.keys),
            "revisions": .integer(policy.revisions), "rejected": findings(.rejected), "failed": findings(.failed),
            "not_judged": findings(.notJudged),
        ])
    }

    private static func json(_ finding: Finding) -> JSONOutput {
        var object = JSONObject()
        object.set("of", .string(finding.isAboutStoredKeys ? "stored_keys" : "revisions"))
        object.set("count", .integer(finding.count))
        object.set("hook", .string(finding.hook))
        if finding.kind == .notJudged { object.set("depends_on", .string(finding.unknown.name)) }
        object.set("message", .string(finding.message))
        object.set(
            "examples",
            .array(finding.examples.map { .object(["key": .bytes($0.key), "revision": .integer($0.revision)]) }))
        return .object(object)
    }
}

extension MigrationReport.Finding.Unknown {
    fileprivate var name: String {
        self == .addedWrites ? "added_writes" : self == .wideRange ? "wide_range" : "\(self)"
    }

    fileprivate var text: String {
        switch self {
        case .user: "the user, whom etcd's events do not name"
        case .form: "the form of the request: its compares, the range of a delete, or the expiry of a lease"
        case .lease: "a lease, which a copy does not have"
        case .time: "the time of the request"
        case .counters: "what the plugin has counted in earlier requests"
        case .provider: "a provider, which a copy does not call"
        case .addedWrites: "keys that plugins would have written earlier"
        case .wideRange: "a compare of too many keys"
        case .nothing, .UNRECOGNIZED: "something unknown"
        }
    }
}

extension JSONOutput {
    fileprivate static func object(_ members: KeyValuePairs<String, JSONOutput>) -> JSONOutput {
        var object = JSONObject()
        for (name, value) in members { object.set(name, value) }
        return .object(object)
    }
}
