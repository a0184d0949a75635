// Requests to a running member with plugins. It keeps its data between inputs, so a find may need the inputs before it.

import Foundation
import Logging
import MoonraftAPIOptions
import MoonraftBlockingClient
import MoonraftMigration
import MoonraftModuleFixture
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftServer
import MoonraftTOML

@testable import MoonraftAPI
@testable import MoonraftPluginHost

/// A server whose member never runs, for the fuzzers that need only its methods.
let idleServer = Result { () throws -> ModuleFixture in
    let directory = try emptyDirectory("idle")
    let node = try Node(options: nodeOptions(in: directory)) { fatalError($0) }
    let set = PluginSet(environment: PluginEnvironment(configurationDirectory: directory, sinkDirectory: directory))
    let agreement = PluginAgreement(set, logger: Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() })
    let api = SharedServices(node: node, options: APIOptions(), policy: nil, peers: { [] }, agreement: agreement) {
        fatalError($0)
    }
    return try ModuleFixture(api, modules: allModules)
}

func clientHarnesses() throws -> [Harness] {
    let member = try ServedMember()
    // These would lock out later inputs, or take long. The fuzzer `commands` applies their log entries.
    let leftOut: [MoonraftAPI.Method] = [.authEnable, .memberAdd, .alarm, .importData, .defragment, .snapshot]
    let methods = member.methods.filter { !leftOut.contains($0) }
    let paths = GatewayRoute.all(of: methods).filter { methods.contains($0.value.method) }.keys.sorted()
    let samples: [MoonraftAPI.Method: [UInt8]] = [
        .put: Put("a", "1", prevKV: true).message, .range: Get("a", "z", limit: 2).message, .txn: sampleTxn,
        .rangeStream: Get("a", "z").message, .watch: sampleWatch, .leaseGrant: [8, 60, 16, 5],
    ]
    let bodies = [
        "kv/put": #"{"key":"YQ==","value":"MQ==","lease":"0"}"#,
        "kv/txn":
            #"{"compare":[{"key":"YQ==","target":"MOD","mod_revision":1}],"failure":[{"requestRange":{"key":"YQ=="}}]}"#,
        "watch": #"{"create_request":{"key":"YQ==","start_revision":1,"filters":["NOPUT"]}} {"progress_request":{}}"#,
    ]
    let pages = [
        "health?serializable=true&exclude=NOSPACE", "readyz?verbose", "livez", "version", "console/", "plugins",
    ]
    let headers =
        " HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\nAuthorization: a.1\r\nAccept-Encoding: gzip"
    return [
        Harness("gRPC", seeds: methods.enumerated().map { [UInt8($0)] + (samples[$1] ?? [10, 1, 0x61]) }) { input in
            try member.call(methods[Int(try accepted(input.first)) % methods.count], parts(Array(input.dropFirst())))
        },
        Harness("gateway", seeds: paths.enumerated().map { [UInt8($0)] + bytes(bodies[$1] ?? "{}") }) { input in
            let path = paths[Int(try accepted(input.first)) % paths.count]
            let head = "POST /v3/\(path) HTTP/1.1\r\nHost: localhost\r\nContent-Length: \(input.count - 1)\r\n\r\n"
            try exchange([bytes(head) + input.dropFirst()], port: member.port)
        },
        Harness("pages", seeds: pages.map { bytes($0 + headers) }) {
            try exchange([bytes("GET /") + $0 + bytes("\r\n\r\n")], port: member.port)
        },
    ]
}

func nodeOptions(in directory: String) -> NodeOptions {
    var options = NodeOptions()
    options.dataDirectory = directory + "/data"
    options.initialMembers = [("default", ["http://localhost:2380"])]
    options.backend.mapBytes = 1 << 30
    options.wal.segmentBytes = 1 << 20
    return options
}

private final class ServedMember {
    private static let bindings = """
        [[plugin]]
        name = "audit-log"
        config = { level = "keys", max_bytes = "4MiB", max_files = 2 }
        [[plugin]]
        name = "key-validation"
        config.rules = [{ prefix = "", max_delete_keys = 100 }, { prefix = "b", json = true, write_once = "on" }]
        """

    private let server: APIServer
    let methods: [MoonraftAPI.Method]
    let port: Int
    private var client: BlockingClient

    init() throws {
        let directory = try emptyDirectory("member")
        let node = try Node(options: nodeOptions(in: directory)) { fatalError($0) }
        let logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }
        let environment = PluginEnvironment(configurationDirectory: directory, sinkDirectory: directory + "/sinks")
        let tables = try TOMLDocument.parse(text: Self.bindings, file: "bindings")["plugin"]?.array ?? []
        let set = try PluginSet(
            bindings: PluginBinding.parse(tables.compactMap(\.table)), directory: "plugins", environment: environment)
        let policy = PolicyEngine(
            set: set, directory: "plugins", environment: environment, node: node, logger: logger,
            fatal: { fatalError($0) }
        )
        try policy.start()
        var options = APIOptions()
        options.passwordCost = 4
        let api = SharedServices(
            node: node, options: options, policy: policy, peers: { [] }, agreement: PluginAgreement(set, logger: logger)
        ) { fatalError($0) }
        let modules = try ModuleFixture(api, modules: allModules)
        methods = modules.methods
        server = modules.server
        node.start(sinks: server.sinks)
        try check(node.waitUntilReady(seconds: 60) && node.waitUntilPublished(seconds: 60))
        port = try accepted(try server.rpc.bind(host: "127.0.0.1", port: 0)?.port)
        client = try BlockingClient(port: port)
    }

    /// Waits only briefly for a response, because locks and watches may have none.
    func call(_ method: MoonraftAPI.Method, _ messages: [[UInt8]]) throws {
        let stream = client.openStream(method.path)
        for message in method.flow == .bidirectional ? messages[...] : messages.prefix(1) { stream.send(message) }
        stream.closeSend()
        let response = stream.receive(timeout: .milliseconds(20))
        stream.cancel()
        // The server closes a connection that cancels too many calls.
        if case .closed(let status, _) = response, status.code == .unavailable {
            client.close()
            client = try BlockingClient(port: port)
        }
    }
}
