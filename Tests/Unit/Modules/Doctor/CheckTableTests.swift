import Foundation
import MoonraftModuleKit
import MoonraftServer
import Testing

@testable import MoonraftDoctor
@testable import MoonraftTestBasics

let testedTable = CheckTable(adding: allModules.flatMap { $0.checks })

extension Trait where Self == ConditionTrait {
    /// For a test of how doctor treats a check that another module offers.
    static func needs(check name: String) -> Self {
        .enabled(if: testedTable.topics.flatMap(\.checks).contains { $0.name == name })
    }
}

/// The alerts and the runbook come from the table of checks. With UPDATE_REFERENCE=1 in the environment, a test writes the
/// alerts (`make docs`).
@Suite struct CheckTableTests {
    private let table = testedTable

    @Test func everyCheckHasItsOwnNameAnAlertAndASectionInTheRunbook() throws {
        let checks = table.topics.flatMap(\.checks)
        #expect(Set(checks.map(\.name)).count == checks.count)
        #expect(checks.filter(\.alerts.isEmpty).map(\.name) == ["client-url-fails"], "only a client can see that")
        let headings = try Repository.text(of: CheckTable.runbook).split(separator: "\n").filter { $0.hasPrefix("## ") }
        #expect(Set(headings.map { String($0.dropFirst(3)) }) == Set(table.topics.map(\.title)))
    }

    @Test func anAlertThatFollowsItsCheckNamesOneThatMembersExport() {
        for check in table.topics.flatMap(\.checks) {
            for alert in check.alerts where alert.expression.contains("moonraft_check_failing") {
                #expect(alert.expression.contains("\"\(check.name)\"") && table.namesOfMember.contains(check.name))
            }
        }
    }

    @Test func committedAlertsAreTheGeneratedOnes() throws {
        var rules = """
            # Alerts for a Moonraft cluster, for Prometheus' `rule_files`. `runbook_url` leads to what to do about each. Replace
            # `docs/generated/runbook.md` by an address if your team reads the runbook elsewhere. docs/operating/monitoring.md shows how to install this file.
            #
            # `make docs` writes this file from the checks of `moonctl doctor`, in Sources/Modules/Doctor/Checks.
            #
            # Rules written for etcd work as well: the series that they ask for have etcd's names and meaning. These use some that
            # etcd lacks: the lag of a follower, standing alarms, and the bytes in use, which are what the quota counts here.
            groups:

            """
        for name in Topic.Area.allCases {
            let topics = table.topics.filter { $0.area == name }
            rules += "  - name: moonraft-\(name)\n    rules:\n"
            rules += topics.flatMap { topic in topic.checks.flatMap(\.alerts).map { Self.rule($0, topic) } }.joined(
                separator: "\n")
        }
        try Repository.expect("deploy/prometheus/alerts.yml", is: rules)
    }

    private static func rule(_ alert: Alert, _ topic: Topic) -> String {
        let lines = alert.expression.split(separator: "\n")
        let expression = lines.count == 1 ? alert.expression : ">" + lines.map { "\n          \($0)" }.joined()
        return """
                  - alert: \(alert.name)
                    expr: \(expression)\(alert.pending.isEmpty ? "" : "\n        for: \(alert.pending)")
                    labels: {severity: \(alert.severity)}
                    annotations:
                      summary: "\(alert.summary.replacing("\"", with: "\\\""))"
                      runbook_url: \(CheckTable.runbook)#\(topic.anchor)

            """
    }

    /// scripts/runbook_page.py reads the checks from the source text, so it could overlook one.
    @Test func eachSectionOfTheRunbookNamesItsChecksAlertsAndSigns() throws {
        let sections: [Substring] = try Repository.text(of: CheckTable.runbook).split(separator: "\n## ")
        for topic in table.topics {
            let section: Substring = sections.first { $0.hasPrefix(topic.title + "\n") } ?? ""
            let checks: [String] = topic.checks.map { "`\($0.name)`" }
            let alerts: [String] = topic.checks.flatMap(\.alerts).map(\.name)
            let missing: [String] = (checks + alerts + topic.signs).filter { !section.contains($0) }
            #expect(missing.isEmpty, "run make docs")
        }
    }
}
