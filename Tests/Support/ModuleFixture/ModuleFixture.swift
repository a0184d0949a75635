// The API of a member with its modules, as the server's process puts it together. The tests of the API and the fuzzers use it.

import Logging
import MoonraftAPI
import MoonraftArchive
import MoonraftConsole
import MoonraftDoctor
import MoonraftInspection
import MoonraftMigration
import MoonraftManagedMembership
import MoonraftModuleKit
import MoonraftPeering
import MoonraftPluginRuntime
import MoonraftProviders
import MoonraftRPC
import MoonraftRemoteSinks
import MoonraftReplica
import MoonraftReplicatedSettings
import MoonraftSettings
import MoonraftSignOn
import MoonraftStateMachine
import MoonraftTracing
import NIOCore

/// The modules that add methods or settings.
package let testedModules: [any Module.Type] = [
    MigrationModule.self,
    ArchiveModule.self,
    TracingModule.self,
    DoctorModule.self,
    ManagedMembershipModule.self,
    ReplicatedSettingsModule.self,
    ConsoleModule.self,
    InspectionModule.self,
    RemoteSinksModule.self,
    SignOnModule.self,
    ProvidersModule.self,
]

package let testedExtensions = PluginExtensions(of: testedModules)

extension Method {
    /// The built-in methods and those of ``testedModules``. A test compares this list with what a server has.
    package static let allCases: [Method] =
        builtIn + [
            .importData, .link, .migrationReport,
            .consoleFigures, .consoleActivity, .consoleViewer,
            .diagnose, .emergencyDiagnose,
            .settingsShow, .settingsHistory, .settingsDiff, .settingsApply,
            .history, .usage, .auditSearch, .memberPlugins, .scan, .eval, .listHoldings, .endHolding,
            .sinkStatus, .sinkTest, .sinkDeadLetters, .sinkReplay, .whoAmI,
        ]
}

extension SettingTable {
    package static let tested = SettingTable(testedModules)
}

package struct ModuleFixture: Sendable {
    package let member: MemberHandle
    package let host: ModuleHost
    package let server: APIServer

    /// - Parameter flags: the settings of the modules.
    package init(
        _ api: SharedServices, modules: [any Module.Type] = testedModules, flags: [String] = [],
        rpc: RPCServerConfiguration = RPCServerConfiguration(), admin: PluginAdministration? = nil
    ) throws {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let loaded = try LoadedConfiguration(arguments: flags, environment: [:], table: SettingTable(modules))
        let settings = MemberSettings(loaded, api.node)
        member = MemberHandle(
            settings: settings, api: api, peers: Alone(members: api.node.members, peerInfo: api.node.peerInfo),
            logger: logger,
            checks: modules.flatMap { $0.checks })
        host = try ModuleHost(modules, member)
        server = try APIServer(
            api, extensions: host.modules, configuration: rpc, loopCount: 1, admin: admin, logger: logger)
    }

    private struct Alone: Peers {
        let members: [Member]
        let peerInfo: PeerInfo
        var counters: [PeerCounters] { [] }

        func queryAll(_ query: [UInt8]) -> EventLoopFuture<[PeerQueryResponse]>? { nil }
    }
}
