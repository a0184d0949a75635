// One member with its API on a port of its own, as the server's process runs it, and a client.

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
import MoonraftReplica
import MoonraftTOML
import Synchronization

@testable import MoonraftAPI
@testable import MoonraftPluginHost

final class ServedNode {
    let node: Node
    let modules: ModuleFixture
    var server: APIServer { modules.server }
    let client: BlockingClient
    private let policy: PolicyEngine?
    private let directory: String
    private let logEvents: LogEvents

    /// What the node reported for its log.
    private final class LogEvents: Sendable {
        let all = Mutex<[NodeLogEvent]>([])
    }

    /// - Parameters:
    ///   - plugin: the source of a plugin with these hooks; none when nil.
    ///   - manifest: further lines of its manifest.
    ///   - slowTime: requests that take longer are reported; 0 reports all.
    init(
        plugin: (hooks: [String], lua: String)? = nil, manifest more: String = "", slowTime: Duration = .zero,
        quotaAtApply: Int64 = 0, rpc: RPCServerConfiguration = RPCServerConfiguration(),
        modules types: [any Module.Type] = [], flags: [String] = [],
        options change: (inout APIOptions) -> Void = { _ in }, node configure: (inout NodeOptions) -> Void = { _ in }
    ) throws {
        directory = NSTemporaryDirectory() + "moonraft-api-" + UUID().uuidString
        try FileManager.default.createDirectory(
            atPath: directory + "/plugins/test", withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        var options = prepareSingleMember(in: directory)
        // Tests make a database large with repeated letters.
        options.backend.compression = false
        options.replica.tickInterval = .milliseconds(10)
        options.replica.backendInterval = .milliseconds(10)
        options.machine.quotaBytes = quotaAtApply
        configure(&options)
        let logEvents = LogEvents()
        self.logEvents = logEvents
        node = try Node(options: options, report: { event in logEvents.all.withLock { $0.append(event) } }) {
            fatalError($0)
        }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let environment = PluginEnvironment(configurationDirectory: directory, sinkDirectory: directory + "/sinks")
        var set = PluginSet(environment: environment)
        if let plugin {
            let hooks = plugin.hooks.map { "\"\($0)\"" }.joined(separator: ", ")
            let manifest = """
                name = "test"
                version = "1.0.0"
                api = "1"
                hooks = [\(hooks)]
                capabilities = ["file.append", "kv.read", "store"]
                \(more)
                """
            let pluginDirectory = URL(fileURLWithPath: directory + "/plugins/test")
            try Data(manifest.utf8).write(to: pluginDirectory.appendingPathComponent("plugin.toml"))
            try Data(plugin.lua.utf8).write(to: pluginDirectory.appendingPathComponent("init.lua"))
            let table = try TOMLDocument.parse(text: "[[plugin]]\nname = \"test\"\n", file: "node.toml")
            let bindings = try PluginBinding.parse((table["plugin"]?.array ?? []).compactMap(\.table))
            set = try PluginSet(bindings: bindings, directory: directory + "/plugins", environment: environment)
        }
        policy =
            set.isEmpty
            ? nil
            : PolicyEngine(
                set: set, directory: directory + "/plugins", environment: environment, node: node, logger: logger,
                fatal: { fatalError($0) })
        try policy?.start()
        var serving = APIOptions()
        serving.slowRequestTime = slowTime
        change(&serving)
        let api = SharedServices(
            node: node, options: serving, policy: policy, peers: { [] }, agreement: PluginAgreement(set, logger: logger)
        ) { fatalError($0) }
        modules = try ModuleFixture(api, modules: types, flags: flags, rpc: rpc)
        node.start(sinks: modules.server.sinks)
        modules.host.start()
        guard node.waitUntilReady(seconds: 60), node.waitUntilPublished(seconds: 60),
            let port = try modules.server.rpc.bind(host: "127.0.0.1", port: 0)?.port
        else { throw RPCStatus(.unavailable, "the node did not start") }
        client = try BlockingClient(port: port)
    }

    func stop() throws {
        client.close()
        try server.drain()
        modules.host.stop()
        modules.host.processEnds(.shutDown)
        node.stop()
        policy?.stop()
        try server.stop()
        try FileManager.default.removeItem(atPath: directory)
    }

    /// Sends one message; the status is OK when it got a response.
    @discardableResult
    func call(_ method: Method, _ message: [UInt8] = [], metadata: [(String, String)] = []) -> RPCStatus {
        switch client.unary(method.path, message, metadata: metadata) {
        case .success: .ok
        case .failure(let status): status
        }
    }

    func response(_ method: Method, _ message: [UInt8] = []) throws -> [UInt8] {
        try client.unary(method.path, message).get().message
    }

    /// Methods of the slow requests that were reported.
    var slowRequests: [SlowRequest] {
        logEvents.all.withLock { logEvents in
            logEvents.compactMap { event in
                if case .slowRequest(let request) = event { return request }
                return nil
            }
        }
    }

    /// Requests that users and roles rejected, as the log has them.
    var rejections: [RejectedRequest] {
        logEvents.all.withLock { logEvents in
            logEvents.compactMap { event in
                if case .requestRejected(let request) = event { return request }
                return nil
            }
        }
    }

    /// Who asked for each change of users and roles, as the log has it.
    var authorsOfUserChanges: [Requester] {
        logEvents.all.withLock { logEvents in
            logEvents.compactMap { event in
                if case .usersChanged(_, let requester) = event { return requester }
                return nil
            }
        }
    }

    /// Lines that the plugin wrote to a file.
    func lines(_ file: String) -> [String] {
        let text = (try? String(contentsOfFile: directory + "/sinks/" + file, encoding: .utf8)) ?? ""
        return text.split(separator: "\n").map(String.init)
    }
}

/// Prepares this process for one more member, and returns the options of that member.
func prepareSingleMember(in directory: String) -> NodeOptions {
    // The services of a server live as long as its process, so each stopped member keeps about a dozen files open.
    RPCServer.raiseDescriptorLimit()
    var options = NodeOptions()
    options.dataDirectory = directory + "/data"
    options.initialMembers = [("default", ["http://localhost:2380"])]
    options.backend.mapBytes = 1 << 30
    options.wal.segmentBytes = 1 << 20
    return options
}

/// Runs `body` with a served node and stops it.
func withNode(
    plugin: (hooks: [String], lua: String)? = nil, manifest more: String = "", slowTime: Duration = .zero,
    quotaAtApply: Int64 = 0, rpc: RPCServerConfiguration = RPCServerConfiguration(),
    modules: [any Module.Type] = [], flags: [String] = [],
    options: (inout APIOptions) -> Void = { _ in }, node: (inout NodeOptions) -> Void = { _ in },
    _ body: (ServedNode) throws -> Void
) throws {
    let served = try ServedNode(
        plugin: plugin, manifest: more, slowTime: slowTime, quotaAtApply: quotaAtApply, rpc: rpc, modules: modules,
        flags: flags, options: options,
        node: node)
    do {
        try body(served)
    } catch {
        try? served.stop()
        throw error
    }
    try served.stop()
}

/// Runs `body` with authentication on, and with the tokens of root and guest.
func withUsers(
    plugin: (hooks: [String], lua: String)? = nil, modules: [any Module.Type] = [], flags: [String] = [],
    options: (inout APIOptions) -> Void = { _ in },
    _ body: (ServedNode, _ root: CallHeaders, _ guest: CallHeaders) throws -> Void
) throws {
    try withNode(
        plugin: plugin, modules: modules, flags: flags,
        options: {
            $0.passwordCost = 4
            options(&$0)
        }
    ) { served in
        served.switchAuthenticationOn()
        try body(served, try served.logIn("root"), try served.logIn("guest"))
    }
}

/// Polls a condition that another thread makes true, for a minute at most.
func eventually(_ condition: () -> Bool) -> Bool {
    for _ in 0..<12_000 {
        if condition() { return true }
        usleep(5000)
    }
    return condition()
}
