import Foundation
import Logging
import Moonraft
import MoonraftTesting
import Subprocess
import Synchronization
import Testing

typealias Server = TestCluster.Server

let variables = ProcessInfo.processInfo.environment
/// Most tests run against both.
let servers: [Server] = [.moonraft(), .etcd()]

extension Trait where Self == ConditionTrait {
    /// Leases depend on time, so these tests cannot share a process with those that block threads.
    static var withRealServers: Self {
        .enabled(if: variables["ETCDCTL_BIN"] != nil, "scripts/test-library.sh runs it")
    }
}

func withCluster(
    _ server: Server, size: Int = 1, _ arguments: String..., credentials: Credentials? = nil,
    body: (TestCluster, MoonraftClient) async throws -> Void
) async throws {
    let options = TestCluster.Options(
        server: server, arguments: arguments + ["--bcrypt-cost=4"], credentials: credentials)
    try await TestCluster.run(size: size, options: options) { try await body($0, $0.client) }
}

/// A client that begins with the first endpoint, and notices silence soon.
func makeClient(
    _ endpoints: [Endpoint], logger: Logger = Logger(label: "test"),
    _ change: (inout ClientConfiguration) -> Void = { _ in }
) throws -> MoonraftClient {
    var configuration = ClientConfiguration(endpoints: endpoints)
    configuration.shufflesEndpoints = false
    configuration.keepaliveTime = .milliseconds(500)
    configuration.keepaliveTimeout = .seconds(2)
    change(&configuration)
    return try MoonraftClient(configuration: configuration, logger: logger)
}

@discardableResult
func expectFailure<Output>(
    _ code: MoonraftError.Code, sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Output
) async -> MoonraftError? {
    let error = await #expect(throws: MoonraftError.self, sourceLocation: sourceLocation) { _ = try await body() }
    #expect(error?.code == code, "\(error?.message ?? "")", sourceLocation: sourceLocation)
    return error
}

/// For states that no event announces. The suite's time limit ends the wait.
func eventually(_ condition: () async throws -> Bool) async throws {
    while try await !condition() { try await Task.sleep(for: .milliseconds(10)) }
}

extension TestCluster {
    /// Kills the only member, and starts it again with all acknowledged writes.
    func crashAndRestart() async throws {
        // A lone member of etcd before 3.5.5 responds before its log is on disk, so a crash can lose the last write.
        _ = try await client.leases.grant(ttl: .seconds(60))
        await members[0].kill()
        try await members[0].start()
    }
}

func untilCancelled() async throws { try await Task.sleep(for: .seconds(3600)) }

/// A list that tasks share.
final class Log<Entry: Sendable>: Sendable {
    private let storage = Mutex<[Entry]>([])

    var entries: [Entry] { storage.withLock { $0 } }

    var last: Entry? { storage.withLock { $0.last } }
    func add(_ entry: Entry) { storage.withLock { $0.append(entry) } }
}

/// Runs a shell command, and returns its output.
@discardableResult
func shell(_ command: String) async throws -> String {
    let result = try await run(
        .path("/bin/sh"), arguments: ["-ec", command], output: .string(limit: 8 << 20), error: .string(limit: 1 << 20))
    try #require(result.terminationStatus.isSuccess, "\(command): \(result.standardError)")
    return result.standardOutput
}

extension Watch {
    /// The next events, as `key=value` or `-key`.
    func take(_ count: Int) async throws -> [String] {
        var texts: [String] = []
        for _ in 0..<count {
            let event = try await next()
            texts.append(event.current.map { "\($0.key)=\($0.value)" } ?? "-\(event.key)")
        }
        return texts
    }
}

extension MoonraftClient {
    func keys(_ range: KeyRange = .all) async throws -> [Key] { try await list(range).collect().keyValues.map(\.key) }

    /// Adds `root`, and `app` with access to `app/`. Each has its name as its password.
    func enableUsers() async throws {
        for name in ["root", "app"] {
            try await auth.addUser(name, password: name)
            try await auth.addRole(name)
            try await auth.grant(role: name, toUser: name)
        }
        try await auth.setPermission(Permission(.readWrite, .prefix("app/")), ofRole: "app")
        try await auth.enable()
    }
}

extension Credentials {
    static let root = password(user: "root", password: "root")
    static let app = password(user: "app", password: "app")
}

extension TestMember {
    /// Saves a backup, and returns what restores it.
    func backUp(_ server: Server) async throws -> @Sendable () async throws -> Void {
        var bytes = Data()
        try await client.maintenance.snapshot { bytes += $0 }
        let file = dataDirectory + ".backup"
        try bytes.write(to: URL(filePath: file))
        let program = server == .etcd() ? "\"${ETCDUTL_BIN:-$ETCDCTL_BIN}\"" : "\"$MOONRAFT_BIN\""
        return { [self] in
            await kill()
            try await shell(
                "rm -r \(dataDirectory); \(program) snapshot restore \(file) --data-dir \(dataDirectory) --name \(name) "
                    + "--initial-cluster \(name)=\(peerURL) --initial-advertise-peer-urls \(peerURL)")
            try await start()
        }
    }
}
