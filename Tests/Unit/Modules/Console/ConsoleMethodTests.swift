// Who may call the methods of the module, and when a member serves them.

import MoonraftAdminWire
import MoonraftBase
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftConsole
@testable import MoonraftPluginRuntime

@Suite struct ConsoleMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            openToEveryUser: [.consoleFigures, .consoleViewer],
            servedWithoutLeader: [.consoleFigures, .consoleActivity, .consoleViewer],
            servedByLearners: [.consoleFigures, .consoleActivity, .consoleViewer],
            servedDuringImport: [.consoleFigures, .consoleViewer],
            notDecodedFirst: [.consoleFigures, .consoleActivity, .consoleViewer],
            namesForPlugins: [.consoleFigures: "status", .consoleActivity: "status", .consoleViewer: "status"],
            paths: ["console/figures": "Figures", "console/activity": "Activity", "console/viewer": "Viewer"])
        #expect(try MethodRules(of: ConsoleModule.self) == expected)
    }

    @Test func pluginsSeeWhatAConsoleAsksFor() throws {
        for (method, name) in [(MoonraftAPI.Method.consoleFigures, "figures"), (.consoleActivity, "activity")] {
            let kind = try #require(method.pluginKind)
            #expect(
                try [UInt8]().withUnsafeBytes { try RequestOps.request(method, kind, $0) }.name == "console " + name)
        }
    }

    @Test func withoutUsersOnlyThisMachineSeesTheActivity() throws {
        try withStillNode(modules: console, flags: consoleOn) { still in
            still.lead()
            #expect(try InProcessCall(still, .consoleActivity, from: "10.0.0.7").end()?.code == .permissionDenied)
            still.modules.host.start()
            let statistics = try InProcessCall(still, .consoleFigures, from: "10.0.0.7")
            #expect(try statistics.take(Moonraftpb_MemberStatistics.self).leader == still.node.memberID.rawValue)
            try statistics.cancel()
        }
    }

    @Test func aConsoleIsNotifiedWhenTheServerStops() throws {
        try withStillNode(modules: console, flags: consoleOn) { still throws in
            let call = try InProcessCall(still, .consoleFigures)
            try call.drain()
            #expect(call.end() == RPCStatus(.unavailable, "etcdserver: server stopped"))
        }
    }

    @Test(arguments: [true, false]) func aStreamOfFiguresHasOneRecord(isAllowed: Bool) throws {
        let plugin = auditingPlugin(
            "r.rpc, r.code, r.allowed", hooks: ["authz"], "authz = function() return \(isAllowed) end,")
        try withNode(plugin: plugin, modules: console, flags: consoleOn) { served throws in
            let stream = try served.open(.consoleFigures)
            _ = stream.receive(timeout: .seconds(30))
            #expect(served.lines("audit", count: 1) == ["status \(isAllowed ? 0 : 7) \(isAllowed)"])
            stream.cancel()
        }
    }

    @Test func aStreamThatIsCancelledWhileItsDecisionIsRecordedGetsItsResultRecordedToo() throws {
        try withNode(plugin: auditingPlugin("r.stage", stage: nil), modules: console, flags: consoleOn) {
            served throws in
            _ = try InProcessCall(served, .consoleFigures, isCancelled: true)
            #expect(served.lines("audit", count: 2) == ["decided", "completed"])
        }
    }
}
