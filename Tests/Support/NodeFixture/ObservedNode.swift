// A node in a directory of its own, with everything that it reports: log events, bus events and calls to the transport.
import Foundation
import MoonraftBase
import MoonraftDisk
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftNode
@testable import MoonraftTestBasics

/// A directory that is removed with this object.
final class TemporaryDirectory: Sendable {
    let path = FileManager.default.temporaryDirectory.appendingPathComponent("moonraft-\(UUID().uuidString)").path

    init() throws { try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true) }
    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// The settings of a small sole member in `data`.
    var options: NodeOptions {
        var options = NodeOptions()
        options.dataDirectory = path + "/data"
        options.initialMembers = [("default", ["http://default"])]
        options.ownPeerURLs = ["http://default"]
        options.backend.mapBytes = 64 << 20
        options.wal.segmentBytes = 256 << 10
        options.replica.requestTimeout = .seconds(600)
        return options
    }

    /// Writes a file, and the directories above it.
    func write(_ name: String, _ bytes: [UInt8] = []) throws {
        let url = URL(fileURLWithPath: path + "/" + name)
        try FileManager.default.createDirectory(at: url.deletingLastPathComponent(), withIntermediateDirectories: true)
        try Data(bytes).write(to: url)
    }

    func list(_ name: String) throws -> [String] { try PosixDisk().list(path + "/" + name) }
}

/// Values that other threads hand over.
final class Noted<Value: Sendable>: Sendable {
    private let values = Mutex<[Value]>([])

    func add(_ value: Value) { values.withLock { $0.append(value) } }
    var all: [Value] { values.withLock { $0 } }
}

/// Notes every response that it gets.
final class NotingWaiter<Value: Sendable>: ResponseWaiter {
    let loopIndex = 0
    let responses = Noted<Result<Value, NodeError>>()

    func replicaResponded(_ response: Result<Value, NodeError>) { responses.add(response) }
}

/// A transport that sends nothing.
final class NotedLinks: PeerLinks {
    let members = Noted<(ids: [MemberID], removed: [MemberID])>()
    let responses = Noted<(handshake: UInt64, rejection: HandshakeRejection?)>()
    let peerInfos = Noted<PeerInfo>()

    func send(_ messages: [PeerMessage]) {}
    func sendHello(as peerInfo: PeerInfo) { peerInfos.add(peerInfo) }
    func respond(handshake: UInt64, _ rejection: HandshakeRejection?) { responses.add((handshake, rejection)) }
    func disconnect(_ peer: MemberID) {}
    func setMembers(_ members: [Member], removed: [MemberID]) { self.members.add((members.map(\.id), removed)) }
    func sendSnapshot(
        _ message: Message, source: any ByteSource, completion: @escaping @Sendable (SnapshotOutcome) -> Void
    ) {
        completion(.failed)
    }
    func paceSnapshots(_ pace: SnapshotPace) {}
    func close() {}
}

final class ObservedNode {
    let node: Node
    let logEvents = Noted<NodeLogEvent>()
    let links = NotedLinks()
    let evictions = Noted<String>()
    private let subscriber = EventSubscriber(
        maxEvents: 10_000, maxBytes: 64 << 20, startRevision: 1, isActive: true, notify: {})
    private var taken: [NodeEvent] = []

    private init(_ options: NodeOptions) throws {
        node = try Node(options: options, report: { [logEvents] in logEvents.add($0) }, fatal: { fatalError($0) })
        node.bus.add(subscriber)
    }

    /// Runs a node during `body`. It has stopped before its directory can go.
    ///
    /// - Parameter beforeStart: gets the node while it takes no input yet.
    static func run(
        in directory: TemporaryDirectory, _ options: NodeOptions? = nil, beforeStart: (Node) -> Void = { _ in },
        _ body: (ObservedNode) throws -> Void
    ) throws {
        let observed = try ObservedNode(options ?? directory.options)
        let node = observed.node
        beforeStart(node)
        node.start(
            sinks: [CollectingSink()], peers: observed.links, evicted: { [e = observed.evictions] in e.add($0) })
        defer { withExtendedLifetime(directory) { _ = node.stop() } }
        if node.isSoleVoter { try #require(node.waitUntilReady(seconds: 60) && node.waitUntilPublished(seconds: 60)) }
        try body(observed)
    }

    /// All events so far. Those of a request are there before its response.
    var events: [NodeEvent] {
        taken += subscriber.take().events
        return taken
    }

    @discardableResult
    func ask<Value: Sendable>(_ request: (any ResponseWaiter<Value>) -> Bool) throws -> Value {
        let waiter = Waiter<Value>()
        let isQueued = request(waiter)
        try #require(isQueued)
        return try #require(waiter.wait()).get()
    }

    /// Applies a command and returns its error.
    @discardableResult
    func apply(_ entry: [UInt8]) throws -> ApplyError? {
        try ask { node.propose(entry, waiter: $0) }.result.error
    }

    @discardableResult
    func put(_ key: String, _ value: String = "v", lease: Int64 = 0) throws -> ApplyError? {
        var writer = ByteWriter()
        writer.string(1, key)
        writer.string(2, value)
        writer.int64(3, lease)
        return try apply(Command.encode(kind: .put, body: writer.bytes))
    }

    func delete(_ key: String, to end: String = "") throws {
        var writer = ByteWriter()
        writer.string(1, key)
        writer.string(2, end)
        #expect(try apply(Command.encode(kind: .deleteRange, body: writer.bytes)) == nil)
    }
}
