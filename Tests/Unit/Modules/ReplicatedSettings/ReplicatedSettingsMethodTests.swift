// Who may call the methods of the module, and when a member serves them.

import MoonraftReplicatedSettingsMessages
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftModuleKit
@testable import MoonraftReplicatedSettings

@Suite struct ReplicatedSettingsMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            servedWithoutLeader: [.settingsShow])
        #expect(try MethodRules(of: ReplicatedSettingsModule.self) == expected)
    }

    @Test func aMemberThatStopsDoesNotRejectTheSettingsThatAnotherApplies() throws {
        try withNode(modules: [ReplicatedSettingsModule.self]) { served throws in
            served.modules.host.stop()
            let query = MemberQuery<Moonraftpb_SettingsRequest, Moonraftpb_MemberSettings>("settings check")
            let loop = served.server.rpc.loops[0].eventLoop
            let bytes = try served.modules.host.queryHandler(query.encode(.init()), loop).wait()
            let member = MemberResponse<Moonraftpb_MemberSettings>(
                .init(member: .init(id: 1, name: "a"), result: .success(bytes)))
            #expect(member.problem.isEmpty && member.value?.problems == [])
        }
    }
}
