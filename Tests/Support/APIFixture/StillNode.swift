// A member whose replica does not run. It has no leader and responds to no request, and its status says whatever a test
// stores there. So tests can hold states that last only for a moment in a real cluster.

import Foundation
import Logging
import MoonraftAPIOptions
import MoonraftBase
import MoonraftBlockingClient
import MoonraftModuleFixture
import MoonraftModuleKit
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC

@testable import MoonraftAPI

final class StillNode: Serving {
    let node: Node
    let modules: ModuleFixture
    var server: APIServer { modules.server }
    let client: BlockingClient
    let agreement: PluginAgreement
    private let directory = NSTemporaryDirectory() + "moonraft-api-" + UUID().uuidString

    init(
        admin: PluginAdministration?, modules types: [any Module.Type], flags: [String],
        options change: (inout APIOptions) -> Void
    ) throws {
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        var options = prepareSingleMember(in: directory)
        options.replica.tickInterval = .milliseconds(2)
        node = try Node(options: options) { fatalError($0) }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let environment = PluginEnvironment(configurationDirectory: directory, sinkDirectory: directory + "/sinks")
        agreement = PluginAgreement(PluginSet(environment: environment), logger: logger)
        var serving = APIOptions()
        change(&serving)
        let api = SharedServices(node: node, options: serving, policy: nil, peers: { [] }, agreement: agreement) {
            fatalError($0)
        }
        modules = try ModuleFixture(api, modules: types, flags: flags, admin: admin)
        guard let port = try modules.server.rpc.bind(host: "127.0.0.1", port: 0)?.port else {
            throw RPCStatus(.unavailable, "the server has no port")
        }
        client = try BlockingClient(port: port)
    }

    /// Makes the member believe that it leads a cluster of one, or that there is no leader.
    func lead(_ leads: Bool = true) {
        node.status.leader.store(leads ? node.memberID.rawValue : 0, ordering: .releasing)
        node.status.readsNeedNoRound.store(leads, ordering: .releasing)
    }

    func stop() throws {
        client.close()
        // Only a replica that runs lets go of the requests that wait for it.
        node.start(sinks: server.sinks)
        try server.drain()
        modules.host.stop()
        modules.host.processEnds(.shutDown)
        node.stop()
        try server.stop()
        try FileManager.default.removeItem(atPath: directory)
    }
}

/// Runs `body` with a member that stands still, and stops it.
func withStillNode(
    admin: PluginAdministration? = nil, modules: [any Module.Type] = [], flags: [String] = [],
    options: (inout APIOptions) -> Void = { _ in },
    _ body: (StillNode) throws -> Void
) throws {
    let still = try StillNode(admin: admin, modules: modules, flags: flags, options: options)
    do {
        try body(still)
    } catch {
        try? still.stop()
        throw error
    }
    try still.stop()
}
