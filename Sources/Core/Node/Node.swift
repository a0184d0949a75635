// The running node: opens the data directory, starts the threads in order and stops them in reverse.
//
// A member has these threads. Most work moves between them as a message, through the mailbox, an outbox or a bounded
// queue.
//
// - Event loops own the connections of clients, with their watchers and plugin VMs. There is one fewer than there are
//   cores, because the other threads need a core too.
// - The peer loop owns the connections to other members, so a flood of requests cannot delay heartbeats.
// - The replica's thread runs timers, long work, and every turn that no other thread runs (ReplicaTurns.swift).
// - The WAL thread owns the log files, and the backend thread the LMDB writer.
// - The plugin thread runs the hooks for events, audit records, metrics and health.
// - Long ranges, hashes, TLS handshakes and passwords each have a `Worker`. The scrub, the checkpoints of the index,
//   the log output and each subscription of a module have a thread too.
// - Work that is long or can hang, such as a defragmentation or the lookup of a host name, gets a temporary thread.
//
// No thread spins before it sleeps, because that costs CPU time and does not lower the latency.

import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftMVCC
import MoonraftMetrics
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Synchronization

/// A node. Call `open`, then `start`, then `stop`. All other methods may be called from any thread.
package final class Node: Sendable {
    package let store: MVCCStore
    package let status: NodeStatus
    package let volume: DataVolume
    package let bus = EventBus()
    /// The sessions of users who have logged in.
    package let tokens: SessionTokens
    /// The same for logins that plugins have accepted.
    package let logins: PluginLogins
    /// The users and roles that belong to the data in `store`.
    package let appliedAuth: AppliedAuth
    package let clusterID: UInt64
    package let memberID: MemberID
    package let options: NodeOptions
    package let log: LogStatistics
    /// Reports a log event to the operator; never blocks.
    package let report: LogEventHandler
    /// Log entries that were replayed at start.
    package let replayedEntries: Int
    /// Whether the start took the key index from a checkpoint, instead of reading all records.
    package let usesSavedIndex: Bool

    /// Whether this member is the only voter, according to its data at start.
    package let isSoleVoter: Bool
    /// What this member sends in its Hello until the replica updates it.
    package let peerInfo: PeerInfo

    /// The members at start. The transport needs them before it listens, or it would reject them.
    package let members: [Member]

    private let turns: ReplicaTurns
    private let mailbox: Mailbox<ReplicaInput>
    private let writer: LogWriter
    private let backend: BackendThread
    private let hashes: HashThread
    private let scrubber: Scrubber
    private let checkpoints: IndexCheckpoints
    private let files: ReceivedSnapshots
    private let fatal: FatalHandler
    private let disk: OpenDirectory
    private let opened: Mutex<Handover<OpenedReplica>?>
    private let thread = Mutex<OwnedThread?>(nil)

    /// What the replica thread takes over when it starts.
    private struct OpenedReplica {
        let replica: Replica
        let incarnations: IncarnationStore
        let membership: MembershipStore
        let knownPeers: [Member]
    }

    /// If opening the data takes longer than this, the node reports it.
    private static let slowRecoveryTime: Duration = .seconds(5)

    /// Histograms and counters of the disk threads, for exposition.
    package struct LogStatistics: Sendable {
        package let writeDurations: DurationHistogram
        package let syncDurations: DurationHistogram
        package let commitDurations: DurationHistogram
    }

    /// Opens the data directory and replays the log. The node is then ready to start.
    ///
    /// - Parameters:
    ///   - report: takes log events for the operator. Called on any thread; must not block.
    ///   - fatal: ends the process with a message. Used after opening for errors that leave no safe way to
    ///     continue (a failed sync, a damaged backend).
    package init(
        options: NodeOptions, report write: @escaping LogEventHandler = { _ in }, fatal: @escaping FatalHandler
    ) throws(NodeStartError) {
        self.options = options
        let report = bus.reporting(to: write)
        self.report = report
        self.fatal = fatal
        let begun = Instant.now
        do {
            let opened = try OpenedData(options: options, fatal: fatal)
            let status = NodeStatus()
            status.replicated.publishInitialState(of: opened.machine)
            tokens = SessionTokens(lifetime: options.tokenLifetime)
            logins = PluginLogins(lifetime: options.tokenLifetime)
            let mailbox = Mailbox<ReplicaInput>(capacity: options.mailboxCapacity)
            let bus = bus
            self.status = status
            self.mailbox = mailbox
            let turns = ReplicaTurns(mailbox: mailbox)
            self.turns = turns
            store = opened.machine.store
            appliedAuth = opened.machine.appliedAuth
            clusterID = opened.clusterID
            memberID = opened.memberID
            replayedEntries = opened.recovered.replayedEntries
            isSoleVoter = opened.recovered.replica.isSoleVoter
            peerInfo = opened.recovered.replica.peerInfo
            members = opened.machine.members.isEmpty ? opened.knownPeers : opened.machine.members
            usesSavedIndex = opened.usesSavedIndex
            status.statistics.publish(opened.recovered.replica)
            status.publishIntegrity(opened.recovered.replica)
            status.availability.publish(opened.recovered.replica)
            disk = OpenDirectory(opened)
            files = opened.files
            volume = opened.volume
            let slow = options.slowDiskTime
            writer = LogWriter(
                wal: opened.recovered.wal, volume: opened.volume, queueLength: options.mailboxCapacity,
                slowTime: slow, status: status, fatal: fatal,
                onPersisted: { sequence, loop in
                    mailbox.post(.persisted(sequence: sequence), wakes: false)
                    if let loop { loop.wakeForTurn() } else { turns.help() }
                },
                onSlow: { took in
                    report(.slowSync(took: took, limit: slow))
                    bus.publish([.slowDisk(operation: .walSync, took: took)])
                })
            backend = BackendThread(
                backend: opened.backend, volume: opened.volume, slowTime: slow, backlogBytes: options.memory.backlog,
                status: status, report: report, fatal: fatal,
                keyCount: { [store] in store.keyCount },
                onCommitted: { mailbox.post(.backendCommitted($0)) },
                onDiskMeasured: { mailbox.post(.diskMeasured($0)) },
                onDamage: { mailbox.post(.damaged($0)) },
                onSlow: { took in
                    report(.slowCommit(took: took, limit: slow))
                    bus.publish([.slowDisk(operation: .backendCommit, took: took)])
                })
            scrubber = Scrubber(backend, replica: mailbox, interval: options.scrubInterval)
            // A start from a saved index has read neither the records nor their pages.
            if usesSavedIndex { scrubber.hurry() }
            checkpoints = IndexCheckpoints(
                opened.savedIndex, store: opened.machine.store, backend: opened.backend, status: status, report: report)
            hashes = HashThread(
                backend: opened.backend, store: opened.machine.store, fatal: fatal, mailbox: mailbox,
                scrubber: scrubber, pacer: status.background
            )
            log = LogStatistics(
                writeDurations: writer.writeDurations, syncDurations: writer.syncDurations,
                commitDurations: backend.commitDurations)
            self.opened = Mutex(
                Handover(
                    OpenedReplica(
                        replica: opened.recovered.replica, incarnations: opened.recovered.incarnationStore,
                        membership: opened.recovered.membershipStore, knownPeers: opened.knownPeers)))
            opened.logEvents.forEach(report)
            let took = Instant.now - begun
            if took > Self.slowRecoveryTime {
                report(.slowRecovery(took: took, entries: replayedEntries, revision: store.currentRevision))
            }
        } catch {
            throw NodeStartError(opening: options.dataDirectory, error)
        }
    }

    /// Starts the threads.
    ///
    /// - Parameters:
    ///   - sinks: take the responses, one sink for each event loop, in the loops' order.
    ///   - peers: sends messages to the other members.
    ///   - loops: run the turns that follow a sync.
    ///   - pluginsChanged: gets the cluster's plugins whenever they change. The bus would be too late, because no request
    ///     after an activation may meet the old ones.
    ///   - observer: gets the replica's log events too, within its turn. They become audit records, which the bus could drop.
    ///   - evicted: called once with the reason when this member no longer belongs to the cluster.
    package func start(
        sinks: [any ResponseSink], peers: any PeerLinks = NoPeers(), loops: TurnLoops = TurnLoops(),
        pluginsChanged: @escaping PluginsHandler = { _ in }, observer: @escaping LogEventHandler = { _ in },
        evicted: @escaping @Sendable (String) -> Void = { _ in }
    ) {
        guard let opened = opened.withLock({ $0.take() })?.value else {
            preconditionFailure("a node was started twice")
        }
        if !opened.knownPeers.isEmpty {
            peers.setMembers(opened.knownPeers, removed: [])
        }
        volume.mayWait.store(true, ordering: .relaxed)
        writer.start()
        backend.start()
        hashes.start()
        scrubber.start()
        checkpoints.start()
        let thread = OwnedThread(name: "replica") { [self, handover = Handover(opened)] in
            let opened = handover.value
            let parts = ReplicaParts(
                mailbox: mailbox, turns: turns, log: writer, backend: backend, hashes: hashes, scrubber: scrubber,
                damagedDatabases: disk.damagedDatabases,
                setAsideCopies: SetAsideCopies(options, clusterID: clusterID),
                files: files, loops: loops, peers: peers, status: status, bus: bus, tokens: tokens, logins: logins,
                sinks: sinks,
                slowApplyTime: options.slowApplyTime, report: report, fatal: fatal,
                incarnations: opened.incarnations, membership: opened.membership, evicted: evicted,
                pluginsChanged: pluginsChanged, observer: observer)
            turns.run(ReplicaDriver(replica: opened.replica, parts: parts))
        }
        self.thread.withLock { $0 = thread }
    }

    /// Waits until the log has been replayed and a sole voter can serve reads.
    ///
    /// - Returns: false when that took longer than `seconds`.
    package func waitUntilReady(seconds: Int) -> Bool {
        let deadline = Instant.now + .seconds(seconds)
        while !status.readsNeedNoRound.load(ordering: .acquiring), status.serving != .evicted {
            if Instant.now > deadline { return false }
            usleep(1_000)
        }
        return true
    }

    /// Waits until the cluster's state lists its version and this member's name and client URLs. A client that came
    /// earlier would see the state change without a write, for example in its hash.
    ///
    /// - Returns: false when that took longer than `seconds`.
    package func waitUntilPublished(seconds: Int, unless isUseless: () -> Bool = { false }) -> Bool {
        let deadline = Instant.now + .seconds(seconds)
        while !status.isPublished.load(ordering: .acquiring) {
            if Instant.now > deadline || isUseless() { return false }
            usleep(1_000)
        }
        return true
    }

    /// Sets the members that the configuration now asks for; nil ends managed membership.
    package func setWantedMembers(_ wanted: WantedMembers?) { mailbox.post(.wantedMembers(wanted)) }

    package func setLeaderPriority(_ priority: Int) { mailbox.post(.leaderPriority(priority)) }

    package func setStoragePolicy(_ policy: StoragePolicy) { mailbox.post(.storagePolicy(policy)) }

    /// Sets the keys whose end scripts must see. `status.expiryHandler` gets the expired leases that have such keys.
    package func subscribe(to keys: [KeySubscription]) { mailbox.post(.keySubscriptions(keys)) }

    /// Tells the other members that this one will stop. `status.mayStop` says when they can do without it.
    package func announceStop() { mailbox.post(.announceStop) }

    /// Transfers leadership, rejects the requests that still wait, makes everything applied durable and closes the
    /// files.
    ///
    /// - Returns: what the data directory holds now; nil if it is damaged.
    @discardableResult
    package func stop() -> LineageSummary? {
        volume.mayWait.store(false, ordering: .relaxed)
        turns.postReserved(.stop)
        thread.withLock { $0 }?.join()
        checkpoints.stop()
        scrubber.stop()
        hashes.stop()
        backend.stop()
        let isDamaged = status.isDamaged.load(ordering: .relaxed)
        disk.close(isDamaged: isDamaged)
        return isDamaged ? nil : disk.lineage
    }

    // MARK: Input from the transport

    /// Takes messages from an authenticated peer. They may fill the mailbox to twice its capacity, so a flood of
    /// client requests does not displace heartbeats. Messages beyond that are dropped; Raft tolerates lost
    /// messages.
    package func received(_ messages: [PeerMessage], _ scheduler: (any TurnScheduler)? = nil) {
        let taken = turns.offer(messages, scheduler)
        if taken < messages.count {
            status.mailbox.droppedMessages.add(UInt64(messages.count - taken), ordering: .relaxed)
        }
    }

    /// A part of a message has arrived from a peer. If the mailbox is full, this sign of life is dropped.
    package func receiving(from id: MemberID) { _ = mailbox.offer(.receiving(from: id)) }

    /// Handles a peer's Hello. The replica's decision goes to `PeerLinks.respond`.
    package func receivedHello(_ hello: PeerHello) { mailbox.post(.receivedHello(hello)) }

    /// A process asks to become a member. If the mailbox is full, the request is dropped; the process repeats it.
    package func received(_ request: JoinRequest) { _ = mailbox.offer(.joinRequest(request)) }

    /// If the mailbox is full, the measurement is dropped; the next one follows soon.
    package func roundTripMeasured(to id: MemberID, _ time: Duration) {
        _ = mailbox.offer(.roundTripMeasured(id, time))
    }

    /// A peer's process has probably ended.
    package func peerGone(_ id: MemberID) { mailbox.post(.gone(id)) }

    /// A peer can be reached again.
    package func peerReachable(_ id: MemberID) { mailbox.post(.reachable(id)) }

    /// The connection to a peer failed.
    package func peerUnreachable(_ id: MemberID) { mailbox.post(.unreachable(id)) }

    /// A snapshot is complete and durable in `file`, under the name that recovery looks for. Called on the
    /// transport's event loop, so this method must not use the disk.
    package func snapshotArrived(_ message: Message, file: String) {
        guard case .snapshot(let metadata) = message.body else { return }
        let expected = files.path(index: metadata.index, term: metadata.term)
        precondition(file == expected, "a snapshot arrived as \(file), expected \(expected)")
        mailbox.post(.snapshotArrived(message))
    }

    /// Verifies a snapshot that has arrived, which takes about as long as reading it. Returns what is wrong with it; nil
    /// when it may be passed to `snapshotArrived`.
    package func verifySnapshot(_ message: Message, file: String) -> String? {
        guard case .snapshot(let metadata) = message.body else { return "the message is not a snapshot" }
        do { try ReceivedSnapshots.verify(file, is: metadata) } catch { return "the snapshot is damaged: \(error)" }
        return nil
    }

    /// The store's revision; nil during a repair, because the store may be empty until then.
    package var trustedRevision: Int64? { status.serving == .repairing ? nil : store.currentRevision }

    /// Notices a turn or a write to the log or the database that does not end, usually because the disk hangs. The replica cannot
    /// report that itself. Also samples the time of a sync. Call this once a second, on a thread that does not use the disk.
    package func watchTurns() {
        let waitSeconds = max(writer.countSecondWithoutProgress(), backend.countSecondWithoutProgress())
        status.countSecond(diskWaitSeconds: waitSeconds, limit: options.replica.requestTimeout)
        if let time = writer.takeSyncSample() { _ = mailbox.offer(.syncMeasured(time)) }
    }

    /// Verifies the whole database at once, because a copy of it was found damaged.
    package func scrubNow() { scrubber.hurry() }

    /// The directory for snapshots that the transport receives.
    package var snapshotDirectory: String { files.directory }

    // MARK: Requests. Responses go to the waiter on its event loop.

    /// Runs the replica's turns unless another thread is running them. An event loop calls this at the end of a
    /// round in which it requested a turn (`TurnScheduler`).
    package func runTurns() { turns.help() }

    /// Wakes the replica's own thread for a turn. While the log is busy nothing happens, because a turn follows
    /// each sync.
    package func requestTurn() { if writer.isIdle { mailbox.wakeConsumer() } }

    /// Proposes a command. Returns false when the mailbox is full; the waiter then gets no response.
    package func propose(
        _ entry: [UInt8], waiter: (any ResponseWaiter<AppliedProposal>)?, _ scheduler: (any TurnScheduler)? = nil
    ) -> Bool {
        // Count the bytes before queueing them: the replica subtracts them as soon as it takes the entry.
        let size = UInt64(entry.count)
        let queued = status.mailbox.queuedBytes.wrappingAdd(size, ordering: .relaxed).newValue
        if queued <= UInt64(options.replica.maxPendingBytes), !mailbox.isFull {
            let proposal = Proposal(entry: entry, waiter: waiter)
            if let scheduler { scheduler.schedule(proposal) } else { mailbox.post(.propose(proposal)) }
            return true
        }
        status.mailbox.queuedBytes.subtract(size, ordering: .relaxed)
        return false
    }

    /// A named record, at least as new as every response and event of this member.
    package func record(_ name: String) -> NamedRecord { status.replicated.records.withLock { $0[name] } }

    /// Takes proposals that a `TurnScheduler` has held. The caller makes sure that a turn follows.
    package func submit(_ proposals: [Proposal]) {
        for proposal in proposals { mailbox.post(.propose(proposal), wakes: false) }
    }

    /// Asks when a linearizable read may be served. Not needed while `status.readsNeedNoRound` is true.
    package func confirmRead(
        _ waiter: any ResponseWaiter<Term>, _ scheduler: (any TurnScheduler)? = nil
    ) -> Bool {
        turns.offer(.read(waiter), scheduler)
    }

    package func isUpToDateLeader(_ waiter: any ResponseWaiter<Bool>, _ scheduler: (any TurnScheduler)?) -> Bool {
        turns.offer(.isUpToDateLeader(waiter), scheduler, isCritical: true)
    }

    package func leaseRenew(
        _ id: Int64, _ waiter: any ResponseWaiter<Int64?>, _ scheduler: (any TurnScheduler)? = nil
    ) -> Bool {
        turns.offer(.leaseRenew(id, waiter), scheduler, isCritical: true)
    }

    package func leaseTimeToLive(
        _ id: Int64, withKeys: Bool, _ waiter: any ResponseWaiter<LeaseStatus?>, _ scheduler: (any TurnScheduler)? = nil
    ) -> Bool {
        turns.offer(.leaseTimeToLive(id, withKeys: withKeys, waiter), scheduler)
    }

    /// The keys of a lease, according to the entries applied on this member.
    package func leaseKeys(
        _ id: Int64, for user: String, _ detail: LeaseKeys.Detail, _ waiter: any ResponseWaiter<LeaseKeys?>,
        _ scheduler: (any TurnScheduler)? = nil
    ) -> Bool {
        turns.offer(.leaseKeys(id, user: user, detail, waiter), scheduler, isCritical: true)
    }

    /// Whether a user may renew, revoke or extend a lease and list its keys, according to the entries applied on this
    /// member.
    package func leaseAccess(
        _ id: Int64, user: Principal, _ waiter: any ResponseWaiter<Bool>, _ scheduler: (any TurnScheduler)? = nil
    ) -> Bool {
        turns.offer(.leaseAccess(id, user: user, waiter), scheduler, isCritical: true)
    }

    /// What an entry would do, according to the entries applied on this member.
    package func dryRun(_ entry: [UInt8], _ waiter: any ResponseWaiter<DryRunResult?>) -> Bool {
        mailbox.offer(.dryRun(entry, waiter))
    }

    /// Users and roles. `status.replicated.authRevision` shows without a lock whether they have changed.
    package var auth: AuthState { status.auth }

    package func leases(for user: Principal?, _ waiter: any ResponseWaiter<[Int64]?>) -> Bool {
        mailbox.offer(.leases(for: user, waiter))
    }

    /// At most `limit` leases, in no order.
    package func leaseSummaries(_ limit: Int, _ waiter: any ResponseWaiter<[LeaseSummary]>) -> Bool {
        mailbox.offer(.leaseSummaries(limit, waiter))
    }

    /// The leases with these ids, or at most `limit` of all.
    package func grantedLeases(_ ids: [Int64]?, limit: Int, _ waiter: any ResponseWaiter<GrantedLeases>) -> Bool {
        mailbox.offer(.grantedLeases(ids: ids, limit: limit, waiter))
    }

    package func members(_ waiter: any ResponseWaiter<[Member]>, _ scheduler: (any TurnScheduler)? = nil) -> Bool {
        turns.offer(.members(waiter), scheduler, isCritical: true)
    }

    package func alarms(_ waiter: any ResponseWaiter<[Alarm]>, _ scheduler: (any TurnScheduler)? = nil) -> Bool {
        turns.offer(.alarms(waiter), scheduler, isCritical: true)
    }

    /// Adds, removes or promotes a member. The response holds the members after the change.
    package func changeMembership(
        _ change: MembershipChange, _ waiter: any ResponseWaiter<[Member]>
    ) -> Bool {
        mailbox.offer(.changeMembership([change], waiter), isCritical: true)
    }

    /// Transfers leadership to another voter. Only the leader can do this.
    package func transferLeadership(to target: MemberID, _ waiter: any ResponseWaiter<Void>) -> Bool {
        mailbox.offer(.transferLeadership(to: target, waiter), isCritical: true)
    }

    /// Completes once everything applied is in the backend.
    package func commitToBackend(_ waiter: any ResponseWaiter<Void>) -> Bool {
        mailbox.offer(.commitToBackend(waiter))
    }

    /// The applied entries from an index on, as far as the log has them in memory.
    package func appliedLog(from index: LogIndex, _ waiter: any ResponseWaiter<AppliedLog>) -> Bool {
        mailbox.offer(.appliedLog(from: index, waiter))
    }

    /// Lets the log drop the entries that its consumer has (`StoragePolicy.retainsEntries`).
    package func noteConsumed(_ index: LogIndex) { _ = mailbox.offer(.consumed(index), wakes: false) }

    /// Returns the free pages of the backend's file to the file system.
    package func defragment(_ waiter: any ResponseWaiter<String?>) -> Bool { mailbox.offer(.defragment(waiter)) }

    /// A reader of committed records for one thread.
    package func makeReader() throws(BackendError) -> LMDBRecordReader {
        try LMDBRecordReader(backend.backend, fatal: fatal)
    }

    /// Runs `body` on the backend thread between two commits. Returns false when its queue is full.
    package func onBackend(_ body: @escaping @Sendable (Backend) -> Void) -> Bool {
        backend.perform(body)
    }
}

/// Takes the cluster's plugins in the turn that changed them, before the turn's responses. Must not block.
package typealias PluginsHandler = @Sendable (PluginState) -> Void

/// The data directory, which is locked while the node lives.
private final class OpenDirectory: @unchecked Sendable {
    // Unchecked: once all threads have ended, the thread that stops the node is the owner of `replica` and `index`.
    private let owner = ThreadOwner()
    private let directory: DataDirectory
    private let replica: Replica
    private let index: SavedIndex

    init(_ opened: OpenedData) {
        directory = opened.directory
        replica = opened.recovered.replica
        index = opened.savedIndex
    }

    var damagedDatabases: DamagedDatabases { DamagedDatabases(directory) }

    var lineage: LineageSummary {
        owner.assertCurrent()
        return replica.lineageSummary ?? LineageSummary()
    }

    /// - Parameter isDamaged: the next start then reads all records, so it knows of the damage before it serves.
    func close(isDamaged: Bool) {
        owner.assertCurrent()
        if isDamaged { index.remove() } else { index.save(atStop: replica.machine.store) }
        try? directory.close()
    }
}

/// Receives the replica's responses for one event loop. A turn calls it once with all responses of that loop, on any
/// thread.
package protocol ResponseSink: AnyObject, Sendable {
    func deliver(_ responses: [PendingResponse])
}

/// Waits for the replica on behalf of a thread that is no event loop. `body` runs on the first loop, and must not block.
package final class CallbackWaiter<Value: Sendable>: ResponseWaiter {
    package let loopIndex = 0
    private let body: @Sendable (Result<Value, NodeError>) -> Void

    package init(_ body: @escaping @Sendable (Result<Value, NodeError>) -> Void) { self.body = body }

    package func replicaResponded(_ response: Result<Value, NodeError>) { body(response) }
}
