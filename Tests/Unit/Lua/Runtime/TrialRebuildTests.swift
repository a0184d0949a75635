import MoonraftBase
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

struct TrialRebuildTests {
    @Test func aVerificationEndsWhenItsClientHasLeft() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p",
            manifest: """
                hooks = ["admit_mutate"]
                derived = [{ prefix = "/d/", sources = ["/s/"], job = "build" }]
                jobs.build = {}
                """,
            lua: "return { admit_mutate = function() end, jobs = { build = function() return 'more' end } }")
        let set = try fixture.load("[[plugin]]\nname = \"p\"")
        var steps = 0
        let status = #expect(throws: RPCStatus.self) {
            try TrialRebuild(set.derivations[0], on: FakeStore()).run(set) {
                steps += 1
                return steps == 3
            }
        }
        #expect(status?.message.hasSuffix("the client has left") == true && steps == 3)
    }
}
