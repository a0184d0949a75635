import Logging
import MoonraftAdminWire
import MoonraftModuleKit
import Testing

@testable import MoonraftDoctor

@Suite struct CauseTests {
    private var patient = Patient()

    private var findings: [Moonraftpb_Finding] {
        Moonraftpb_DiagnoseResponse(reports: [patient.report(as: "m1")], table: testedTable).findings
    }

    private func finding(
        _ check: String, on member: String = "m1", _ severity: Moonraftpb_Finding.Severity = .warning,
        leadsTo: [Condition] = [], followsFrom: [Condition] = [], party: String = "", isOver: Bool = false
    ) -> Moonraftpb_Finding {
        .with {
            $0.check = check
            $0.members = [member]
            $0.severity = severity
            $0.leadsTo = leadsTo.map { $0.token(of: party) }
            $0.followsFrom = followsFrom.map { $0.token(of: party) }
            if isOver { $0.overSeconds = 10 }
        }
    }

    private func outline(_ findings: Moonraftpb_Finding...) -> [[String]] {
        findings.folded { _ in 0 }.map { [$0].withEffects.map(\.check) }
    }

    @Test func aCauseStandsAboveItsEffectsAndTakesTheirSeverity() {
        let folded = [
            finding("errors", .critical, followsFrom: [.notServing]), finding("other"),
            finding("elections", leadsTo: [.notServing], followsFrom: [.slowDisk]),
            finding("disk", .info, leadsTo: [.slowDisk]),
        ].folded { _ in 0 }
        #expect(folded.map(\.check) == ["disk", "other"] && folded[0].severity == .critical)
        #expect(folded[0].effects.map(\.check) == ["errors", "elections"])
    }

    @Test func aConditionReachesOnlyAsFarAsItsScope() {
        for (condition, member, party, count) in [
            (Condition.delay, "m2", "b", 1), (.slowDisk, "m1", "b", 1), (.slowDisk, "m2", "a", 2),
            (.pluginFails, "m2", "a", 1), (.pluginFails, "m1", "b", 2),
        ] {
            let effect = finding("effect", on: member, followsFrom: [condition], party: party)
            #expect(outline(finding("cause", leadsTo: [condition], party: "a"), effect).count == count)
        }
    }

    @Test func findingsThatExplainEachOtherAreBothKept() {
        let one = finding("one", leadsTo: [.delay], followsFrom: [.delay])
        #expect(outline(one, one, one).map(\.count) == [3])
    }

    @Test func whatIsOverComesLastAndExplainsNothingThatGoesOn() {
        let past = finding("past", leadsTo: [.delay], isOver: true)
        #expect(outline(past, finding("now", .info, followsFrom: [.delay])) == [["now"], ["past"]])
        #expect(outline(past, finding("then", followsFrom: [.delay], isOver: true)) == [["past", "then"]])
    }

    @Test func membersThatDifferOnlyInTheirNumbersShareAFinding() {
        let texts = ["A sync takes 30 ms here.", "A sync takes 1.5 s here.", "A commit takes 30 ms here."]
        let all = zip(["m1", "m2", "m3"], texts).map { member, text in
            var finding = finding("disk", on: member)
            finding.text = text
            return finding
        }
        #expect(all.merged.map(\.members) == [["m1", "m2"], ["m3"]])
    }

    @Test(.needs(check: "provider-fails")) mutating func aProviderThatIsDownIsNotBlamedOnItsPlugin() {
        patient.run(seconds: 10) {
            $0.pluginErrors["ask", default: 0] += 10
            let labels = ["plugin": "ask", "provider": "tickets", "result": "timeout"]
            $0.series["moonraft_provider_calls_total", default: [:]][labels, default: 0] += 10
        }
        #expect(findings.count == 1 && findings.withEffects.map(\.check) == ["provider-fails", "plugin-fails"])
    }

    @Test(arguments: [(10.0, 8, true), (10, 2, false), (0.05, 20, false)])
    mutating func errorsAreOverAfterAPauseThatIsLongForTheirRate(rate: Double, pause: Int, isOver: Bool) {
        patient.run(seconds: 40) { $0.pluginErrors["ask", default: 0] += 2 * rate }
        patient.run(seconds: pause)
        #expect(findings.map(\.isOver) == [isOver] && findings[0].command.isEmpty == isOver)
        #expect(findings[0].text.hasPrefix("This has not happened for") == isOver)
    }

    @Test mutating func aBurstOfLostRecordsIsOverAsSoonAsItsCauseButKeepsItsAdvice() {
        patient.run(seconds: 1000)
        patient.run(seconds: 6) { $0.gauges["moonraft_plugin_audit_gaps_total", default: 0] += 20 }
        #expect(findings.map(\.severity) == [.critical])
        patient.run(seconds: 8)
        #expect(findings.map(\.isOver) == [true] && !findings[0].advice.hasPrefix("Nothing"))
    }

    @Test(arguments: [(100.0, true), (10_000, false)])
    mutating func aRollbackIsAdvisedOnlyIfANewSetFailsOften(calls: Double, isAdvised: Bool) {
        let mark = Moonraftpb_Mark.with { [time = patient.seconds] in
            $0.kind = "activation"
            $0.text = "Plugin set 2 was activated."
            $0.time = time
        }
        patient.record.annotations.start(as: .init(1), after: [mark], crash: nil, at: patient.seconds)
        patient.gauges["moonraft_plugin_set"] = 2
        patient.run(seconds: 10) {
            let labels = ["plugin": "index", "hook": "admit_mutate"]
            $0.series["moonraft_plugin_errors_total", default: [:]][labels, default: 0] += 50
            $0.series["moonraft_plugin_calls_total", default: [:]][labels, default: 0] += calls
        }
        #expect(findings.map { $0.advice.contains("rollback") } == [isAdvised])
    }

    @Test(arguments: [(16e6, "moonctl usage"), (64e6, "moonctl alarm disarm")])
    mutating func aRaisedQuotaAdvisesNoCompaction(quota: Double, command: String) {
        patient.series["moonraft_alarms"] = [["type": "NOSPACE"]: 1]
        patient.gauges["etcd_server_quota_backend_bytes"] = quota
        patient.gauges["etcd_mvcc_db_total_size_in_use_in_bytes"] = 15.9e6
        patient.run(seconds: 2)
        #expect(findings.map(\.check) == ["database-full"] && findings[0].command == command)
    }

    @Test(arguments: [(1e6, false), (6e8, true)])
    mutating func aDiskThatOtherFilesHaveFilledIsNoReasonToDeleteKeys(database: Double, isAdvised: Bool) {
        patient.gauges["moonraft_disk_room_bytes"] = 0
        patient.gauges["moonraft_disk_size_bytes"] = 1e9
        patient.gauges["etcd_mvcc_db_total_size_in_bytes"] = database
        patient.run(seconds: 2)
        #expect(findings.filter { $0.check == "disk-full" }.map { $0.advice.contains("delete keys") } == [isAdvised])
    }

    @Test mutating func theAdviceOnSettingsThatWaitAfterARestoreNamesApply() {
        patient.sample.facts.unusedSettings = ["The restored data has other values for backup.folder."]
        patient.run(seconds: 2)
        #expect(findings[0].advice.contains("moonctl config apply"))
    }

    @Test mutating func aFindingQuotesTheLatestErrorOfItsOwnPluginButNotInABundle() {
        let problems = LoggedProblems()
        let logger = Logger(label: "") { _ in problems.handler }
        for (plugin, error) in [("ask", "old"), ("ask", "secret"), ("other", "unrelated")] {
            logger.error("hook failed", metadata: ["plugin": "\(plugin)", "error": "\(error)"])
        }
        patient.sample.log = problems.all
        patient.run(seconds: 4) { $0.pluginErrors["ask", default: 0] += 10 }
        #expect(findings.map(\.detail) == ["hook failed (error: secret, plugin: ask)"] && problems.all.count == 2)

        var response = Moonraftpb_DiagnoseResponse.with { $0.findings = [.with { $0.effects = findings }] }
        response.removeKeys()
        #expect(!response.textFormatString().contains("secret"))
    }

    @Test(arguments: [true, false]) mutating func anErrorThatNoCheckCoversIsQuotedForFiveMinutes(isError: Bool) {
        patient.sample.log = [.init("plugins not reloaded", fields: [:], isError: isError, time: patient.seconds)]
        patient.run(seconds: 290)
        #expect(findings.map(\.detail) == (isError ? ["plugins not reloaded"] : []))
        patient.run(seconds: 10)
        #expect(findings.isEmpty)
    }
}
