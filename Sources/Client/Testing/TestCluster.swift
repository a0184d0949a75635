import Moonraft
import NIOCore
import NIOPosix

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
