import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftModuleKit
import MoonraftSettings
import MoonraftTOML

extension Method {
    private static let service = "moonraftpb.Console"
    private static let traits: MethodDefinition.Traits = [
        .passesHooks, .isForOwnPages, .isServedByLearner, .isServedWithoutLeader,
    ]

    // Plugins see these as a status request. The subject distinguishes them.
    package static let consoleFigures = Method(
        MethodDefinition(
            service, "Figures", callers: .users, traits: [traits, .streamsResponses, .isServedWithoutData],
            subject: .text("console figures"),
            json: ("console/figures", Moonraftpb_ConsoleFiguresRequest.self, Moonraftpb_MemberStatistics.self)))
    package static let consoleActivity = Method(
        MethodDefinition(
            service, "Activity", callers: .root, traits: [traits, .streamsResponses],
            subject: .text("console activity"),
            json: ("console/activity", Moonraftpb_ConsoleActivityRequest.self, Moonraftpb_ConsoleActivityResponse.self))
    )
    package static let consoleViewer = Method(
        MethodDefinition(
            service, "Viewer", callers: .identified, traits: [traits, .isServedWithoutData],
            subject: .text("console viewer"),
            json: ("console/viewer", Moonraftpb_ConsoleViewerRequest.self, Moonraftpb_ConsoleViewerResponse.self)))
}

private struct ConsoleSection: ResolvingSection {
    let isOn = Setting.boolean(
        "clients.console",
        """
        Serves a page for operators under /console on the same addresses. It needs the JSON gateway.
        """)

    func resolve(_ loaded: inout LoadedConfiguration) throws(ConfigurationError) {
        guard loaded.configuration[self].isOn, !loaded.configuration.clients.hasGateway else { return }
        throw loaded.failure(isOn.key, "needs clients.json-gateway")
    }
}

private struct ConsoleInit: InitPart {
    func add(to plan: inout ClusterPlan) { plan.tables.append("[clients]\nconsole = true") }
}

/// The web console: its pages, and the calls that they need beyond etcd's API.
package final class ConsoleModule: Module {
    package static let settings: [any SettingsSection] = [ConsoleSection()]
    package static let initPart: (any InitPart.Type)? = ConsoleInit.self

    private let member: MemberHandle
    /// Nil while the console is switched off.
    private let feed: ConsoleFeed?

    package init(_ member: MemberHandle) {
        self.member = member
        feed = member.settings.configuration[ConsoleSection()].isOn ? ConsoleFeed(member) : nil
    }

    package var routes: [MethodRoute] {
        let viewers = feed?.viewers
        return [
            .stream(.consoleFigures) { ConsoleCall($0, viewers, .consoleFigures) },
            .stream(.consoleActivity) { ConsoleCall($0, viewers, .consoleActivity) },
            .unary(.consoleViewer) { [member] request, message in
                guard viewers != nil else { throw RPCStatus.consoleIsOff }
                ConsoleViewer.serve(request, message, member.status)
            },
        ]
    }

    package var pages: [PageDirectory] {
        let isOn = feed != nil
        return [
            PageDirectory("console", usesGateway: isOn) { file, request, responder in
                isOn
                    ? ConsolePages.serve(file, request, responder)
                    : ConsolePages.notFound(RPCStatus.consoleIsOff.message, responder)
            }
        ]
    }

    package func start() {
        guard let feed else { return }
        feed.start()
        member.subscribe(as: "console-events") { _ in feed.wake() }
    }

    package func stop() { feed?.stop() }
}

extension RPCStatus {
    static let consoleIsOff = RPCStatus(.unimplemented, "moonraft: the console is switched off; see clients.console")
}
