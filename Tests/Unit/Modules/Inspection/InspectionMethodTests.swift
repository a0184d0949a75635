// Who may call the methods of the module, and when a member serves them.

import Foundation
import MoonraftInspectionMessages
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftInspection

@Suite struct InspectionMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            openToEveryUser: [.history, .usage], usingKeys: [.history, .usage],
            servedWithoutLeader: [.usage, .auditSearch, .memberPlugins, .listHoldings, .endHolding],
            servedByLearners: [.usage],
            paths: [
                "holdings/list": "List", "holdings/end": "End", "inspection/history": "History",
                "inspection/usage": "Usage", "inspection/audit": "Audit", "inspection/plugins": "Plugins",
                "inspection/scan": "Scan",
            ])
        #expect(try MethodRules(of: InspectionModule.self) == expected)
    }

    @Test func aScanFindsStoredValuesThatAPluginInAnyModeWouldReject() throws {
        let script = """
            return { admit_mutate = function(req)
              for _, op in req:ops() do
                if op.kind == "put" and op.value == "bad" then return false, "a bad value" end
              end
            end }
            """
        try withNode(plugin: (["admit_mutate"], script), modules: [InspectionModule.self]) { served in
            try served.rebind("mode = \"audit\"")
            for (key, value) in ["a": "good", "b": "bad", "c": "good"] { #expect(served.write(key, value) == .ok) }
            var request = Moonraftpb_ScanRequest()
            request.rangeEnd = Data([0])
            var findings: [String] = []
            repeat {
                let page = try Moonraftpb_ScanResponse(serializedBytes: try served.response(.scan, request.encoded))
                findings += page.findings.map { String(decoding: $0.key, as: UTF8.self) + ": " + $0.text }
                request.key = page.next
            } while !request.key.isEmpty
            #expect(findings == ["b: a bad value"])
        }
    }
}
