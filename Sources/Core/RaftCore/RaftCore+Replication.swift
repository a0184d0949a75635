// Replication (thesis 3.5): what the leader sends and how it handles the responses.

import MoonraftBase

/// The entries from `from` on that were last put into a message.
private struct SharedEntries {
    var from: LogIndex = 0
    var entries: [Entry] = []
    /// Payload bytes of these entries.
    var bytes = 0
}

extension RaftCore {
    /// Handles a report of the host that `peer` is unreachable. Appends in flight are probably lost.
    package mutating func reportUnreachable(_ peer: MemberID) {
        election.suspicion?.lostConnection(to: peer)
        campaignIfConfirmed()
        guard role == .leader, peer != id, let position = position(of: peer) else { return }
        progress[position].becameUnreachable()
    }

    /// Handles the end of a snapshot transfer to `peer`. Until the host calls this, nothing more is sent to it.
    package mutating func snapshotReported(to peer: MemberID, succeeded: Bool) {
        guard role == .leader, peer != id, let position = position(of: peer) else { return }
        progress[position].snapshotReported(succeeded: succeeded)
    }

    /// Creates the heartbeats and appends that are due.
    mutating func replicate() {
        let round = reads.closeRound(mayOverlap: policy.overlapsReadRounds)
        // Members that have the same next index get the same array, so the entries are copied only once.
        var shared = SharedEntries()
        for position in progress.indices where progress[position].id != id {
            if let round {
                let commit = min(progress[position].match, commitIndex)
                progress[position].reported(commit: commit)
                sendNow(
                    .heartbeat(commit: commit, round: round),
                    to: progress[position].id, term: term)
            }
            sendAppends(at: position, shared: &shared)
            announceCommit(at: position)
            if policy.offersCommits { offerCommit(at: position) }
        }
    }

    /// Sends the commit index to the member at `position`, if the member does not know it yet.
    mutating func announceCommit(at position: Int) {
        if progress[position].needsNotice(of: commitIndex), hasCommittedInTerm {
            progress[position].reported(commit: commitIndex)
            return sendNow(.committed(index: commitIndex), to: progress[position].id, term: term)
        }
        guard let commit = progress[position].commitNews(commitIndex) else { return }
        progress[position].reported(commit: commit)
        sendNow(.heartbeat(commit: commit, round: 0), to: progress[position].id, term: term)
    }

    /// Sends the commit index to the member at `position` in an append, after everything that is already in flight.
    mutating func sendCommit(at position: Int) {
        // If the log no longer has the entries that the member lacks, this would start a useless snapshot.
        guard progress[position].sentCommit < commitIndex, log.term(at: progress[position].next - 1) != nil else {
            return
        }
        progress[position].requestAppend()
        var shared = SharedEntries()
        sendAppends(at: position, shared: &shared)
    }

    /// Sends the member at `position` everything that may be sent now.
    private mutating func sendAppends(
        at position: Int, shared: inout SharedEntries
    ) {
        let last = isGathering ? log.handedOutIndex : log.lastIndex
        while true {
            let next = progress[position].next
            let hasEntries = next <= last && !progress[position].isPaused
            guard hasEntries || progress[position].wantsEmptyAppend(commit: commitIndex) else {
                return
            }
            guard let previousTerm = log.term(at: next - 1) else {
                return sendSnapshot(at: position)
            }
            if hasEntries, shared.from != next {
                let entries = log.entries(
                    from: next, through: last,
                    maxBytes: configuration.maxEntriesBytesPerMessage)
                shared = SharedEntries(
                    from: next, entries: entries, bytes: entries.reduce(0) { $0 + $1.data.count })
            }
            let entries = hasEntries ? shared.entries : []
            let request = Message.AppendRequest(
                previousIndex: next - 1, previousTerm: previousTerm,
                commit: commitIndex, entries: entries)
            sendNow(.append(request), to: progress[position].id, term: term)
            progress[position].sent(
                count: entries.count, bytes: hasEntries ? shared.bytes : 0, commit: commitIndex)
            if entries.isEmpty { return }
        }
    }

    /// Sends a snapshot at the applied index to a member whose next entry is no longer in the log.
    private mutating func sendSnapshot(at position: Int) {
        // A silent member would not receive it. When it responds to a heartbeat, this method runs again.
        guard progress[position].isRecentlyActive,
            let appliedTerm = log.term(at: appliedIndex), appliedIndex > 0
        else { return }
        let metadata = SnapshotMetadata(
            index: appliedIndex, term: appliedTerm, confState: confState)
        progress[position].becomeSnapshot(at: appliedIndex)
        sendNow(.snapshot(metadata), to: progress[position].id, term: term)
    }

    /// Handles a member's response to an append or a snapshot.
    mutating func handleAppendResponse(
        _ response: Message.AppendResponse, from peer: MemberID
    ) throws(StepError) {
        guard role == .leader else { return }
        guard let position = position(of: peer) else { throw .unknownPeer(peer) }
        progress[position].heard()
        switch response {
        case .rejected(let previous, let hintIndex, let hintTerm):
            // The member's entry at `hintIndex` has term `hintTerm`. Skip this leader's entries with later terms
            // below it.
            let candidate = min(
                hintIndex, log.lastIndex(upTo: hintIndex, termAtMost: hintTerm))
            if progress[position].rejected(previous: previous, candidate: candidate) {
                progress[position].requestAppend()
                outbox.isReplicationDue = true
            }
        case .accepted(let match):
            guard match <= log.lastIndex else { throw .malformed }
            let isNews = progress[position].accepted(match, firstIndex: log.firstIndex)
            outbox.isReplicationDue = true
            if isNews { advanceCommit() }
            if transferTarget == peer, progress[position].match == log.lastIndex {
                requestCampaign(at: position)
            }
        }
    }

    /// Handles a member's response to a heartbeat.
    mutating func handleHeartbeatResponse(round: UInt64, from peer: MemberID) throws(StepError) {
        guard role == .leader else { return }
        guard let position = position(of: peer) else { throw .unknownPeer(peer) }
        guard round <= reads.round else { throw .malformed }
        progress[position].heard()
        progress[position].heartbeatAcknowledged(lastIndex: log.lastIndex)
        outbox.isReplicationDue = true
        if round > progress[position].acknowledgedRound {
            progress[position].acknowledgedRound = round
            confirmReads()
        }
    }

    /// Appends the leader's entries, or responds with the highest index at which the logs can match.
    mutating func acceptAppend(_ request: Message.AppendRequest) throws(StepError) {
        guard let leader else { return }
        try checkAgreesWithCommitted(index: request.previousIndex, term: request.previousTerm)
        if request.previousIndex < commitIndex {
            // This is an old message. Committed entries must match those of every leader.
            for entry in request.entries { try checkAgreesWithCommitted(index: entry.index, term: entry.term) }
            let compared = request.previousIndex + UInt64(request.entries.count)
            return respond(.accepted(match: provenMatch(compared: compared, leaderCommit: request.commit)), to: leader)
        }
        guard log.term(at: request.previousIndex) == request.previousTerm else {
            // Committed entries match every leader's log, so there is no need to look below the commit index.
            let hint = max(
                commitIndex,
                log.lastIndex(
                    upTo: min(request.previousIndex, log.lastIndex),
                    termAtMost: request.previousTerm))
            return respond(
                .rejected(
                    previous: request.previousIndex, hintIndex: hint,
                    hintTerm: log.term(at: hint) ?? 0),
                to: leader)
        }
        takeOver(request.entries)
        let lastNew = request.previousIndex + UInt64(request.entries.count)
        // After `lastNew` this log may still differ from the leader's.
        raiseCommit(to: min(request.commit, lastNew))
        respond(.accepted(match: lastNew), to: leader)
        reportReceived(index: lastNew, to: leader)
    }

    /// Responds to the leader's heartbeat. The response promises nothing about the log, so it need not wait for a slow
    /// disk.
    mutating func acceptHeartbeat(commit: LogIndex, round: UInt64) throws(StepError) {
        guard let leader else { return }
        guard commit <= log.lastIndex else { return try noteMissingEntries(through: commit) }
        raiseCommit(to: commit)
        if round > 0, !durability.isStalled { sendNow(.heartbeatResponse(round: round), to: leader, term: term) }
    }

    /// Checks that an entry of the leader's log agrees with the committed entries. Terms never decrease along a log, so
    /// this also finds a conflict with entries that have been compacted.
    func checkAgreesWithCommitted(index: LogIndex, term: Term) throws(StepError) {
        guard index <= commitIndex else { return }
        let agrees = log.term(at: index).map { $0 == term } ?? (term <= log.snapshotTerm)
        guard agrees else { throw .conflictBelowCommit(index: index, commit: commitIndex) }
    }

    /// The index that this member acknowledges for a message about entries that it has already committed.
    ///
    /// After a majority has lost entries, a new leader may commit others in their place. So only the compared entries count,
    /// unless the leader has committed as far as this member, or has itself created the last of them. The term of a later entry
    /// proves nothing: after such a loss, one member can lead the same term twice.
    func provenMatch(compared: LogIndex, leaderCommit: LogIndex) -> LogIndex {
        let shown = min(compared, commitIndex)
        return leaderCommit >= commitIndex || log.term(at: shown) == term ? commitIndex : shown
    }

    /// Appends the entries that the log lacks and replaces a conflicting suffix.
    private mutating func takeOver(_ entries: [Entry]) {
        guard let missing = log.firstMissing(entries) else { return }
        let index = entries[missing].index
        truncate(from: index)
        log.append(entries[missing...])
        for entry in entries[missing...] where entry.kind == .configChange {
            unappliedConfigChanges.append(entry.index)
        }
        commitEarlierChanges()
    }

    /// Follows the sender of a leader's `message`, and deletes the entries from `index` on. The host has found that the leader
    /// has other entries of their term, which a comparison of index and term would take for the same.
    package mutating func discardEntries(from index: LogIndex, before message: Message) throws(StepError) {
        try checkForm(of: message)
        guard index > commitIndex else { throw .conflictBelowCommit(index: index, commit: commitIndex) }
        if message.term > term { becomeFollower(term: message.term, leader: message.from) }
        try follow(message.from)
        truncate(from: index)
    }

    private mutating func truncate(from index: LogIndex) {
        precondition(index > commitIndex, "overwriting \(index), committed \(commitIndex)")
        guard index <= log.lastIndex else { return }
        log.truncate(from: index)
        durability.overwritten(from: index)
        while let change = unappliedConfigChanges.last, change >= index {
            unappliedConfigChanges.removeLast()
        }
    }

    /// Responds to an append or a snapshot from `leader` once the state that the response reports is durable.
    mutating func respond(_ response: Message.AppendResponse, to leader: MemberID) {
        sendWhenDurable(.appendResponse(response), to: leader, term: term)
    }
}

// Lets a member with a slow disk keep up with the others (docs/internals/replication.md, "A slow disk").
//
// A committed entry is durable on a quorum, so a member may apply it before its own sync has ended. A follower's responses
// still wait for that sync, so two notices do their other work. Neither counts towards a quorum.
//
// After a crash, a member can lack entries that it has served. It has not acknowledged them to the leader, so it is
// only behind. Its earlier Hello messages named committed entries, which contradict no log of its lineage. A change
// feed repeats those events, and the archive is compared with the log only after a read index.
//
// A follower's late acknowledgements would still hold back its commit index and its next entries. So the leader tells
// it what is `committed`, and the follower reports what it has `received`. The follower accepts a commit index only if
// its entry there has the leader's term, which proves that the logs match. A lost notice only costs time.

extension RaftCore {
    /// Lets `Ready.committed` run ahead of this member's disk, by at most `maxInflightBytes`, and up to the first membership
    /// change. The host must keep the effects of an entry off its disk until `log.stableIndex` has reached it.
    package mutating func applyEarly(while isAllowed: (Entry) -> Bool) {
        durability.earlyApply.extend(
            through: commitIndex, of: log, maxBytes: configuration.maxInflightBytes, while: isAllowed)
    }

    /// Handles a commit index that the leader has sent without knowing whether this log has the entry. An entry of the leader's
    /// term proves that the logs match up to there.
    mutating func handleCommitted(index: LogIndex, from sender: MemberID) {
        if sender == leader, log.term(at: index) == term { raiseCommit(to: index) }
    }

    /// Tells the leader how far its appends have arrived, if many of them wait for the disk.
    mutating func reportReceived(index: LogIndex, to leader: MemberID) {
        let isDue = durability.countAppend(
            noticeInterval: configuration.maxInflightMessages / 4, maxHeld: configuration.maxHeldMessages)
        if isDue { sendNow(.received(index: index), to: leader, term: term) }
    }

    mutating func handleReceived(index: LogIndex, from peer: MemberID) {
        guard role == .leader, let position = position(of: peer) else { return }
        progress[position].received(through: index)
        outbox.isReplicationDue = true
    }
}

// Installing a snapshot (thesis, chapter 5). The log restarts after it, and the snapshot brings its membership.

extension RaftCore {
    /// Records that the state machine now holds `snapshot`, which was handed out in a `PersistBatch`.
    package mutating func installed(snapshot: SnapshotMetadata) {
        precondition(
            pendingInstall == snapshot,
            "installed \(snapshot.index), pending \(String(describing: pendingInstall?.index))")
        pendingInstall = nil
        isHalted = false
        appliedIndex = snapshot.index
        deliveredIndex = snapshot.index
    }

    /// The snapshot that the host is installing; nil when there is none.
    package var snapshotBeingInstalled: SnapshotMetadata? { pendingInstall }

    /// Whether this member leads and some member needs a snapshot.
    package var isSendingSnapshots: Bool { role == .leader && progress.contains(where: \.needsSnapshot) }

    /// Whether this leader cannot bring `member` up to date from its log.
    package func needsSnapshot(_ member: MemberID) -> Bool { progress.contains { $0.id == member && $0.needsSnapshot } }

    /// The voters that need a snapshot, if the other voters that respond are no quorum.
    ///
    /// - Parameter isWorking: false for a member that the host knows to be of no help.
    package func awaitedSnapshots(isWorking: (MemberID) -> Bool) -> [MemberID] {
        guard role == .leader else { return [] }
        let others = Quorum.outcome(confState) { voter in
            voter == id
                || isWorking(voter) && progress.contains { $0.id == voter && $0.isRecentlyActive && !$0.needsSnapshot }
        }
        return others == .won ? [] : progress.filter { $0.needsSnapshot && confState.isVoter($0.id) }.map(\.id)
    }

    /// Members with a snapshot transfer in progress during which half of the log retention limit has been used up. If
    /// the other half is used up as well, the snapshot is outdated on arrival and another one must be sent.
    package var pressedSnapshots: [MemberID] {
        guard role == .leader else { return [] }
        return progress.compactMap { peer in
            guard case .snapshot(let pending) = peer.state, pending < lastIndex else { return nil }
            let isPressed =
                lastIndex - pending > UInt64(configuration.maxCatchUpEntries) / 2
                || log.holdsMore(than: configuration.maxRetainedBytes / 2, after: pending)
            return isPressed ? peer.id : nil
        }
    }

    /// Accepts the leader's snapshot, unless the log already has all of its entries.
    mutating func acceptSnapshot(_ snapshot: SnapshotMetadata) throws(StepError) {
        guard let leader else { return }
        try checkAgreesWithCommitted(index: snapshot.index, term: snapshot.term)
        if repairs(snapshot) {
            beginRepair(with: snapshot)
            return respond(.accepted(match: snapshot.index), to: leader)
        }
        guard snapshot.index > commitIndex else {
            let match = provenMatch(compared: snapshot.index, leaderCommit: snapshot.index)
            return respond(.accepted(match: match), to: leader)
        }
        if log.term(at: snapshot.index) == snapshot.term {
            // The log has all of these entries. The message only says that they are committed.
            raiseCommit(to: snapshot.index)
            return respond(.accepted(match: snapshot.index), to: leader)
        }
        guard snapshot.confState.contains(id) else { throw .notInSnapshot }
        // Only one at a time. Drop this one; the leader continues with the response to the first.
        guard pendingInstall == nil else { return }
        durability.overwritten(from: commitIndex + 1)
        log.reset(index: snapshot.index, term: snapshot.term, committed: commitIndex)
        durability.snapshot = snapshot
        pendingInstall = snapshot
        commitIndex = snapshot.index
        confState = snapshot.confState
        unappliedConfigChanges = []
        rebuildProgress()
        respond(.accepted(match: snapshot.index), to: leader)
    }
}
