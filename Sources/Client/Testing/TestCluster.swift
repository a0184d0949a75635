import Moonraft
import NIOCore
import NIOPosix
import Synchronization

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// Real members on this machine, for the tests of a program that uses ``/Moonraft/MoonraftClient``.
///
/// ```swift
/// try await TestCluster.run(size: 3) { cluster in
///     try await cluster.leader().kill()
///     try await cluster.client.put("color", "blue")
/// }
/// ```
///
/// Each cluster has its own ports and its own temporary directory, so tests can run in parallel.
public final class TestCluster: Sendable {
    /// How long members have to start and to elect a leader.
    static let startTimeout = Duration.seconds(60)
    /// How often a cluster is created anew because another process has taken one of its ports.
    private static let maxAttempts = 3

    /// They are named `m0`, `m1` and so on.
    public let members: [TestMember]
    /// A client for all members, with the credentials and the TLS options of the ``Options``.
    public let client: MoonraftClient
    /// Holds the data and the logs of the members. It is removed with the cluster.
    public let directory: String

    /// Starts a cluster, runs `body` once every member serves reads, and removes the cluster.
    ///
    /// - Throws: ``TestClusterError`` with the member's log if one does not start, or the error of `body`.
    public static func run<Output>(
        size: Int = 1, options: Options = Options(), isolation: isolated (any Actor)? = #isolation,
        _ body: (TestCluster) async throws -> Output
    ) async throws -> Output {
        let cluster = try await start(size: size, options)
        do {
            let output = try await body(cluster)
            await cluster.remove()
            return output
        } catch {
            await cluster.remove()
            throw error
        }
    }

    /// The client URLs of all members.
    public var endpoints: [Endpoint] { members.map(\.endpoint) }

    /// The running member that leads. Waits for an election if there is none.
    public func leader() async throws -> TestMember {
        let deadline = ContinuousClock.now + Self.startTimeout
        while .now < deadline {
            for member in members where await member.isLeader { return member }
            try await Task.sleep(for: .milliseconds(20))
        }
        throw TestClusterError("no member has become the leader")
    }

    private static func start(size: Int, _ options: Options) async throws -> TestCluster {
        guard (1...9).contains(size) else { throw TestClusterError("a cluster has 1 to 9 members, not \(size)") }
        var attempt = 1
        while true {
            let cluster = try await TestCluster(size: size, options)
            do {
                try await withThrowingDiscardingTaskGroup { group in
                    for member in cluster.members { group.addTask { try await member.start() } }
                }
                return cluster
            } catch {
                await cluster.remove()
                guard "\(error)".lowercased().contains("already in use"), attempt < maxAttempts else { throw error }
                attempt += 1
            }
        }
    }

    private init(size: Int, _ options: Options) async throws {
        let program = try options.server.path()
        let directory = FileManager.default.temporaryDirectory.appending(path: "moonraft-test-\(UUID())").path
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        self.directory = directory
        let configuration = try options.writeConfiguration(in: directory)
        let ports = try await Ports.reserve(2 * size)
        let peers = (0..<size).map { (name: "m\($0)", url: "http://127.0.0.1:\(ports[size + $0])") }
        members = try peers.enumerated().map { index, peer in
            let url = "\(options.tls == nil ? "http" : "https")://127.0.0.1:\(ports[index])"
            let arguments = [
                "--name", peer.name, "--data-dir", "\(directory)/\(peer.name)", "--listen-client-urls", url,
                "--advertise-client-urls", url, "--listen-peer-urls", peer.url, "--initial-advertise-peer-urls",
                peer.url,
                "--initial-cluster", peers.map { "\($0.name)=\($0.url)" }.joined(separator: ","),
                "--heartbeat-interval", "50", "--election-timeout", "500",
            ]
            return try TestMember(
                name: peer.name, endpoint: Endpoint(url), peerURL: peer.url, in: directory,
                command: [program] + configuration + arguments + options.arguments, options)
        }
        client = try MoonraftClient(
            configuration: .init(endpoints: members.map(\.endpoint), credentials: options.credentials, tls: options.tls)
        )
    }

    private func remove() async {
        client.close()
        for member in members { await member.kill() }
        try? FileManager.default.removeItem(atPath: directory)
    }
}

/// A cluster or a member did not do what a test has asked for.
public struct TestClusterError: Error, Sendable, CustomStringConvertible {
    /// What went wrong, with the end of the member's log if one did not start.
    public let description: String

    init(_ description: String) { self.description = description }
}

extension TestClusterError: LocalizedError {
    /// The same as the description.
    public var errorDescription: String? { description }
}

extension TestCluster {
    /// What the members run, and how.
    public struct Options: Sendable {
        /// Moonraft or etcd.
        public var server: Server
        /// Loaded by every member. etcd has no plugins.
        public var plugins: [Plugin]
        /// More flags for every member, such as `--quota-backend-bytes=1048576`.
        public var arguments: [String]
        /// For the clients of the cluster. They also work before a test has turned authentication on.
        public var credentials: Credentials?
        /// For the clients of the cluster. The members then serve `https`, so `arguments` must name their certificate.
        public var tls: TLSOptions?

        /// By default, Moonraft without plugins, users or TLS.
        public init(
            server: Server = .moonraft(), plugins: [Plugin] = [], arguments: [String] = [],
            credentials: Credentials? = nil, tls: TLSOptions? = nil
        ) {
            self.server = server
            self.plugins = plugins
            self.arguments = arguments
            self.credentials = credentials
            self.tls = tls
        }

        /// Returns the flags that make a member read it.
        func writeConfiguration(in directory: String) throws -> [String] {
            if plugins.isEmpty { return [] }
            guard server.name == "moonraft" else { throw TestClusterError("\(server.name) has no plugins") }
            let files = FileManager.default
            try files.createDirectory(atPath: "\(directory)/plugins", withIntermediateDirectories: true)
            var text = ""
            for plugin in plugins {
                let source = URL(filePath: plugin.directory).resolvingSymlinksInPath()
                guard files.fileExists(atPath: source.path + "/plugin.toml") else {
                    throw TestClusterError("there is no plugin in \(source.path)")
                }
                let copy = "\(directory)/plugins/\(source.lastPathComponent)"
                if !files.fileExists(atPath: copy) { try Self.copyContents(of: source.path, to: copy) }
                text += "[[plugin]]\nname = \"\(source.lastPathComponent)\"\n\(plugin.binding)\n"
            }
            try Data(text.utf8).write(to: URL(filePath: "\(directory)/moonraft.toml"))
            return ["--config", "\(directory)/moonraft.toml"]
        }

        /// `FileManager.copyItem` also copies the owner and the group, and fails unless the caller may assign them.
        private static func copyContents(of source: String, to target: String) throws {
            let files = FileManager.default
            try files.createDirectory(atPath: target, withIntermediateDirectories: true)
            for path in try files.subpathsOfDirectory(atPath: source) {
                let from = source + "/" + path
                let to = target + "/" + path
                switch try files.attributesOfItem(atPath: from)[.type] as? FileAttributeType {
                case .typeDirectory: try files.createDirectory(atPath: to, withIntermediateDirectories: true)
                case .typeSymbolicLink:
                    try files.createSymbolicLink(
                        atPath: to, withDestinationPath: files.destinationOfSymbolicLink(atPath: from))
                default: try Data(contentsOf: URL(filePath: from)).write(to: URL(filePath: to))
                }
            }
        }
    }

    /// The program of the members.
    public struct Server: Sendable, Hashable, CustomStringConvertible {
        let name: String
        private let givenPath: String?

        /// - Parameter path: nil for the variable `MOONRAFT_BIN`, or else the `moonraft` beside the tests or on the PATH.
        public static func moonraft(at path: String? = nil) -> Server { Server(name: "moonraft", givenPath: path) }

        /// - Parameter path: nil for the variable `ETCD_BIN`, or else the `etcd` on the PATH.
        public static func etcd(at path: String? = nil) -> Server { Server(name: "etcd", givenPath: path) }

        /// `moonraft` or `etcd`.
        public var description: String { name }

        /// Whether the program exists, for a test's `.enabled(if:)`.
        public var isInstalled: Bool { (try? path()) != nil }

        func path() throws -> String {
            let environment = ProcessInfo.processInfo.environment
            let variable = "\(name.uppercased())_BIN"
            let named = givenPath ?? environment[variable].flatMap { $0.isEmpty ? nil : $0 }
            let beside = CommandLine.arguments.prefix(1).map { URL(filePath: $0).deletingLastPathComponent().path }
            let folders = beside + (environment["PATH"] ?? "").split(separator: ":").map(String.init)
            let candidates = named.map { [$0] } ?? folders.map { "\($0)/\(name)" }
            if let found = candidates.first(where: FileManager.default.isExecutableFile) {
                return URL(filePath: found).path
            }
            throw TestClusterError(
                named.map { "\($0) is no program" } ?? "cannot find \(name): install it, or set \(variable) to its path"
            )
        }
    }

    /// A plugin and its binding.
    public struct Plugin: Sendable {
        /// It is copied when the cluster is created.
        public var directory: String
        /// TOML text.
        public var binding: String

        /// - Parameters:
        ///   - directory: has the plugin's `plugin.toml`. Its last part is the name of the plugin.
        ///   - binding: the TOML after the lines `[[plugin]]` and `name = …`, such as `[plugin.config]` and its keys.
        public init(directory: String, binding: String = "") {
            self.directory = directory
            self.binding = binding
        }
    }
}

/// Finds free TCP ports for members.
enum Ports {
    /// Below the ports that systems give to outgoing connections, so a stopped member finds its port free again.
    private static let range = 10_000..<32_000
    private static let last = Mutex(Int.random(in: range))

    static func reserve(_ count: Int) async throws -> [Int] {
        var ports: [Int] = []
        for _ in range where ports.count < count {
            let port = last.withLock { last in
                last = last + 1 < range.upperBound ? last + 1 : range.lowerBound
                return last
            }
            // A connection and not a bind: a process that starts at this moment would keep the listening socket.
            let probe = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connect(
                host: "127.0.0.1", port: port)
            if let taken = try? await probe.get() { taken.close(promise: nil) } else { ports.append(port) }
        }
        guard ports.count == count else { throw TestClusterError("there are no free ports") }
        return ports
    }
}
