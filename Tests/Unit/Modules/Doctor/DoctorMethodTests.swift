// Who may call the methods of the module, and when a member serves them.

import MoonraftAdminWire
import MoonraftMetrics
import MoonraftNode
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftDoctor
@testable import MoonraftModuleKit

/// Another module, with a metric and a check.
private final class Greeter: Module {
    private static let greeters = Metric.gauge("test_greeters", "Greeters.")

    init(_ member: MemberHandle) {}

    func writeMetrics(to out: inout Exposition) { out.write(Self.greeters, 1) }

    static let checks = [
        Topic(
            .clients, title: "Somebody greets",
            checks: [
                Check(
                    name: "greets", severity: .info, advice: "Greet back.",
                    detector: .member { member in
                        member.marks.filter { $0.kind == "greeting" && member[greeters] == 1 }.map { Symptom($0.text) }
                    }, alerts: [])
            ])
    ]
}

@Suite struct DoctorMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            needingNoUser: [.emergencyDiagnose], servedWithoutLeader: [.diagnose],
            servedByLearners: [.diagnose, .emergencyDiagnose], servedDuringImport: [.diagnose, .emergencyDiagnose],
            paths: ["inspection/diagnose": "Diagnose", "inspection/emergency-diagnose": "EmergencyDiagnose"])
        #expect(try MethodRules(of: DoctorModule.self) == expected)
    }

    @Test func aDiagnosisRunsTheChecksOfOtherModulesOnTheirMetricsAndEvents() throws {
        try withNode(modules: [DoctorModule.self, Greeter.self]) { served throws in
            served.node.bus.report(.module(kind: "greeting", text: "Ann was greeted."))
            func texts() -> [String] {
                let response = try? Moonraftpb_DiagnoseResponse(serializedBytes: served.response(.diagnose, []))
                return response?.findings.filter { $0.check == "greets" }.map(\.text) ?? []
            }
            #expect(eventually { texts() == ["Ann was greeted."] })
            let series = #"moonraft_check_failing{check="greets"} 1"#
            #expect(eventually { (try? served.http("GET", "/metrics").body.contains(series)) == true })
        }
    }
}
