// What a module can do with its member. Each ability is a small view of the node, which no module gets as a whole.

import MoonraftAPI
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads

// The values that the abilities exchange, and those that describe the process.
package typealias AppliedLog = MoonraftReplica.AppliedLog
package typealias BackendStateReader = MoonraftNode.BackendStateReader
package typealias BackgroundPacer = MoonraftNode.BackgroundPacer
package typealias ControlGroup = MoonraftNode.ControlGroup
package typealias CustomLogEvent = MoonraftReplica.CustomLogEvent
package typealias FatalHandler = MoonraftNode.FatalHandler
package typealias LeaderLoss = MoonraftReplica.LeaderLoss
package typealias LMDBRecordReader = MoonraftNode.LMDBRecordReader
package typealias NodeLogEvent = MoonraftReplica.NodeLogEvent
package typealias OperatorEvent = MoonraftNode.OperatorEvent
package typealias PeerInfo = MoonraftReplica.PeerInfo
package typealias ProductVersion = MoonraftNode.ProductVersion

/// Who this member is, and how it fares. No property takes a lock.
package struct MemberStatus: Sendable {
    let node: Node

    package init(_ node: Node) { self.node = node }

    package var id: MemberID { node.memberID }
    package var name: String { node.options.name }
    package var clusterID: UInt64 { node.clusterID }
    package var dataDirectory: String { node.options.dataDirectory }

    package var serving: Serving { node.status.serving }
    /// The same, whether or not the cluster has the users that this member requires.
    package var replicaServing: Serving { node.status.replicaServing }
    /// Whether the cluster knows this member's name and addresses, and its own lineage.
    package var isPublished: Bool { node.status.isPublished.load(ordering: .relaxed) }
    package var hasCorruptAlarm: Bool { node.status.hasCorruptAlarm }

    /// 0 if this member knows no leader.
    package var leader: MemberID { MemberID(node.status.leader.load(ordering: .relaxed)) }
    package var hasLeader: Bool { node.status.hasLeader }
    package var isLeader: Bool { leader == id }

    package var commitIndex: LogIndex { node.status.commitIndex.load(ordering: .relaxed) }
    package var appliedIndex: LogIndex { node.status.appliedIndex.load(ordering: .relaxed) }
    package var hasPendingProposals: Bool { node.status.statistics.pendingProposals.load(ordering: .relaxed) > 0 }

    package var databaseBytes: UInt64 { node.status.backend.fileBytes.load(ordering: .relaxed) }
    package var databaseBytesInUse: UInt64 { node.status.backendBytesInUse.load(ordering: .relaxed) }
}

/// Reads the replicated state, as far as this member has applied it. A module writes only for a client, with `Request.propose`.
package struct MemberStore: Sendable {
    let node: Node
    /// Runs long reads for the event loops.
    package let rangeThread: RangeThread

    /// The keys and their history.
    package var keys: MVCCStore { node.store }
    package var auth: AuthState { node.auth }
    package var times: RevisionTimes { node.status.replicated.times.withLock { $0 } }
    package var timers: TimerTable { node.status.replicated.timers.withLock { $0 } }

    /// A reader of the values of ``keys``, for one thread.
    package func makeReader() throws(BackendError) -> LMDBRecordReader { try node.makeReader() }

    /// The keys as scripts read them, for one thread.
    package func makeView() throws -> PolicyStoreView { try PolicyStoreView(node) }

    /// The audit records of past writes, for the thread of the reader.
    package func rebuiltRecords(for plugins: PluginSet, reader: LMDBRecordReader) -> RebuiltRecords {
        RebuiltRecords(node, plugins, reader: reader)
    }

    /// What a command would do. `body` is called on the request's loop.
    ///
    /// - Returns: false if the member is too busy.
    package func dryRun(
        _ entry: [UInt8], for request: Request, _ body: @escaping (Result<DryRunResult, RPCStatus>) -> Void
    )
        -> Bool
    {
        let query = PendingQuery<DryRunResult?>(loopIndex: request.context.loop.index) { response in
            body(response.mapError(RPCStatus.init).flatMap { $0.map(Result.success) ?? .failure(.installingSnapshot) })
        }
        return node.dryRun(entry, query)
    }

    /// The leases with these ids, or at most `limit` of all. An error ends the request.
    package func leases(
        _ ids: [Int64]?, limit: Int, for request: Request, _ body: @escaping (GrantedLeases) throws -> Void
    ) {
        request.ask(isCostly: ids == nil, { node.grantedLeases(ids, limit: limit, $0) }, body)
    }

    /// At most `limit` leases with their keys; nil if the replica does not respond in time. It blocks.
    package func waitForLeases(atMost limit: Int, timeout: Duration) -> [LeaseSummary]? {
        try? node.ask(within: timeout) { node.leaseSummaries(limit, $0) }
    }

    /// The leases that have expired since the last call.
    package func takeExpiredLeases() -> [Int64] { node.status.expiredLeases.withLock { exchange(&$0, with: []) } }
}

/// The replicated state of modules. All modules share the names, and a cluster has at most 64 records, which cannot be deleted.
package struct MemberRecords: Sendable {
    let node: Node

    /// As this member has applied them. The event `record` follows each change.
    package var all: NamedRecords { node.status.replicated.records.withLock { $0 } }

    package subscript(name: String) -> NamedRecord { node.record(name) }

    /// Gives a record a new value of less than 256 KiB, unless it has changed since `current` was read.
    ///
    /// - Parameter done: called once, and must not block. After `false` the record may still change, because a request can
    ///   time out, so read it again.
    package func compareAndSwap(
        _ current: NamedRecord, to value: [UInt8], done: @escaping @Sendable (_ isSwapped: Bool) -> Void = { _ in }
    ) {
        let waiter = CallbackWaiter<AppliedProposal> { done((try? $0.get()).map { $0.result.error == nil } ?? false) }
        if !node.propose(Command.record(replacing: current, with: value), waiter: waiter) { done(false) }
    }

    /// The same, but it blocks until the member has applied the result, or the time is over.
    package func compareAndSwap(_ current: NamedRecord, to value: [UInt8], waitingAtMost limit: Duration) {
        let _: AppliedProposal? = try? node.ask(within: limit) {
            node.propose(Command.record(replacing: current, with: value), waiter: $0)
        }
    }

    /// The same for a client. `body` gets the reason why the record has not changed. A failure of the cluster ends the request.
    package func compareAndSwap(
        _ current: NamedRecord, to value: [UInt8], for request: Request, _ body: @escaping (ApplyError?) throws -> Void
    ) {
        let command = Command.record(replacing: current, with: value)
        request.ask(isCostly: false, { node.propose(command, waiter: $0) }) { try body($0.result.error) }
    }
}

/// Tells the operator and the other modules what happens. `MemberHandle.subscribe` is the other direction. No call blocks.
package struct MemberEvents: Sendable {
    let node: Node

    package func log(_ event: NodeLogEvent) { node.report(event) }

    /// Adds a sentence to the events that doctor and the console show.
    package func mark(kind: String, text: String) { node.bus.report(.module(kind: kind, text: text)) }
}

/// The entries that this member has applied. The log keeps them for a module whose `DurabilitySection` asks for that.
package struct MemberLog: Sendable {
    let node: Node

    /// From an index on, as far as the log has them in memory. It blocks.
    package func entries(from index: LogIndex) throws(MemberUnavailable) -> AppliedLog {
        try node.ask { node.appliedLog(from: index, $0) }
    }

    /// Lets the log drop the entries up to an index.
    package func release(through index: LogIndex) { node.noteConsumed(index) }
}

/// Copies the whole database, on a thread that may block.
package struct MemberSnapshots: Sendable {
    /// Writes go on meanwhile, and wait in memory.
    private static let maxCommitHold = Duration.seconds(5)

    let node: Node

    /// Slows a copy down while clients need the disk.
    package var pacer: BackgroundPacer { node.status.background }
    /// The member ends a read that makes no progress for this long.
    package var readerTimeout: Duration { node.options.backend.readerTimeout }

    /// Returns when this member has applied everything that the cluster had acknowledged before the call.
    ///
    /// A member that was offline has stale data until it has caught up. The leader must therefore confirm the index that this
    /// member has to reach, as for a linearizable read.
    package func catchUp() throws(MemberUnavailable) {
        if !node.status.readsNeedNoRound.load(ordering: .acquiring) { _ = try node.ask { node.confirmRead($0) } }
    }

    /// The backend, once it has everything that is applied now.
    package func committedBackend() throws(MemberUnavailable) -> Backend {
        try node.ask { node.commitToBackend($0) }
        return try node.wait(for: node.onBackend)
    }

    /// Keeps the backend at its last commit until the result is called, but only for a few seconds.
    package func holdCommits() -> () -> Void {
        let release = Mailbox<Void>(capacity: 1)
        _ = try? node.wait { (isHeld: @escaping @Sendable (Bool) -> Void) in
            node.onBackend { _ in
                isHeld(true)
                _ = release.first(within: Self.maxCommitHold)
            }
        }
        return { _ = release.offer(()) }
    }

    /// Makes the member verify its whole database at once, because a copy was found damaged.
    package func reportDamage() { node.scrubNow() }
}

/// How a member stores its data, for a module that reads or writes a data directory while no member runs.
package struct StorageOptions: Sendable {
    package var dataDirectory: String
    package var wal: WALConfiguration
    package var backend: BackendConfiguration
    package var store: MVCCConfiguration
    package var quotaBytes: Int64

    package init(_ settings: NodeConfiguration) { self.init(NodeOptions(settings)) }

    package init(_ options: NodeOptions = NodeOptions()) {
        dataDirectory = options.dataDirectory
        wal = options.wal
        backend = options.backend
        store = options.store
        quotaBytes = options.machine.quotaBytes
    }
}

// MARK: Calls that block until the replica responds

package enum MemberUnavailable: String, Error, CustomStringConvertible {
    case busy = "this member is too busy"
    case behind = "this member may lack recent writes, because it has not caught up with a leader"

    package var description: String { rawValue }
}

extension Node {
    /// The longest time for this member to catch up with the cluster.
    fileprivate static let maxWait = Duration.seconds(60)

    @discardableResult
    fileprivate func ask<Value: Sendable>(within limit: Duration = maxWait, _ request: (CallbackWaiter<Value>) -> Bool)
        throws(MemberUnavailable) -> Value
    {
        let response: Result<Value, NodeError> = try wait(within: limit) { request(CallbackWaiter($0)) }
        guard case .success(let value) = response else { throw .behind }
        return value
    }

    fileprivate func wait<Value: Sendable>(
        within limit: Duration = maxWait, for request: (@escaping @Sendable (Value) -> Void) -> Bool
    ) throws(MemberUnavailable) -> Value {
        let results = Mailbox<Value>(capacity: 1)
        guard request({ results.post($0) }) else { throw .busy }
        guard let value = results.first(within: limit) else { throw .behind }
        return value
    }
}

extension Mailbox {
    fileprivate func first(within limit: Duration) -> Item? {
        let deadline = Instant.now + limit
        var taken: [Item] = []
        while taken.isEmpty, Instant.now < deadline { take(into: &taken, deadline: deadline) }
        return taken.first
    }
}
