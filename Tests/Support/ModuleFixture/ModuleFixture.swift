// The API of a member with its modules, as the server's process puts it together. The tests of the API and the fuzzers use it.

import Logging
import MoonraftAPI
import MoonraftModuleKit
import MoonraftPeering
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import NIOCore

package struct ModuleFixture: Sendable {
    package let member: MemberHandle
    package let host: ModuleHost
    package let server: APIServer

    /// - Parameter flags: the settings of the modules.
    package init(
        _ api: SharedServices, modules: [any Module.Type], flags: [String] = [],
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

    /// The built-in methods and those of the modules.
    package var methods: [Method] { Method.builtIn + host.modules.flatMap(\.routes).map(\.method) }

    private struct Alone: Peers {
        let members: [Member]
        let peerInfo: PeerInfo
        var counters: [PeerCounters] { [] }

        func queryAll(_ query: [UInt8]) -> EventLoopFuture<[PeerQueryResponse]>? { nil }
    }
}
