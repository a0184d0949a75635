import Foundation
import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import Synchronization
import Testing

@testable import MoonraftArchive
@testable import MoonraftModuleKit
@testable import MoonraftSnapshots
@testable import MoonraftTestBasics

/// A real node with an archive in memory. The test takes the place of the archive's two threads, and moves their clock.
final class ArchivingMember {
    /// What the member sees of the world, and what it reports.
    private final class Surroundings: ResponseSink, ResponseWaiter {
        let loopIndex = 0
        /// A day ahead, so the entries that the node stamps itself are older than those of the test.
        let second = Atomic(secondsSince1970() + 86_400)
        let events = Mutex<[NodeLogEvent]>([])
        /// How far the wall clock is ahead.
        let clockError = Atomic<Int64>(0)
        let peers = Mutex<(voters: [MemberID], reachable: Set<MemberID>)>(([], []))
        let response = Mutex<Result<AppliedProposal, NodeError>?>(nil)

        func deliver(_ responses: [PendingResponse]) {
            for pending in responses { pending.deliver() }
        }

        func replicaResponded(_ response: Result<AppliedProposal, NodeError>) {
            self.response.withLock { $0 = response }
        }

        var clock: ArchiveClock {
            let time: @Sendable () -> Duration = { .seconds(self.second.load(ordering: .relaxed)) }
            return ArchiveClock(
                now: { Instant.distantPast + time() },
                wallTime: { time() + .seconds(self.clockError.load(ordering: .relaxed)) })
        }

        func view(of node: Node) -> BackupView {
            let (voters, reachable) = peers.withLock { $0 }
            return BackupView(
                member: node.memberID, leader: voters.first ?? node.memberID, voters: [node.memberID] + voters,
                reachable: reachable, peerInfo: node.peerInfo)
        }
    }

    private typealias Parts = (context: ArchiveContext, changes: ChangeShipper, bases: BaseBackups)

    let store = MemoryStore()
    /// Both take effect at the next start.
    var options = BackupOptions()
    var nodeOptions = NodeOptions()

    private let directory: ScratchDirectory
    private let surroundings = Surroundings()
    private var parts: Parts?

    /// Starts a member that keeps two base backups.
    init(_ configure: (ArchivingMember) -> Void = { _ in }) throws {
        directory = try ScratchDirectory(in: ScratchDirectory.usualParent)
        options.keep = 2
        nodeOptions.dataDirectory = directory.path + "/data"
        nodeOptions.initialMembers = [("default", ["http://default"])]
        nodeOptions.ownPeerURLs = ["http://default"]
        nodeOptions.backend.mapBytes = 64 << 20
        nodeOptions.wal.segmentBytes = 4 << 20
        nodeOptions.memory = MemoryBudget(bytes: 64 << 20)
        nodeOptions.maxEntryBytes = 2 << 20
        nodeOptions.replica.tickInterval = .milliseconds(10)
        nodeOptions.replica.requestTimeout = .seconds(600)
        nodeOptions.replica.retainsEntries = true
        configure(self)
        try start()
    }

    /// A member whose archive has its first base backup, at revision 1.
    static func withBase() throws -> ArchivingMember {
        let member = try ArchivingMember()
        try member.ship()
        try member.backUpIfDue()
        return member
    }

    deinit {
        halt()
        try? FileManager.default.removeItem(atPath: directory.path)
    }

    // MARK: Starting and stopping

    func start() throws {
        let world = surroundings
        let node = try Node(
            options: nodeOptions, report: { event in world.events.withLock { $0.append(event) } },
            fatal: { fatalError($0) })
        node.start(sinks: [world])
        let context = ArchiveContext(options, store: store, member: ArchivedMember(node), clock: world.clock) {
            world.view(of: node)
        }
        let changes = ChangeShipper(
            context, wakeBases: {}, swap: { [unowned self] in _ = try? apply(Command.record(replacing: $0, with: $1)) })
        parts = (context, changes, BaseBackups(context))
        try #require(node.waitUntilReady(seconds: 60) && node.waitUntilPublished(seconds: 60))
    }

    /// Stops after the last step of the archive.
    func stop() {
        parts?.changes.finish()
        halt()
    }

    /// Stops without that step. For the archive, this is a crash.
    func halt() { _ = parts.take()?.context.member.status.node.stop() }

    func copyDisk() throws {
        try restart { try $0.copyItem(atPath: nodeOptions.dataDirectory, toPath: directory.path + "/copy") }
    }

    func restartOnCopy() throws {
        try restart { files in
            try files.removeItem(atPath: nodeOptions.dataDirectory)
            try files.moveItem(atPath: directory.path + "/copy", toPath: nodeOptions.dataDirectory)
        }
    }

    func restartOnEmptyDisk() throws { try restart { try $0.removeItem(atPath: nodeOptions.dataDirectory) } }

    /// Halts and starts.
    func restart(meanwhile: (FileManager) throws -> Void = { _ in }) throws {
        halt()
        try meanwhile(.default)
        try start()
    }

    // MARK: Writing

    /// Applies a command in the next second, and returns the revision after it.
    @discardableResult
    func apply(_ command: [UInt8]) throws -> Int64 {
        let node = try running().context.member.status.node
        pass(seconds: 1)
        var entry = command
        let previous = node.status.replicated.times.withLock { $0.newestSecond }
        Command.stamp(&entry, second: second, elapsed: second - (previous ?? second))
        let before = try appliedIndex
        try #require(node.propose(entry, waiter: surroundings))
        try waitFor { surroundings.response.withLock { $0 != nil } }
        let response = surroundings.response.withLock { $0.take() }
        guard case .success(let applied)? = response, applied.result.error == nil else {
            throw ArchiveError("the command has failed: \(String(describing: response))")
        }
        try waitFor { try appliedIndex > before }
        return node.store.currentRevision
    }

    @discardableResult
    func put(_ key: String, _ value: String = "1", lease: Int64 = 0) throws -> Int64 {
        var writer = ByteWriter()
        writer.string(1, key)
        writer.string(2, value)
        writer.int64(3, lease)
        return try apply(Command.encode(kind: .put, body: writer.bytes))
    }

    /// Puts a key, and archives it in an object of its own.
    @discardableResult
    func archive(_ key: String, _ value: String = "1") throws -> Int64 {
        let revision = try put(key, value)
        try ship()
        return revision
    }

    /// Writes more than the 8 MiB that the log keeps for the archive.
    func overflowLog() throws {
        for _ in 0..<10 { try put("large", String(repeating: "x", count: 1 << 20)) }
    }

    // MARK: The archive's steps

    /// A step of the changes, after the longest pause that a failure can cause.
    func ship() throws {
        pass(seconds: 10)
        _ = try running().changes.step()
    }

    func backUpIfDue() throws { _ = try running().bases.step() }

    /// Lets the interval pass before each base backup.
    func backUp(times: Int = 1) throws {
        for _ in 0..<times {
            pass(seconds: options.intervalSeconds)
            try backUpIfDue()
        }
    }

    func pass(seconds: Int64) { surroundings.second.add(seconds, ordering: .relaxed) }

    func setClock(ahead seconds: Int64) { surroundings.clockError.store(seconds, ordering: .relaxed) }

    /// Adds voters to this member's view. The first one leads, and the test acts for them.
    ///
    /// - Parameter votes: whether they state that they have this member's present settings.
    func join(_ voters: [MemberID], reachable: Bool = true, votes: Bool = true) throws {
        surroundings.peers.withLock { $0 = (voters, reachable ? Set(voters) : []) }
        for voter in voters where votes { try vote(voter, options) }
    }

    /// - Parameter options: nil if that member has no archive.
    func vote(_ other: MemberID, _ options: BackupOptions?) throws {
        let context = try running().context
        let vote = options.map { ArchiveVotes.Vote(of: other, $0, folder: store.location) } ?? .init(abstaining: other)
        let change = try #require(context.storedVotes.change(for: vote, members: context.view().members))
        try apply(Command.record(replacing: change.current, with: change.value))
    }

    var record: WriterRecord {
        get throws { try #require(try running().context.record) }
    }

    func propose(_ record: WriterRecord) throws {
        try apply(Command.record(replacing: running().context.storedRecord, with: record.proto.encoded))
    }

    /// Does what the leader does; by default it names this member.
    func nameWriter(_ member: MemberID? = nil) throws {
        try propose(record.naming(member ?? node.memberID, replacesFailed: false))
    }

    // MARK: Observing

    var second: Int64 { surroundings.second.load(ordering: .relaxed) }

    var appliedIndex: UInt64 {
        get throws { try running().context.member.status.node.status.appliedIndex.load(ordering: .relaxed) }
    }

    var statistics: BackupStatistics {
        get throws { try running().context.statistics.withLock { $0 } }
    }

    func warnings(with text: String) -> [String] {
        events.compactMap { if case .note(.warning, let message) = $0, message.contains(text) { message } else { nil } }
    }

    var node: Node {
        get throws { try running().context.member.status.node }
    }

    /// The reason of each `backup failed`.
    var failures: [String] {
        values(of: "reason", in: "backup failed").compactMap { if case .text(let reason) = $0 { reason } else { nil } }
    }

    /// The number of backups in each warning about backups of other data.
    var foreignBackupCounts: [Int] {
        values(of: "count", in: "backups of other data").compactMap {
            if case .number(let count) = $0 { Int(count) } else { nil }
        }
    }

    private func values(of field: String, in message: String) -> [LogEventLine.Value] {
        events.map(LogEventLine.init).filter { $0.message == message }.flatMap(\.fields).filter { $0.name == field }
            .map(\.value)
    }

    private var events: [NodeLogEvent] { surroundings.events.withLock { $0 } }

    private func running() throws -> Parts {
        guard let parts else { throw ArchiveError("the member has stopped") }
        return parts
    }
}

extension ArchivedMember {
    init(_ node: Node) {
        self.init(
            status: MemberStatus(node), records: MemberRecords(node: node), events: MemberEvents(node: node),
            log: MemberLog(node: node), snapshots: MemberSnapshots(node: node))
    }
}
