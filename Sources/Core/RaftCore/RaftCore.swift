// Consensus on one log (Ongaro and Ousterhout; section numbers refer to Ongaro's thesis of 2014).
//
// `RaftCore` makes decisions but performs no actions. It is a value: it takes ticks, messages, proposals and
// completions, and `takeReady()` returns what the host must do. It uses no clock, disk, network or thread. The same
// inputs with the same seed give the same outputs.
//
// The host's responsibilities
//
//  1. One owner. Call the core from one place at a time. After each batch of inputs take the `Ready` while
//     `hasReady` is true. Nothing happens until its `Ready` is taken.
//  2. Persist in order. Write the batches of `Ready.persist` in sequence. A batch contains, in this order:
//     the snapshot if there is one (its file, durable, then a marker that voids the log before it); the
//     entries, where a first index that was written before overwrites it and everything after it; the hard
//     state, whose term and vote may also come first. After the sync call `persisted(through:)`; one call may
//     cover several batches. After a failed write or sync stop the process. Never call `persisted` for data
//     that may be lost.
//  3. Send `Ready.messages` at once and in order, without waiting for the disk. The core holds back responses and vote
//     requests that depend on durability until `persisted(through:)`; they come with a later `Ready`. The network may
//     lose, repeat and reorder messages.
//  4. Apply `Ready.committed` in order. Pass each `configChange` entry to `applyConfigChange(_:at:)` when its
//     turn comes; pass nil if the host rejects it or cannot decode it, by a rule that every member shares.
//     Then report progress with `applied(to:)`. The effects of an entry may become durable before or after
//     that report, but never before the entry was handed out here, and never before `log.stableIndex` has reached it.
//  5. Sending snapshots. A `snapshot` message carries metadata for the applied index that was reported last.
//     Stream the state machine's data with it. The host may replace the metadata by those of a later applied
//     index. Always call `snapshotReported(to:succeeded:)` when the transfer ends.
//  6. Receiving snapshots. Step a `snapshot` message only after all of its data has arrived and was verified. Apply
//     nothing while `snapshotBeingInstalled` is set: entries handed out before are part of the snapshot, and the
//     membership returned for them would be a later one. When the snapshot comes back in a `PersistBatch`, make it
//     durable as in item 2, replace the state machine by it and call `installed(snapshot:)`. After a crash in between,
//     finish this before starting the core.
//  7. Compaction. Call `compactLog(through:)` with an index whose effects are durable outside the log.
//  8. Time. Call `tick()` at a steady monotonic pace, at most once for each interval that has really passed.
//     A process that was paused must not catch up on ticks.
//  9. Restart. Provide the hard state and log of the last durable batch (entries after it may be present or
//     absent), the applied index that the state machine durably reached, the membership at that index, and a
//     seed that differs from the previous run's. Do not restart a member whose durable membership no longer
//     contains it (`isMember`), and never reuse its id. If the disk may have lost a durable batch, call
//     `restore(lostTerm:hasTornTail:)`, also in all later runs.
// 10. A removed member keeps running and responding to vote requests for some election timeouts after it has applied
//     its removal. Members that have not applied it yet may still need its vote.
// 11. Authenticate peers and check that they belong to this cluster before stepping their messages. After a
//     `StepError` drop the message. Some of them prove that a member has lost its data; each case says what to do.
// 12. If the leader changes, a proposal may or may not be committed. Never propose it again unless the state
//     machine recognises duplicates.

import DequeModule
import MoonraftBase

/// One member's part in the consensus on a log. The host's responsibilities are listed at the top of this file.
package struct RaftCore: Sendable {
    package let configuration: RaftConfiguration
    /// The id in `configuration`. It is stored, because callers of a getter would copy the whole core.
    package let id: MemberID

    // Batches make these durable.
    package internal(set) var term: Term
    /// The candidate voted for in `term`; 0 when none.
    package internal(set) var vote: MemberID
    package internal(set) var log: RaftLog

    // These are known but not necessarily durable. Invariant: appliedIndex <= deliveredIndex <= commitIndex <=
    // log.lastIndex. A snapshot that is not installed yet only raises the commit index.
    package internal(set) var commitIndex: LogIndex
    package internal(set) var appliedIndex: LogIndex
    /// The last entry that was handed out for applying.
    var deliveredIndex: LogIndex
    var isDeliveryPaused = false
    package internal(set) var role: Role = .follower
    package internal(set) var leader: MemberID?
    /// The membership at the applied index. A halted member may know a later one (RaftCore+Repair.swift).
    package internal(set) var confState: ConfState
    /// Membership changes in the log after the applied index, ascending. Usually empty.
    var unappliedConfigChanges: Deque<LogIndex> = []
    /// A snapshot that has replaced the log but is not in the state machine yet.
    var pendingInstall: SnapshotMetadata?
    /// Whether the state machine is damaged and waits for a snapshot (RaftCore+Repair.swift).
    package internal(set) var isHalted = false

    // Time, in ticks.
    var electionElapsed = 0
    var heartbeatElapsed = 0
    /// How long this member has followed the leader of this term without a heartbeat.
    var ticksWithoutHeartbeat = 0
    var randomizedElectionTicks = 0
    var electionBackoff = ElectionBackoff()
    /// Whether the voters that this member needs take more than an election timeout longer for a sync than it does. It then leaves
    /// the first elections to them. Otherwise it would win every race, also if it fails again before their votes are durable.
    package var isFasterThanQuorum = false
    var random: SeededGenerator

    // Candidates.
    var election = Election()
    var lostLog = LostLog()

    // Leaders.
    /// One element per member, sorted by id.
    package internal(set) var progress: [Progress] = []
    package internal(set) var transferTarget: MemberID?
    package internal(set) var uncommittedBytes = 0
    package var policy = ReplicationPolicy()

    var reads: ReadRequests
    var durability = Durability()
    var outbox = Outbox()

    /// Starts a member from its durable state.
    ///
    /// New cluster: every initial member starts with `HardState.bootstrap`, `RaftLog.bootstrap`, applied index 1 and
    /// the same membership. Joining member: it starts with `HardState()`, `RaftLog()`, applied index 0 and no
    /// membership, and receives a snapshot first.
    ///
    /// - Parameters:
    ///   - hardState: as last written. If its term is below that of the log's last entry, a crash interrupted the
    ///     batch. That batch promised nothing, so the term is raised.
    ///   - confState: the membership at `appliedIndex`.
    ///   - appliedIndex: how far the state machine has applied the log. It may exceed `hardState.commit`.
    ///   - randomSeed: for election timeouts and request numbers. It must differ in each run.
    package init(
        configuration: RaftConfiguration,
        hardState: HardState,
        confState: ConfState,
        log: RaftLog,
        appliedIndex: LogIndex,
        randomSeed: UInt64
    ) throws(RestoreError) {
        if let field = configuration.firstInvalidField {
            throw .invalidConfiguration(field: field)
        }
        guard hardState.term <= RaftLog.maxTerm else { throw .outOfRange }
        guard confState.isWellFormed else { throw .invalidConfState }
        guard hardState.commit <= log.lastIndex else {
            throw .commitBeyondLog(commit: hardState.commit, lastIndex: log.lastIndex)
        }
        guard appliedIndex >= log.snapshotIndex, appliedIndex <= log.lastIndex else {
            throw .appliedOutsideLog(
                applied: appliedIndex, snapshotIndex: log.snapshotIndex, lastIndex: log.lastIndex)
        }
        self.configuration = configuration
        id = configuration.id
        self.log = log
        self.confState = confState
        let isCutShort = hardState.term < log.lastTerm
        term = isCutShort ? log.lastTerm : hardState.term
        vote = isCutShort ? 0 : hardState.vote
        commitIndex = max(hardState.commit, appliedIndex)
        self.appliedIndex = appliedIndex
        deliveredIndex = appliedIndex
        random = SeededGenerator(seed: randomSeed)
        reads = ReadRequests(firstID: random.next())
        durability.writtenTerm = hardState.term
        durability.writtenVote = hardState.vote
        durability.writtenCommit = hardState.commit
        if appliedIndex < log.lastIndex {
            for entry in log.entries(from: appliedIndex + 1, through: log.lastIndex)
            where entry.kind == .configChange {
                unappliedConfigChanges.append(entry.index)
            }
        }
        commitEarlierChanges()
        rebuildProgress()
        randomizeElectionTimeout()
        outbox.reportedSoftState = softState
    }

    /// Advances time by one tick.
    package mutating func tick() {
        if leader != nil {
            electionBackoff = ElectionBackoff()
        } else if durability.isSyncingVote {
            // The election cannot go on without this sync, and another one would only queue behind it.
            return electionBackoff.waitedForDisk(in: term)
        }
        electionElapsed += 1
        if role == .leader { tickLeader() } else { tickFollower() }
    }

    /// Handles one message from a peer.
    package mutating func step(_ message: Message) throws(StepError) {
        try checkForm(of: message)
        if leader == nil { noteLateVote(message) }
        // A commit point holds in every term. A learner that has missed an election may be the only member that knows it.
        if case .voteResponse(let response) = message.body { learnCommitted(response.known) }
        if message.term > term {
            guard acceptHigherTerm(message) else { return }
        } else if message.term < term {
            return respondToLowerTerm(message)
        }
        let from = message.from
        switch message.body {
        case .voteRequest(let request):
            respondToVote(request, from: from, term: message.term)
        case .voteResponse(let response):
            countVote(response, from: from, term: message.term)
        case .append(let request):
            if isLeaderStalled { return }
            try follow(from)
            try acceptAppend(request)
        case .heartbeat(let commit, let round):
            try follow(from)
            ticksWithoutHeartbeat = 0
            try acceptHeartbeat(commit: commit, round: round)
        case .snapshot(let metadata):
            try follow(from)
            try acceptSnapshot(metadata)
        case .appendResponse(let response):
            try handleAppendResponse(response, from: from)
        case .heartbeatResponse(let round):
            try handleHeartbeatResponse(round: round, from: from)
        case .committed(let index):
            handleCommitted(index: index, from: from)
        case .received(let index):
            handleReceived(index: index, from: from)
        case .timeoutNow:
            if role == .follower, !isHalted, leader == nil || leader == from {
                if hasUnappliedCommittedChange { election.postponedCampaign = .transfer }
                campaign(.transfer)
            }
        case .readRequest(let id):
            try handleReadRequest(id: id, from: from)
        case .readResponse(let id, let index):
            try handleReadResponse(id: id, index: index)
        case .commitOffer(let index):
            acceptCommitOffer(index: index, from: from)
        case .newerTerm:
            break
        }
    }

    /// Starts an election now instead of waiting for the timeout. Does nothing if this member is the leader or cannot
    /// become leader.
    package mutating func campaign() {
        campaign(configuration.preVote ? .preVote : .vote)
    }

    /// Records that all batches up to `sequence` are durable, in this order, and releases the messages that waited
    /// for them.
    ///
    /// Repeated and old calls are ignored.
    package mutating func persisted(through sequence: UInt64) {
        guard let written = durability.acknowledge(through: sequence) else { return }
        log.markStable(through: max(written, log.stableIndex))
        if role == .leader {
            updateOwnProgress()
            advanceCommit()
            if policy.offersCommits { outbox.isReplicationDue = true }
        } else {
            commitOfferedEntries()
        }
        for message in durability.release() {
            if message.to == configuration.id {
                countOwnVote(term: message.term)
            } else {
                outbox.messages.append(message)
            }
        }
    }

    /// Records whether the host's disk has stopped responding. This member then acknowledges no heartbeats. They would keep
    /// a leader in office that cannot commit, although another member might reach a working quorum.
    package mutating func report(isDiskStalled: Bool) { durability.isStalled = isDiskStalled }

    /// Records that the host has applied all entries up to `index`.
    ///
    /// Membership changes among them must have been passed to `applyConfigChange(_:at:)`.
    package mutating func applied(to index: LogIndex) {
        guard index > appliedIndex else { return }
        precondition(
            index <= deliveredIndex, "applied \(index) beyond delivered \(deliveredIndex)")
        precondition(
            unappliedConfigChanges.first.map { $0 > index } ?? true,
            "applied \(index) past the membership changes at \(unappliedConfigChanges)")
        appliedIndex = index
        leaveJointIfDue()
    }

    /// Deletes entries whose effects are durable outside the log, at most up to `index`.
    ///
    /// Keeps up to `maxRetainedEntries` before `index` for members that lag or may become leader. A leader keeps up to
    /// `maxCatchUpEntries` for members that respond. `maxRetainedBytes` limits both.
    ///
    /// - Parameter wanted: the host still wants the entries from here on. `maxRetainedBytes` limits them too.
    package mutating func compactLog(through index: LogIndex, keepingFrom wanted: LogIndex? = nil) {
        let limit = min(index, appliedIndex, log.stableIndex)
        let target = configuration.compactionTarget(
            upTo: limit, keepingFrom: wanted, followers: isAlone || role == .leader ? progress : nil)
        log.compact(
            through: log.index(atLeast: target, keeping: configuration.maxRetainedBytes, before: limit))
    }
}

extension RaftCore {
    package var lastIndex: LogIndex { log.lastIndex }

    /// The role, term and leader, as far as this member knows.
    package var softState: SoftState { SoftState(role: role, term: term, leader: leader) }

    /// The state that a restart would need now.
    package var hardState: HardState { HardState(term: term, vote: vote, commit: commitIndex) }

    /// Whether the applied membership contains this member in any role.
    package var isMember: Bool { confState.contains(id) }

    /// Whether this leader has committed an entry of its own term. Before that it does not know the true commit
    /// index and must not change the membership.
    package var hasCommittedInTerm: Bool {
        role == .leader && log.term(at: commitIndex) == term
    }

    /// Whether this member is the only one, so its own disk is a quorum.
    var isAlone: Bool { progress.count == 1 && confState.voters.count == 1 && confState.voters[0] == id }

    /// Whether this member may become leader: it is a voter, and its state is complete.
    var isPromotable: Bool { confState.isVoter(id) && pendingInstall == nil }
}

// Validates every message before it is dispatched by kind: its form, and its term against this member's term.

extension RaftCore {
    /// Rejects messages that no correct member sends. Afterwards, arithmetic on their numbers is safe.
    func checkForm(of message: Message) throws(StepError) {
        guard message.to == id, message.from != id, message.from != 0 else { throw .misaddressed }
        guard message.isWellFormed else { throw .malformed }
    }

    /// Handles a message with a higher term. Returns whether to process the message.
    mutating func acceptHigherTerm(_ message: Message) -> Bool {
        switch message.body {
        case .voteRequest(let request):
            // While a leader works, members ignore candidates that have only lost contact, or that were removed and
            // do not know it (thesis 4.2.3). An election requested by the leader itself is allowed.
            if isInContactWithLeader, !request.isTransfer { return false }
            // The grant would leave together with this member's vote, and depose the leader that this vote elects.
            if request.isPreVote, vote != 0, durability.isSyncingVote { return false }
            // A pre-vote request changes nothing here.
            if request.isPreVote { break }
            // A member that is halted or backs off waits longer than the others. A candidate that cannot win must not
            // restart that wait, so only a granted vote does.
            let elapsed = electionElapsed
            becomeFollower(term: message.term, leader: nil)
            electionElapsed = elapsed
        case .voteResponse(let response) where response.isPreVote && response.isGranted:
            // The vote was granted for the next term, which this member has not started yet.
            return (role == .preCandidate || election.suspicion != nil) && message.term == term + 1
        case .append, .heartbeat, .snapshot:
            becomeFollower(term: message.term, leader: message.from)
        case .voteResponse, .appendResponse, .heartbeatResponse, .newerTerm, .timeoutNow,
            .readRequest, .readResponse, .commitOffer, .committed, .received:
            // Only members may send these messages. A removed member may have a higher term, which must not depose
            // the leader.
            guard position(of: message.from) != nil else { return false }
            becomeFollower(term: message.term, leader: nil)
        }
        return true
    }

    /// Responds to a message with a lower term if the sender needs to know the current term.
    ///
    /// A leader of an old term must learn it. Otherwise a member that returned with a higher term would ignore that
    /// leader forever, while all others follow it. A candidate of an old term must learn it, or it would keep asking in
    /// vain.
    mutating func respondToLowerTerm(_ message: Message) {
        switch message.body {
        case .append, .heartbeat, .snapshot:
            sendWhenDurable(.newerTerm, to: message.from, term: term)
        case .voteRequest(let request):
            let rejection = Message.VoteResponse(
                isPreVote: request.isPreVote, isGranted: false, known: commitPoint)
            sendWhenDurable(.voteResponse(rejection), to: message.from, term: term)
        case .voteResponse, .appendResponse, .heartbeatResponse, .newerTerm, .timeoutNow,
            .readRequest, .readResponse, .commitOffer, .committed, .received:
            break
        }
    }

    /// Accepts `sender` as the leader of the current term.
    mutating func follow(_ sender: MemberID) throws(StepError) {
        if let leader, leader != sender {
            throw .secondLeader(term: term, known: leader, claims: sender)
        }
        if role != .follower { becomeFollower(term: term, leader: sender) }
        leader = sender
        electionElapsed = 0
        if election.suspicion != nil { election.suspicion = nil }
    }

    /// Whether this member is the leader or has recently heard from a leader that it does not suspect.
    var isInContactWithLeader: Bool {
        configuration.checkQuorum && leader != nil && election.suspicion == nil
            && electionElapsed < configuration.electionTicks
    }
}
