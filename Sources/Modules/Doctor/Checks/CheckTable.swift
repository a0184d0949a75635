import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

/// The checks of this module and of all others. `moonctl doctor`, the console, `alerts.yml` and the runbook come from it.
package struct CheckTable: Sendable {
    static let runbook = "docs/generated/runbook.md"
    /// The most symptoms of one check on one member.
    private static let maxSymptoms = 5

    let topics: [Topic]
    let checks: [Check]
    /// Those with a limit come first.
    let resources: [Resource]

    /// - Parameter offered: the topics of the other modules.
    package init(adding offered: [Topic] = []) {
        let all =
            Topic.members + Topic.log + Topic.storage + Topic.limits + Topic.security + Topic.plugins + Topic.clients
            + offered
        topics = Topic.Area.allCases.flatMap { area in all.filter { $0.area == area } }
        checks = topics.flatMap(\.checks)
        let queues = topics.flatMap(\.queues).map(Resource.init)
        resources = Resource.all.filter { $0.limit != nil } + queues + Resource.all.filter { $0.limit == nil }
    }

    /// The names of the checks of a single member.
    var namesOfMember: [String] { checks.compactMap { if case .cluster = $0.detector { nil } else { $0.name } } }

    /// What the checks of the cluster need from each member.
    var gauges: [Metric] {
        checks.flatMap { check -> [Metric] in if case .cluster(let gauges, _) = check.detector { gauges } else { [] } }
    }

    subscript(name: String) -> Check? { checks.first { $0.name == name } }

    /// The findings of all checks, in the order of the table.
    ///
    /// - Parameter log: the problems that the member has logged, oldest first.
    func findings(log: [LoggedProblems.Line] = [], _ symptoms: (Check.Detector) -> [Symptom]) -> [Moonraftpb_Finding] {
        topics.flatMap { topic in
            topic.checks.flatMap { check in
                let sorted = symptoms(check.detector).sorted { ($0.overFor ?? 0, $0.text) < ($1.overFor ?? 0, $1.text) }
                return sorted.prefix(Self.maxSymptoms).map { symptom in
                    var finding = Moonraftpb_Finding(symptom, of: check, log: log)
                    finding.runbook = "\(Self.runbook)#\(topic.anchor)"
                    return finding
                }
            }
        }
    }
}

extension Moonraftpb_Finding {
    fileprivate init(_ symptom: Symptom, of source: Check, log: [LoggedProblems.Line]) {
        self.init()
        let line = log.last { line in
            source.quotes(line) && (symptom.party.isEmpty || line.fields.values.contains(symptom.party))
        }
        check = source.name
        severity = symptom.severity ?? source.severity
        members = symptom.members ?? []
        text = symptom.text
        advice = symptom.advice ?? source.advice
        command = symptom.command ?? source.command
        key = symptom.key
        detail = symptom.detail.isEmpty ? line?.text ?? "" : symptom.detail
        subject = symptom.subject
        weight = symptom.weight
        leadsTo = (source.leadsTo + symptom.leadsTo + [.anyFault]).map { $0.token(of: symptom.party) }
        followsFrom = (source.followsFrom + symptom.followsFrom).map { $0.token(of: symptom.party) }
        guard let seconds = symptom.overFor else { return }
        overSeconds = seconds
        severity = .info
        text = "This has not happened for \(Quantity.period(seconds)). \(Self.endOfPreface)\(text)"
        if source.isDamage { return }
        advice = "Nothing, unless it happens again. In that case: \(advice)"
        command = ""
    }
}

extension LoggedProblems.Line {
    private static let omittedFields: Set = ["local-member-id", "lines_left_out", "traceback", "advice"]

    /// `hook failed (error: init.lua:3: broken, hook: authz, plugin: door)`
    var text: String {
        let shown = fields.filter { !Self.omittedFields.contains($0.key) }.sorted(by: <).map { "\($0): \($1)" }
        return shown.isEmpty ? message : "\(message) (\(shown.joined(separator: ", ")))"
    }
}

extension Topic {
    var anchor: String { title.lowercased().replacing(" ", with: "-") }
}

extension Check {
    /// A command that the member which merges the reports completes, because it knows a better leader.
    static let moveLeader = "moonctl move-leader"

    func quotes(_ line: LoggedProblems.Line) -> Bool { logLines.contains { line.message.hasPrefix($0) } }
}

// MARK: What the detectors share

/// Adapts a detector that needs more than other modules get to see.
func onRecord(_ detect: @escaping @Sendable (MemberRecord) -> [Symptom]) -> @Sendable (any RecentPast) -> [Symptom] {
    { ($0 as? MemberRecord).map(detect) ?? [] }
}

extension MemberRecord: RecentPast {
    package var latest: MetricSnapshot { metrics.now }
    package var marks: [Moonraftpb_Mark] { annotations.all }
    package func window(_ length: Duration) -> MetricWindow { metrics.window(length) }
}

extension RecentPast {
    /// The windows in which a check looks for something that goes on. The short one notices its beginning after a busy minute.
    var recentWindows: [MetricWindow] { [window(.seconds(10)), minute] }

    /// For how many seconds a histogram has counted no value above a bound; nil if such values may go on.
    func timeSinceEnd(of metric: Metric, above bound: Double) -> Double? {
        timeSinceEnd { Double($0.histogram(metric)?.count(above: bound) ?? 0) }
    }

    /// Whether the series of a gauge with this label is 1.
    func isSet(_ metric: Metric, _ label: String, _ value: String) -> Bool {
        series(metric, equal: 1).contains { $0[label] == value }
    }

    /// The events of these kinds with their ages, the newest first.
    func events(of kinds: [AnnotationLog.Kind], at isWanted: (_ time: Int64) -> Bool = { _ in true }) -> [String] {
        let wanted = marks.filter { mark in isWanted(mark.time) && kinds.contains { $0.rawValue == mark.kind }
        }
        return wanted.reversed().map { "\($0.text.dropLast()) (\(Quantity.period(Double(time - $0.time))) ago)" }
    }

    /// Whether the cluster has changed its plugins so recently that a rollback is likely to help.
    var hasNewPluginSet: Bool {
        self[.pluginSet] > 1
            && events(of: [.activation]) { time - $0 < 900 }.contains { $0.contains("was activated") }
    }

    var isStalled: Bool { self[.stalled] == 1 }
}

extension MemberRecord {
    func name(of id: String) -> String { facts.names[id] ?? id }
}

extension [String] {
    /// `a`, `a and b`, `a, b and c`
    var listed: String { count < 2 ? joined() : dropLast().joined(separator: ", ") + " and " + self[count - 1] }
}

/// A bound on a metric. A check evaluates it, and its alert prints it as PromQL, so the two cannot disagree.
///
/// A condition that needs more than one bound stays in its check, and the alert follows it: see `Alert.failing`.
struct Threshold: Sendable {
    enum Measure: Sendable {
        case value
        /// The value without its sign.
        case magnitude
        /// The growth of a counter.
        case increase(minutes: Int)
    }

    let metric: Metric
    let measure: Measure
    let bound: Double

    init(_ metric: Metric, _ measure: Measure = .value, above bound: Double) {
        self.metric = metric
        self.measure = measure
        self.bound = bound
    }

    /// The series that are above the bound, with their values.
    func exceeded(by member: any RecentPast) -> [MetricWindow.Labels: Double] {
        switch measure {
        case .value: return member.latest[metric].filter { $0.value > bound }
        case .magnitude: return member.latest[metric].filter { abs($0.value) > bound }
        case .increase(let minutes):
            let window = member.window(.seconds(60 * minutes))
            return window.new.increases(metric, since: window.old).filter { $0.value > bound }
        }
    }

    /// The same condition in PromQL.
    var expression: String {
        let number = Int(exactly: bound)?.description ?? bound.description
        return switch measure {
        case .value: "\(metric) > \(number)"
        case .magnitude: "abs(\(metric)) > \(number)"
        case .increase(let minutes): "increase(\(metric)[\(minutes)m]) > \(number)"
        }
    }
}

/// A bound on how often an event may happen to a member. Unlike a counter, its events survive restarts.
struct Recurrence: Sendable {
    static let crashes = Recurrence(kind: .start, verb: "has crashed", tolerated: 0, minutes: 15)
    static let lostLeaderships = Recurrence(kind: .election, verb: "has lost its leadership", tolerated: 1, minutes: 15)
    static let pauses = Recurrence(kind: .pause, verb: "was paused", tolerated: 1, minutes: 5)

    private static let minPauseSeconds = 60.0

    let kind: AnnotationLog.Kind
    let verb: String
    let tolerated: Int
    let minutes: Int

    func symptoms(of member: any RecentPast) -> [Symptom] {
        guard let (times, text) = faults(of: member), times.count > tolerated, let last = times.last else { return [] }
        // It is over when the next one is well overdue.
        let interval = Double(last - (times.dropLast().last ?? last))
        let pause = Double(member.time - last)
        return [Symptom(text, overFor: pause > max(Self.minPauseSeconds, 2 * interval) ? pause : nil)]
    }

    /// Describes faults that are too few for a finding.
    func note(on member: any RecentPast) -> String? {
        faults(of: member).flatMap { $0.times.count <= tolerated ? $0.text : nil }
    }

    private func faults(of member: any RecentPast) -> (times: [Int64], text: String)? {
        let faults = member.events(kind, minutes: minutes).filter { !$0.fault.isEmpty }
        guard let last = faults.last else { return nil }
        let times = faults.count == 1 ? "once" : "\(faults.count) times"
        let cause = faults.count == 1 ? ": \(last.fault)" : ". The last time, \(last.fault)"
        return (faults.map(\.time), "The member \(verb) \(times) in the last \(minutes) minutes\(cause).")
    }
}

extension RecentPast {
    /// An event can be a little newer than the last sample. One that is far ahead was noted by a wrong clock.
    fileprivate func events(_ kind: AnnotationLog.Kind, minutes: Int) -> [Moonraftpb_Mark] {
        marks.filter { $0.kind == kind.rawValue && (time &- $0.time).magnitude < 60 * minutes }
    }
}

extension MemberRecord {
    /// More orderly shutdowns in a quarter of an hour may be the work of a liveness probe.
    private static let usualShutdowns = 3

    /// What is worth knowing about this member, but is no fault.
    var notes: [String] {
        var notes = [Recurrence.lostLeaderships, .pauses].compactMap { $0.note(on: self) }
        let shutdowns = events(.stop, minutes: 15).count
        if shutdowns > Self.usualShutdowns {
            notes.append("The member was stopped and restarted \(shutdowns) times in the last 15 minutes.")
        }
        if isSet(.serving, "state", "read_only") {
            notes.append(
                "The cluster is a read-only copy of etcd, so it rejects writes and never reports that it is ready. "
                    + "`moonctl migrate --report` says how current it is.")
        } else if !facts.compactsAutomatically, self[.compactRevision] <= 0 {
            notes.append("Automatic compaction is off, so the history grows. Set compaction.auto-retention.")
        }
        return notes
    }
}
