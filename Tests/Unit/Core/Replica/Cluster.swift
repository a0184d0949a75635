// A few replicas in one process, with the production code for recovery and the log, and with the simulator's disks
// and backends. Nothing is random: a test decides which messages arrive and when time passes. Random runs belong to
// the simulator (Tests/Simulator/Simulation); these tests are for single sequences of events.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

/// One member: its disk and backend, and its replica while it runs.
final class ClusterMember {
    let member: SimulatedMember
    var replica: Replica?
    var wal: WAL?
    var incarnations: IncarnationStore?
    /// The batches that a stalled disk has not confirmed; nil while the disk works.
    var stalledBatches: [UInt64]?

    init(_ member: SimulatedMember) { self.member = member }
}

final class Cluster {
    let ids: [MemberID]
    private(set) var members: [MemberID: ClusterMember] = [:]
    private(set) var now: Instant = Instant(nanoseconds: 1_000_000_000)
    private var runs: UInt64 = 0
    /// Messages on their way, in order.
    private var wire: [PeerMessage] = []
    /// Every message sent since the start.
    private(set) var sent: [PeerMessage] = []
    /// Decides which messages arrive.
    var passes: (PeerMessage) -> Bool = { _ in true }
    /// Whether deep comparisons end. Their result then depends only on the running hashes.
    var hashesHistories = false
    private(set) var snapshots: [(from: MemberID, request: SnapshotRequest)] = []
    /// The log events that each member reported for its operator, in order.
    var logEvents: [MemberID: [NodeLogEvent]] = [:]
    /// The leases that leaders have handed to their hosts for scripts, in order.
    private(set) var expiredLeases: [ExpiredLease] = []
    /// The last pace of snapshot transfers that a member has set.
    private(set) var pace = SnapshotPace()
    /// Members whose file was to be rebuilt, and members that were told to stop rebuilding, in order.
    private(set) var defragmentations: [MemberID] = []
    private(set) var interruptions: [MemberID] = []
    /// How many seconds each wall clock is ahead. A member that is not listed has no wall clock.
    var clockErrors: [MemberID: Int64] = [:]
    var trueSecond: Int64 { 1_800_000_000 + now.uptime.wholeSeconds }
    var machineConfiguration = StateMachineConfiguration()
    var storeConfiguration = MVCCConfiguration()
    var configure: (inout RecoveryOptions) -> Void = { _ in }
    /// The members' reactions to Hello messages, in order; a test may clear it.
    var handshakes: [HandshakeEffect] = []

    init(_ count: Int = 3) {
        ids = (1...UInt64(count)).map { MemberID($0) }
        let initialMembers = ids.map {
            Member(id: $0, name: "m\($0)", peerURLs: ["http://m\($0)"], clientURLs: ["http://c\($0)"])
        }
        for id in ids { members[id] = ClusterMember(SimulatedMember(id: id, initialMembers: initialMembers)) }
    }

    func startAll() throws {
        for id in ids { try start(id) }
    }

    func options(_ id: MemberID) -> RecoveryOptions {
        runs += 1
        let initialMembers = members[id]?.member.initialMembers ?? []
        var options = RecoveryOptions(
            beginning: .found(initialMembers), clusterID: 1, memberID: id,
            member: Member(
                id: id, name: "m\(id)", peerURLs: ["http://m\(id)"], clientURLs: ["http://c\(id)"]),
            walDirectory: "/wal", raft: RaftConfiguration(id: id), salt: runs, randomSeed: 77 * id.rawValue + runs,
            run: 1000 * id.rawValue + runs, now: now)
        options.wal = WALConfiguration(segmentBytes: 64 << 10)
        options.raft.maxEntryBytes = options.wal.maxEntryBytes
        // Members do not greet each other here unless a test makes them.
        options.replica.bootstrapWait = .milliseconds(1)
        configure(&options)
        return options
    }

    func start(_ id: MemberID) throws {
        guard let entry = members[id] else { return }
        let machine = StateMachine(
            store: MVCCStore(configuration: storeConfiguration),
            reader: BackendStateRecordReader(entry.member.backend),
            configuration: machineConfiguration)
        let recovered = try Recovered(
            machine: machine, host: SimulatedRecoveryHost(member: entry.member), disk: entry.member.disk,
            options: options(id))
        entry.replica = recovered.replica
        entry.wal = recovered.wal
        entry.incarnations = recovered.incarnationStore
    }

    /// The member returns with an empty disk.
    func replaceDisk(_ id: MemberID) throws {
        crash(id)
        members[id]?.member.emptyDisk()
        try start(id)
    }

    /// The process ends at once; synced data remains.
    func crash(_ id: MemberID) {
        members[id]?.replica = nil
        members[id]?.wal = nil
        var random = SimulationRandom(seed: 1)
        members[id]?.member.disk.crash(losesPower: true, keepPerMille: 0, random: &random)
    }

    func stallDisks(of some: [MemberID]) {
        for id in some { members[id]?.stalledBatches = [] }
    }

    func resumeDisks(of some: [MemberID]) throws {
        for id in some {
            if let last = members[id]?.stalledBatches.take()?.last { try give(.persisted(sequence: last), to: id) }
        }
    }

    func replica(_ id: MemberID) throws -> Replica { try #require(members[id]?.replica) }

    // MARK: Inputs

    func give(_ input: ReplicaInput, to id: MemberID) throws {
        try replica(id).handle(input, now: now)
        try settle()
    }

    @discardableResult
    func put(_ key: String, by id: MemberID) throws -> Asked {
        let body = ByteWriter.encode {
            $0.string(1, key)
            $0.string(2, "x")
        }
        return try propose(Command.encode(kind: .put, body: body), by: id)
    }

    @discardableResult
    func propose(_ entry: [UInt8], by id: MemberID, requester: String? = nil) throws -> Asked {
        let asked = Asked(requester: requester)
        try give(.propose(Proposal(entry: entry, waiter: asked)), to: id)
        return asked
    }

    /// Makes a member the leader: the present leader hands over, or an election is held.
    func elect(_ id: MemberID) throws {
        for _ in 0..<50 where try replica(id).role != .leader {
            if let leader = ids.last(where: { members[$0]?.replica?.role == .leader }) {
                try give(.transferLeadership(to: id, Asked()), to: leader)
            } else {
                try replica(id).campaign()
                try settle()
            }
            try pass(ticks: 1)
        }
        #expect(try replica(id).role == .leader)
        try pass(ticks: 2)
    }

    /// Lets time pass, tick by tick, for all members or for some.
    func pass(ticks: Int, for some: [MemberID]? = nil) throws {
        for _ in 0..<ticks {
            now += .milliseconds(100)
            for id in some ?? ids {
                if let error = clockErrors[id] {
                    members[id]?.replica?.clock.set(second: trueSecond + error, now: now)
                }
                members[id]?.replica?.tick(now: now)
            }
            try settle()
        }
    }

    // MARK: Work of the host

    /// Runs until no member has anything left to do.
    func settle() throws {
        for _ in 0..<10_000 {
            var isQuiet = true
            for id in ids {
                while let replica = members[id]?.replica, replica.hasEffects {
                    isQuiet = false
                    try perform(replica.takeEffects(now: now), of: id)
                }
            }
            if !wire.isEmpty {
                isQuiet = false
                let arrived = wire
                wire = []
                for message in arrived { members[message.to]?.replica?.handle(.received(message), now: now) }
            }
            if isQuiet { return }
        }
        Issue.record("the cluster does not come to rest")
    }

    private func perform(_ effects: Effects, of id: MemberID) throws {
        guard let entry = members[id], let replica = entry.replica, let wal = entry.wal else { return }
        if let fatal = effects.fatal { Issue.record("member \(id): \(fatal)") }
        logEvents[id, default: []] += effects.logEvents
        expiredLeases += effects.expiredLeases
        handshakes += effects.handshakes
        for case .record(let incarnations) in effects.handshakes { try entry.incarnations?.save(incarnations) }
        for case .saveMembership(let membership) in effects.handshakes {
            try MembershipStore(disk: entry.member.disk, directory: "/").save(membership)
        }
        for message in effects.messages {
            sent.append(message)
            if passes(message) { wire.append(message) }
        }
        if let batch = effects.persist {
            try wal.append(batch)
            try wal.flush()
            entry.stalledBatches?.append(batch.sequence)
            if entry.stalledBatches == nil { replica.handle(.persisted(sequence: batch.sequence), now: now) }
        }
        for pending in effects.responses { pending.deliver() }
        if let commit = effects.commit {
            entry.member.backend.state.apply(commit)
            replica.handle(.backendCommitted(commit), now: now)
        }
        if let metadata = effects.install {
            let file = try #require(entry.member.snapshots.first { $0.metadata == metadata })
            entry.member.backend.state = file.state
            replica.handle(.snapshotInstalled(InstalledSnapshot(state: file.state)), now: now)
        }
        if hashesHistories, let job = effects.hashHistory { replica.handle(.historyHashed(job, hash: 0), now: now) }
        if let release = effects.release { try wal.release(release) }
        for request in effects.snapshots { snapshots.append((id, request)) }
        pace = effects.snapshotPace ?? pace
        if effects.defragment { defragmentations.append(id) }
        if effects.interruptDefragmentation { interruptions.append(id) }
    }

    /// Makes the requested snapshot transfers fail.
    ///
    /// - Returns: the number of transfers.
    func failSnapshots() throws -> Int {
        let waiting = snapshots
        snapshots = []
        for (from, request) in waiting {
            try give(.snapshotSent(to: request.to, succeeded: false), to: from)
        }
        return waiting.count
    }

    /// Copies and delivers the requested snapshots.
    func sendSnapshots() throws {
        let waiting = snapshots
        snapshots = []
        for (from, request) in waiting {
            guard let sender = members[from], let receiver = members[request.to] else { continue }
            let state = sender.member.backend.state
            let stored = try #require(state.value(.meta, StateKey.confState))
            let metadata = SnapshotMetadata(
                index: state.appliedIndex, term: state.appliedTerm,
                confState: try #require(ConfState(stored: stored)))
            var message = request.message
            message.body = .snapshot(metadata)
            receiver.member.snapshots.append(SimulatedSnapshot(metadata: metadata, state: state))
            receiver.replica?.handle(.snapshotArrived(message), now: now)
            sender.replica?.handle(.snapshotSent(to: request.to, succeeded: true), now: now)
        }
        try settle()
    }

    /// How many times a put of this key was applied at a member, which is the key's version.
    func version(of key: String, at id: MemberID) throws -> Int64 {
        let store = try replica(id).machine.store
        var version: Int64 = 0
        Array(key.utf8).withUnsafeBytes { key in
            version = store.metadata(of: key)?.version ?? 0
        }
        return version
    }
}
