import FoundationEssentials
import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit

// Makes one diagnosis from the reports of all members. The numbers come from other members, so none of them may trap.

extension Moonraftpb_DiagnoseResponse {
    /// Members learn of an event at slightly different times.
    private static let sameAnnotationSeconds: UInt64 = 10
    /// Folding takes quadratic time, and a report can come from the caller.
    private static let maxFindingsOfMember = 64

    /// - Parameter reports: one for each member, with its name, and with its problem if it has sent none.
    package init(reports unsorted: [Moonraftpb_DiagnosisReport], table: CheckTable = CheckTable()) {
        self.init()
        let reports = unsorted.sorted { $0.member.name < $1.member.name }
        members = reports.map(\.member)
        findings = Self.findings(reports, table)
        notes = Self.notes(members) + table.topics.flatMap { [members] in $0.notes(members) }
        // A response can end up in a bug report.
        for index in members.indices { members[index].fingerprints = [:] }
        observations.now = Self.load(reports, \.now)
        observations.hour = Self.load(reports, \.hour)
        let watchers = reports.flatMap { report in
            report.observations.watchers.map { watcher in
                var watcher = watcher
                watcher.member = report.member.name
                return watcher
            }
        }
        observations.watchers = Array(watchers.sorted { $0.behind > $1.behind }.prefix(MemberRecord.maxWatchers))
        observations.marks = Self.annotations(reports)
    }

    /// The caller passes the report on, perhaps without a login. So it is short, and names no key.
    package init(own report: Moonraftpb_DiagnosisReport) {
        self.init()
        ownReport.member = report.member
        ownReport.findings = report.findings.map(\.withoutKeys)
    }

    /// Removes the names of keys and prefixes. A response never has values.
    package mutating func removeKeys() {
        findings = findings.map(\.withoutKeys)
        for index in observations.watchers.indices {
            observations.watchers[index].key = Data()
            observations.watchers[index].rangeEnd = Data()
        }
        for period in [\Moonraftpb_Observations.now, \.hour] {
            observations[keyPath: period].rows.removeAll { $0.kind == .prefix }
            for index in observations[keyPath: period].slowest.indices {
                observations[keyPath: period].slowest[index].key = Data()
            }
        }
    }

    private static func notes(_ members: [Moonraftpb_MemberDiagnosis]) -> [String] {
        let reporting = members.filter(\.problem.isEmpty)
        var notes = Reach(members).notes
        notes += reporting.filter(\.isLearner).map { "\($0.name) is a learner, and has no vote until it is promoted." }
        notes += Set(reporting.flatMap(\.notes)).sorted().map { note in
            let names = reporting.filter { $0.notes.contains(note) }.map(\.name)
            return names.count == reporting.count ? note : "\(names.joined(separator: ", ")): \(note)"
        }
        return notes
    }

    private static func findings(_ reports: [Moonraftpb_DiagnosisReport], _ table: CheckTable) -> [Moonraftpb_Finding] {
        let members = reports.map(\.member)
        let ofCluster = table.findings { detector in
            if case .cluster(_, let detect) = detector { detect(members) } else { [] }
        }
        var all = (ofCluster + findingsOfMembers(reports, table)).merged
        for index in all.indices where all[index].command == Check.moveLeader {
            all[index].command = commandToMoveLeader(from: all[index].members, members, findings: all)
        }
        return all.folded { name in table.checks.firstIndex { $0.name == name } ?? .max }
    }

    private static func findingsOfMembers(_ reports: [Moonraftpb_DiagnosisReport], _ table: CheckTable)
        -> [Moonraftpb_Finding]
    {
        reports.flatMap { report in
            report.findings.prefix(maxFindingsOfMember).compactMap { finding -> Moonraftpb_Finding? in
                var finding = finding
                guard case .anyMember? = table[finding.check]?.detector else {
                    if finding.members.isEmpty { finding.members = [report.member.name] }
                    return finding
                }
                let witness = reports.first { $0.findings.contains { $0.check == finding.check } }
                return witness?.member.name == report.member.name ? finding : nil
            }
        }
    }

    /// Moving the leadership helps only if an affected member has it, and a voter without findings can take it.
    private static func commandToMoveLeader(
        from affected: [String], _ members: [Moonraftpb_MemberDiagnosis], findings: [Moonraftpb_Finding]
    ) -> String {
        let troubled = Set(findings.filter { $0.severity != .info }.flatMap(\.members))
        guard members.contains(where: { affected.contains($0.name) && $0.state.leader == $0.id }),
            let target = members.first(where: { !$0.isLearner && !troubled.contains($0.name) })
        else { return "moonctl top" }
        return "\(Check.moveLeader) \(String(target.id, radix: 16))"
    }

    private static func load(
        _ reports: [Moonraftpb_DiagnosisReport], _ period: KeyPath<Moonraftpb_Observations, Moonraftpb_Load>
    ) -> Moonraftpb_Load {
        var sum = LoadTable()
        for report in reports {
            var table = LoadTable(report.observations[keyPath: period])
            for index in table.slowest.indices { table.slowest[index].member = report.member.name }
            sum.add(table)
        }
        sum.seconds = 1
        return sum.message(limit: MemberRecord.reportedRows)
    }

    private static func annotations(_ reports: [Moonraftpb_DiagnosisReport]) -> [Moonraftpb_Mark] {
        let each = reports.flatMap { report in
            report.observations.marks.map { (annotation: $0, member: report.member.name) }
        }
        var annotations: [Moonraftpb_Mark] = []
        var latest: [String: Int] = [:]
        for (annotation, member) in each.sorted(by: { $0.annotation.time < $1.annotation.time }) {
            if let index = latest[annotation.text], !annotations[index].members.contains(member),
                (annotation.time &- annotations[index].time).magnitude <= sameAnnotationSeconds
            {
                annotations[index].members.append(member)
            } else {
                latest[annotation.text] = annotations.count
                annotations.append(annotation)
                annotations[annotations.count - 1].members = [member]
            }
        }
        return annotations
    }
}

extension Moonraftpb_Finding {
    fileprivate var withoutKeys: Self {
        var finding = self
        finding.key = Data()
        finding.detail = ""
        finding.effects = effects.map(\.withoutKeys)
        return finding
    }
}

extension MemberRecord {
    /// Rows of each kind and measure in a report.
    static let reportedRows = 20
    static let stalledGauge = #"\#(Metric.serving){state="stalled"}"#

    /// What the checks of a single member find.
    package var findings: [Moonraftpb_Finding] {
        table.findings(log: log) { detector in
            switch detector {
            case .member(let detect), .anyMember(let detect): detect(self)
            case .cluster: []
            }
        }
    }

    package var resources: [Moonraftpb_ResourceUse] { ResourceReading.all(of: self).map(\.message) }

    /// This member's part of a diagnosis. The caller adds what the record does not know: version, state and settings.
    package func report(historySeconds: Int64) -> Moonraftpb_DiagnosisReport {
        var report = Moonraftpb_DiagnosisReport()
        report.findings = findings
        report.member.figures = current
        report.member.uptimeSeconds = uptime
        report.member.notes = notes
        for gauge in table.gauges + [.authRevision] { report.member.gauges[gauge.name] = latest.value(gauge) }
        if isStalled { report.member.gauges[Self.stalledGauge] = 1 }
        report.member.resources = resources
        report.member.outcomes = outcomes.now
        report.observations.now = load.now.message(limit: Self.reportedRows)
        report.observations.hour = load.hour.message(limit: Self.reportedRows)
        report.observations.watchers = watchers
        guard historySeconds > 0 else { return report }
        let (points, step) = statistics.points(last: historySeconds, until: time)
        report.member.history = points
        report.member.historyStepSeconds = UInt32(step)
        report.observations.marks = annotations.all.filter { $0.time > time - historySeconds }
        return report
    }
}
