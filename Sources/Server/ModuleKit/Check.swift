// What a module tells `moonctl doctor`, the console, `alerts.yml` and the runbook to look for.
//
// To add a check, add it to a topic, and run `make docs`. The runbook shows its advice, and the comment above the topic
// that begins with "Runbook:".

import FoundationEssentials
import MoonraftAdminWire
import MoonraftMetrics

/// A section of the runbook with its checks.
package struct Topic: Sendable {
    /// Findings of one severity appear in this order. Each is a group of alerts.
    package enum Area: CaseIterable, Sendable { case members, storage, limits, security, plugins, clients }

    /// A bounded queue, which diagnoses list among the member's resources. Each series of its limit is one queue.
    package struct Queue: Sendable {
        package let name: String
        package let title: String
        package let bytes: Metric
        package let limit: Metric
        /// From this share on, it is near its limit.
        package let share: Double
        package let advice: String
        package let command: String

        package init(
            _ name: String, title: String, bytes: Metric, limit: Metric, share: Double, advice: String, command: String
        ) {
            self.name = name
            self.title = title
            self.bytes = bytes
            self.limit = limit
            self.share = share
            self.advice = advice
            self.command = command
        }
    }

    package let area: Area
    package let title: String
    package let signs: [String]
    package let checks: [Check]
    package let queues: [Queue]
    package let notes: @Sendable ([Moonraftpb_MemberDiagnosis]) -> [String]

    /// - Parameters:
    ///   - signs: the errors and the alerts of etcd's mixin that also lead here, in Markdown.
    ///   - notes: what is worth knowing about the cluster, but is no fault.
    package init(
        _ area: Area, title: String, signs: [String] = [], checks: [Check], queues: [Queue] = [],
        notes: @escaping @Sendable ([Moonraftpb_MemberDiagnosis]) -> [String] = { _ in [] }
    ) {
        self.area = area
        self.title = title
        self.signs = signs
        self.checks = checks
        self.queues = queues
        self.notes = notes
    }
}

package struct Check: Sendable {
    package enum Detector: Sendable {
        /// Each member examines itself.
        case member(@Sendable (any RecentPast) -> [Symptom])
        /// The same for something that all members see, so the report of one is enough.
        case anyMember(@Sendable (any RecentPast) -> [Symptom])
        /// The member that responds compares the reports of all. Each report has the values of `gauges`, by their names.
        case cluster(gauges: [Metric] = [], @Sendable ([Moonraftpb_MemberDiagnosis]) -> [Symptom])
    }

    package let name: String
    package let severity: Moonraftpb_Finding.Severity
    package let advice: String
    package let command: String
    package let leadsTo: [Condition]
    package let followsFrom: [Condition]
    package let logLines: [String]
    package let isDamage: Bool
    package let detector: Detector
    package let alerts: [Alert]

    /// - Parameters:
    ///   - command: mends the problem, or else shows more about it.
    ///   - leadsTo: the conditions that its symptoms can bring about.
    ///   - followsFrom: the conditions that can explain its symptoms. A diagnosis lists them under the finding that leads to one.
    ///   - logLines: how the messages begin with which the member logs this problem. A finding quotes the latest such line.
    ///   - isDamage: whether its advice still applies when the problem is over.
    package init(
        name: String, severity: Moonraftpb_Finding.Severity, advice: String, command: String = "",
        leadsTo: [Condition] = [], followsFrom: [Condition] = [], logLines: [String] = [], isDamage: Bool = false,
        detector: Detector, alerts: [Alert]
    ) {
        self.name = name
        self.severity = severity
        self.advice = advice
        self.command = command
        self.leadsTo = leadsTo
        self.followsFrom = followsFrom
        self.logLines = logLines
        self.isDamage = isDamage
        self.detector = detector
        self.alerts = alerts
    }
}

/// What a check has seen.
package struct Symptom: ExpressibleByStringInterpolation {
    /// Sentences that name no key.
    package let text: String
    /// The members that it concerns, if not the one that has seen it.
    package var members: [String]?
    package var key = Data()
    /// Replace the severity, the command and the advice of the check.
    package var severity: Moonraftpb_Finding.Severity?
    package var command: String?
    package var advice: String?
    /// The plugin, the client or the alarm that it concerns. It narrows the conditions and the log lines of the check.
    package var party = ""
    /// In addition to those of the check.
    package var leadsTo: [Condition] = []
    package var followsFrom: [Condition] = []
    /// The seconds since it has stopped; nil while it goes on.
    package var overFor: Double?
    /// As in a `Finding`.
    package var detail = ""
    package var subject = ""
    package var weight = 0.0

    package init(
        _ text: String, members: [String]? = nil, key: Data = Data(), command: String? = nil, advice: String? = nil,
        party: String = "", overFor: Double? = nil
    ) {
        self.text = text
        self.members = members
        self.key = key
        self.command = command
        self.advice = advice
        self.party = party
        self.overFor = overFor
    }

    package init(stringLiteral text: String) { self.init(text) }
}

/// A rule for Prometheus. It waits longer than its check, because it wakes somebody.
package struct Alert: Sendable {
    package let name: String
    package let severity: Moonraftpb_Finding.Severity
    /// How long the condition must hold; empty if it fires at once.
    package let pending: String
    package let expression: String
    package let summary: String

    package init(
        _ name: String, _ severity: Moonraftpb_Finding.Severity, for pending: String = "", _ expression: String,
        summary: String
    ) {
        self.name = name
        self.severity = severity
        self.pending = pending
        self.expression = expression
        self.summary = summary
    }

    /// The expression of an alert that leaves the decision to a check of a single member.
    package static func failing(_ check: String) -> String { "\(Metric.checkFailing){check=\"\(check)\"} == 1" }
}

/// What a member remembers of its last hour.
package protocol RecentPast {
    /// The last sample of its metrics.
    var latest: MetricSnapshot { get }
    /// Of the last sample, in seconds since 1970.
    var time: Int64 { get }
    /// Oldest first. A module adds its own with `MemberEvents.mark`.
    var marks: [Moonraftpb_Mark] { get }
    /// The shortest window that has at least this length, or else the longest one.
    func window(_ length: Duration) -> MetricWindow
}

extension RecentPast {
    package var minute: MetricWindow { window(.seconds(60)) }
    package var hour: MetricWindow { window(.seconds(3600)) }

    /// The sum of the series of a gauge; 0 if there are none.
    package subscript(metric: Metric) -> Double { latest.value(metric) ?? 0 }

    /// The labels of the series of a gauge that have a value.
    package func series(_ metric: Metric, equal value: Double) -> [[String: String]] {
        latest[metric].filter { $0.value == value }.map(\.key)
    }

    /// For how many seconds something that was counted has been over; nil if it may go on.
    ///
    /// A pause means more after frequent events than after rare ones, so it must be several of their intervals long, or a minute.
    package func timeSinceEnd(_ count: (MetricWindow) -> Double) -> Double? {
        let windows = [6, 10, 20, 30, 40, 50, 60, 300, 900, 1800].map { window(.seconds($0)) }
        guard let pause = windows.prefix(while: { count($0) == 0 }).map(\.seconds).max() else { return nil }
        let interval = (minute.seconds - pause) / max(1, count(minute))
        return pause >= min(60, 4 * interval) ? pause : nil
    }

    /// One symptom for each plugin whose counters have grown in a window. It is over when they stop growing.
    package func symptoms(
        ofPlugins counters: [Metric], within length: Duration = .seconds(60),
        _ text: (_ plugin: String, _ count: Double) -> String
    ) -> [Symptom] {
        func counts(_ window: MetricWindow) -> [String: Double] {
            Dictionary(counters.flatMap { window.increases($0, by: "plugin").map { ($0, $1) } }, uniquingKeysWith: +)
        }
        return counts(window(length)).map { plugin, count in
            Symptom(
                text(plugin, count), party: plugin, overFor: timeSinceEnd { counts($0)[plugin] ?? 0 })
        }
    }
}

/// One symptom if the condition holds.
package func when(_ condition: Bool, _ symptom: @autoclosure () -> Symptom) -> [Symptom] {
    condition ? [symptom()] : []
}

extension Metric {
    package static let checkFailing = gauge(
        "moonraft_check_failing", "1 while this check of `moonctl doctor` finds something on the member, else absent.")
}
