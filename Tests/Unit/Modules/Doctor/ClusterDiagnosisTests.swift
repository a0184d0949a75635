import Foundation
import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import Testing

@testable import MoonraftDoctor

@Suite struct ClusterDiagnosisTests {
    private func reports(_ change: (inout Patient) -> Void = { _ in }) -> [Moonraftpb_DiagnosisReport] {
        var patient = Patient()
        patient.run(seconds: 2)
        change(&patient)
        patient.run(seconds: 10)
        return ["m1", "m2", "m3"].map(patient.report)
    }

    private func absent(_ name: String, isLearner: Bool = false) -> Moonraftpb_DiagnosisReport {
        .with {
            $0.member.name = name
            $0.member.isLearner = isLearner
            $0.member.problem = "not reachable"
        }
    }

    @Test func theLoadOfAllMembersIsSummedUp() {
        let diagnosis = Moonraftpb_DiagnoseResponse(reports: reports { $0.serve(["alice": 10]) }, table: testedTable)
        #expect(diagnosis.findings.isEmpty)
        #expect(diagnosis.observations.now.rows.filter { $0.kind == .user }.map(\.requestsPerSecond) == [30])
    }

    @Test func whatAllMembersSeeIsOneFinding() {
        let findings = Moonraftpb_DiagnoseResponse(reports: reports { $0.sample.facts.voters = 4 }, table: testedTable)
            .findings
        #expect(findings.map(\.check) == ["even-voters"] && findings[0].members.isEmpty)
    }

    @Test func aLostQuorumStandsUnderItsCauseAndLearnersDoNotCount() {
        let own = reports()
        let lost = Moonraftpb_DiagnoseResponse(reports: [own[0], absent("m2"), absent("m3")]).findings
        #expect(lost.withEffects.map(\.check) == ["member-down", "no-quorum"] && lost.showNoQuorum)
        #expect(lost[0].members == ["m2", "m3"] && lost[0].severity == .critical)
        let kept = Moonraftpb_DiagnoseResponse(reports: [own[0], absent("m2", isLearner: true)]).findings
        #expect(kept.map(\.check) == ["member-down"])
    }

    @Test func aSlowLeaderShouldHandOverToAHealthyVoter() {
        var all = reports()
        for index in all.indices {
            all[index].member.id = UInt64(10 + index)
            all[index].member.state.leader = 10
        }
        func command(slow: [Int]) -> String? {
            var all = all
            for index in slow {
                all[index].findings = [
                    .with {
                        $0.severity = .warning
                        $0.command = Check.moveLeader
                    }
                ]
            }
            return Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).findings.first?.command
        }
        #expect(command(slow: [0, 1]) == "moonctl move-leader c")
        #expect(command(slow: [1]) == "moonctl top" && command(slow: [0, 1, 2]) == "moonctl top")
    }

    @Test func differencesNameTheMembersOfEachValue() {
        var all = reports()
        for index in all.indices {
            all[index].member.version = index == 0 ? "0.6.0" : "0.5.0"
            all[index].member.settings["storage.quota"] = index == 2 ? "1GiB" : "2GiB"
        }
        #expect(
            Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).findings.withEffects.map(\.text) == [
                "The version differs: 0.5.0 on m2 and m3; 0.6.0 on m1.",
                "The setting storage.quota differs: 1GiB on m3; 2GiB on m1 and m2.",
            ])
    }

    @Test(.needs(check: "backups-fail")) func theNewestBackupOfAnyMemberCounts() {
        var all = reports()
        let now = Double(all[0].member.figures.time)
        for index in all.indices {
            all[index].member.gauges = [maxBackupAge: 62, restorableTime: now - 7200]
        }
        #expect(
            Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).findings.map(\.text) == [
                "The newest restorable point is 2 h old."
            ])
        all[1].member.gauges[restorableTime] = now - 1
        #expect(Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).findings.isEmpty)
    }

    @Test func anEventThatAllMembersSeeIsOneAnnotation() {
        var all = reports()
        for (index, time) in [Int64(100), 101, 500].enumerated() {
            all[index].observations.marks = [.with { $0.time = time }]
        }
        #expect(
            Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).observations.marks.map(\.members) == [
                ["m1", "m2"], ["m3"],
            ])
    }

    @Test func extremeNumbersOfAnotherMemberDoNotTrap() {
        var all = reports()
        all[0].member.figures.time = .max
        all[0].member.gauges = [maxBackupAge: -.infinity, restorableTime: 1e300]
        all[0].observations.marks = [.with { $0.time = .min }, .with { $0.time = .max }]
        all[0].observations.now.rows = [.with { $0.requestsPerSecond = .nan }]
        all[0].findings = [.with { $0.severity = .UNRECOGNIZED(Int(Int32.min)) }]
        #expect(Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).members.count == 3)
    }

    @Test(.needs(check: "backups-fail"), arguments: [true, false]) func aMemberWithoutALeaderDoesNotBlameItsArchive(
        hasLeader: Bool
    ) {
        let all = reports { $0.gauges = ["etcd_server_has_leader": hasLeader ? 1 : 0, "moonraft_backup_failing": 1] }
        let checks = Moonraftpb_DiagnoseResponse(reports: all, table: testedTable).findings.map(\.check)
        #expect(checks == [hasLeader ? "backups-fail" : "no-leader"])
    }
}
