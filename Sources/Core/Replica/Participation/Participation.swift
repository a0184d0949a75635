// Decides with whom this member exchanges messages, and whether it takes part at all.
//
// Every peer shows its data directory (IncarnationTable.swift) and its lineage (`LineageSummary`) in its Hello. A peer
// with another lineage is a diverged peer: the two exchange nothing, and at most one side serves (DivergedPeers.swift).
//
// The leader of the losing side concedes: its side serves nobody and admits no member. If it lacks writes of the
// winner, it records that in its log (`Lineage.concededTo`), so the choice lasts until an operator begins a new
// lineage. Only a quorum can record it. Outdated counts of voters can make both sides concede; the older one then takes
// it back. A member without a leader only stops its own serializable reads.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// This member's relations to the other processes.
struct Participation {
    /// What the replica must carry out.
    struct Decision {
        var effects: [HandshakeEffect] = []
        var warnings: [String] = []
        /// Whether this member has just ended its wait, and should start the first election of a new cluster.
        var leadsFirstElection = false
    }

    /// What this member sends in its Hello.
    private(set) var peerInfo: PeerInfo
    /// Whether this member has been told to leave.
    private(set) var isEvicted = false
    /// What each peer of this lineage said in its last Hello.
    private var reported: [MemberID: PeerInfo] = [:]
    /// Nil once this member takes part.
    private var wait: BootstrapWait?
    private(set) var divergedPeers = DivergedPeers()
    /// The last leader that has sent another entry than this member has committed at that index.
    var contradiction: (leader: MemberID, term: Term, index: LogIndex)?
    var fullService: FullService
    /// Whether this process has begun with an empty log.
    private let beganEmpty: Bool
    /// When this member starts the first election of a new cluster; nil if it does not.
    private var firstElectionAt: Instant?
    /// What only an operator can do to make this member serve; nil if there is nothing.
    private(set) var advice: String?
    /// False while another lineage goes on in place of this one. It is stored, because each proposal asks.
    private(set) var mayServe = true

    init(peerInfo: PeerInfo, beganEmpty: Bool, electionTimeout: Duration) {
        self.peerInfo = peerInfo
        fullService = FullService(electionTimeout: electionTimeout)
        self.beganEmpty = beganEmpty
    }

    var isWaiting: Bool { peerInfo.isWaiting }
    var hasDivergedPeers: Bool { !divergedPeers.all.isEmpty }

    /// The members for which this new voter has been waiting for a while; nil if there are none.
    var overdueMembers: [MemberID]? { wait?.isReported == true ? wait?.awaited : nil }

    /// The last Hello of a peer; nil if there was none.
    func info(of peer: MemberID) -> PeerInfo? { reported[peer] }

    /// Whether the messages of a peer must be dropped. With any other conflict, a clone may have the id of a good peer.
    func ignores(_ peer: MemberID) -> Bool { divergedPeers.all.contains { $0.id == peer && $0.conflict == .entries } }

    /// The level that a diverged peer permits; nil if `peer` has not diverged. Such a peer is never admitted, and
    /// must not keep the cluster from the level that has the alarm about it.
    func permittedFeatureLevel(ofDivergedPeer peer: MemberID) -> FeatureLevel? {
        divergedPeers.all.first { $0.id == peer && !$0.hello.isOfOtherCluster }?.hello.peerInfo.permittedFeatureLevel
    }

    /// Disconnects the peers that were admitted before the cluster rose above what they support. Their next Hello is rejected.
    mutating func dropPeers(below level: FeatureLevel) -> [HandshakeEffect] {
        let outdated = reported.filter { $0.value.supportedFeatureLevel < level }.keys.sorted()
        for peer in outdated { reported[peer] = nil }
        return outdated.map(HandshakeEffect.disconnect)
    }

    /// The members of other lineages that hold writes which `lineage` lacks.
    ///
    /// - Parameter time: only diverged peers that were seen since then count, so an alarm does not return for one that is gone.
    func membersWithOtherWrites(than lineage: LineageSummary, since time: Instant) -> [MemberID] {
        divergedPeers.all.filter { $0.seenAt >= time && $0.hasWrites(missingFrom: lineage) }.map(\.id)
    }

    // MARK: What this member says

    /// Changes the Hello. Returns the effect that sends it, if anything has changed.
    mutating func announce(_ change: (inout PeerInfo) -> Void) -> [HandshakeEffect] {
        let before = peerInfo
        change(&peerInfo)
        return peerInfo == before ? [] : [.sendHelloAs(peerInfo)]
    }

    /// Decides again whether this side may serve, and announces its precedence.
    ///
    /// Only a leader concedes for its side, because a follower may not know all writes. A follower stops only itself.
    ///
    /// - Parameters:
    ///   - precedence: of this side, with the concession that its log has recorded.
    ///   - view: nil if there are no diverged peers.
    mutating func review(
        _ precedence: Precedence, isLeader: Bool, connected: [MemberID], _ view: MemberView?, now: Instant
    ) -> [HandshakeEffect] {
        var precedence = precedence
        precedence.copies = knownCopies(connected: connected)
        var side = precedence
        if isLeader, side.hasConceded || peerInfo.precedence.concession == .direct { side.concession = .direct }
        divergedPeers.decide(side, view, now: now)
        side = precedence
        if connected.contains(where: { reported[$0]?.precedence.concession == .direct }) { side.concession = .relayed }
        if isLeader, divergedPeers.winner != nil { side.concession = .direct }
        mayServe = !side.hasConceded && divergedPeers.winner == nil
        // The present period grows with each tick, and only a voter that is missing will need it.
        let periods = fullService.isComplete ? peerInfo.fullService : fullService.periods
        return announce {
            $0.precedence = side
            $0.fullService = periods
        }
    }

    /// The diverged lineages that this member, or one of its peers, knows to be copies.
    private func knownCopies(connected: [MemberID]) -> [UInt64] {
        let copies = divergedPeers.all.filter { peer in
            let identity = peer.lineage.identity
            return peer.conflict == .fork
                && (fullService.includesBeginning(of: identity)
                    || connected.contains { reported[$0]?.precedence.copies.contains(identity.id) == true })
        }
        return Set(copies.map(\.lineage.identity.id)).sorted()
    }

    /// Whether the Hello needs this write. The first one of a term may be the first that another lineage lacks. And a Hello must
    /// not claim a later write than its member has, or both sides would concede. A write without a time would.
    func mustAnnounce(_ write: ClientWrite) -> Bool {
        let announced = peerInfo.lineage?.lastWrite ?? ClientWrite()
        return announced.term < write.term || (announced.index < write.index && announced.second > write.second)
    }

    /// - Returns: whether the advice has changed.
    mutating func advise(_ text: String?) -> Bool { exchange(&advice, with: text) != text }

    /// Ends this member's part in its cluster.
    mutating func leave(_ reason: String) -> [HandshakeEffect] {
        defer { isEvicted = true }
        return isEvicted ? [] : [.leave(reason)]
    }

    // MARK: What peers say

    mutating func receive(_ hello: PeerHello, _ view: MemberView, now: Instant) -> Decision {
        var decision = Decision()
        let check = PeerCheck(hello: hello, own: peerInfo, view: view)
        let diverged = check.conflict.map { DivergedPeer(hello: hello, conflict: $0, seenAt: now) }
        if let diverged {
            meet(diverged, check, &decision)
        } else {
            divergedPeers.forget(hello)
            if hello.rejection == .removed, check.directoryMismatch == nil {
                decision.effects += leave(
                    "the member has been permanently removed from the cluster: \(view.describe(hello.peer)) has applied its removal"
                )
            }
        }
        if hello.isOfOtherCluster {
            if !hello.peerInfo.isWaiting, wait?.metInOtherCluster(hello.peer) == true {
                decision.warnings.append(
                    """
                    \(view.describe(hello.peer)) already belongs to another cluster, so this member does not begin a new one. \
                    To join that cluster, empty this data directory and see "Add a member" in docs/operating/cluster.md
                    """)
            }
            return decision
        }
        let rejection = reject(check, diverged, &decision) ?? admit(hello, view, &decision, now: now)
        if let handshake = hello.handshake { decision.effects.append(.response(handshake: handshake, rejection)) }
        return decision
    }

    private mutating func meet(_ diverged: DivergedPeer, _ check: PeerCheck, _ decision: inout Decision) {
        if divergedPeers.meet(diverged), !diverged.precedence.isUnused {
            decision.warnings.append(check.view.conflict(with: diverged))
        }
        // The diverged peer may need this member's latest entry to see the conflict too.
        decision.effects += announce { $0.lineage = check.view.announcedLineage }
        // A process that was admitted can turn out to have another beginning. Its clone, which was not, must not disconnect it.
        let wasAdmitted = reported[diverged.id]?.incarnation == check.hello.peerInfo.incarnation
        if diverged.conflict == .entries || wasAdmitted {
            reported[diverged.id] = nil
            // It has to dial again. Each attempt then shows both sides that the other one still runs.
            if check.hello.handshake == nil { decision.effects.append(.disconnect(diverged.id)) }
        }
        if check.isOutdated(beside: diverged) {
            decision.effects += leave(
                check.view.outgrownDirectory(reportedBy: diverged.id, appliedIndex: diverged.lineage.appliedIndex)
            )
        } else if check.acceptsRemoval(by: diverged) {
            decision.effects += leave(
                "the member has been permanently removed from the cluster; reported by \(check.view.describe(diverged.id))"
            )
        }
    }

    /// Why this member and the peer must not communicate; nil when there is no reason.
    private mutating func reject(_ check: PeerCheck, _ diverged: DivergedPeer?, _ decision: inout Decision)
        -> HandshakeRejection?
    {
        let view = check.view
        let peer = check.hello.peer
        // The list of a cluster's first member names only itself, so it has elected itself without a wait.
        let isNew = view.holdsNothing || view.isSoleVoter && (beganEmpty || peerInfo.precedence.isUnused)
        if isNew, check.knowsOtherDirectory, !check.isRestoreInUse {
            decision.effects += leave(view.lostDirectory(reportedBy: peer))
        }
        if let mismatch = check.directoryMismatch ?? check.oldRelease { return mismatch }
        if let diverged {
            let text =
                "\(view.describe(view.id)) and \(view.describe(peer)) have different lineages, and ignore each other"
            return HandshakeRejection(
                reason: .otherLineage,
                message: diverged.conflict == .entries ? text + ": their committed entries differ" : text)
        }
        guard let applied = check.entryBeyondSoleVoter else { return nil }
        let reason = view.outgrownDirectory(reportedBy: peer, appliedIndex: applied)
        decision.effects += leave(reason)
        return HandshakeRejection(reason: .otherLineage, message: "\(view.describe(view.id)): \(reason)")
    }

    /// Accepts a peer whose data matches. Records it if both members take part.
    private mutating func admit(
        _ hello: PeerHello, _ view: MemberView, _ decision: inout Decision, now: Instant
    ) -> HandshakeRejection? {
        let theirs = hello.peerInfo
        // A joining member hears from the others before it knows that they are members.
        if reported.count >= IncarnationTable.maxEntries { reported = reported.filter { view.member($0.key) != nil } }
        reported[hello.peer] = theirs
        for period in theirs.fullService { fullService.add(period) }
        let hasSameBackup = peerInfo.lineage?.identity.cause == .restore && theirs.lineage == peerInfo.lineage
        wait?.met(hello.peer, isWaiting: theirs.isWaiting, hasSameBackup: hasSameBackup, now: now)
        // A peer records only a directory that has ended its wait, so a restart before the first vote needs no second one.
        let hasWaitedBefore = isWaiting && theirs.incarnations[view.id] == peerInfo.incarnation
        if wait?.awaited.isEmpty == true || hasWaitedBefore { endWait(view, &decision) }
        if isWaiting || theirs.isWaiting {
            let who = isWaiting ? view.id : hello.peer
            return HandshakeRejection(
                reason: .waiting, message: "\(view.describe(who)) is new and waits until it has heard from all members")
        }
        // The host asks for a response only for peers that it would admit. Any other Hello may come from an unknown
        // sender.
        guard hello.handshake != nil || view.member(hello.peer) != nil else { return nil }
        let incarnations = incarnations(after: hello, view)
        if incarnations != peerInfo.incarnations {
            decision.effects.append(.record(incarnations))
            decision.effects += announce { $0.incarnations = incarnations }
        }
        return nil
    }

    /// The incarnation table with the new entries of a Hello. The host sends its Hello to the other members again, so
    /// all members learn of them soon, and before they receive anything that depends on them.
    ///
    /// A member that was offline does not know yet who was added. It records these members too, so that it can check
    /// their data directories as soon as the log says that they are members.
    private func incarnations(after hello: PeerHello, _ view: MemberView) -> IncarnationTable {
        let mayBeNew = hello.peerInfo.knowsLaterMembership(than: peerInfo)
        var incarnations = peerInfo.incarnations
        incarnations.remove(where: view.departed.contains)
        // A table with the number 0 could not be read again.
        if hello.peerInfo.incarnation != 0, incarnations[hello.peer] == nil {
            incarnations.add(hello.peer, hello.peerInfo.incarnation)
        }
        for entry in hello.peerInfo.incarnations.entries
        where entry.id != view.id && incarnations[entry.id] == nil && !view.departed.contains(entry.id)
            && (mayBeNew || view.member(entry.id) != nil || view.confState.contains(entry.id))
        {
            incarnations.add(entry.id, entry.incarnation)
        }
        // Only a faulty or malicious peer can fill the table.
        if incarnations.entries.count > IncarnationTable.maxEntries { incarnations.remove { view.member($0) == nil } }
        return incarnations
    }

    // MARK: The wait of a new voter

    /// Makes this member wait for the other voters among `members`. Call it before the first Hello is sent.
    mutating func beginWait(
        for members: [Member], own: MemberID, hasMetCluster: Bool, _ configuration: ReplicaConfiguration, now: Instant
    ) {
        let awaited = members.filter { $0.id != own && !$0.isLearner }.map(\.id)
        wait =
            awaited.isEmpty ? nil : BootstrapWait(for: awaited, hasMetCluster: hasMetCluster, configuration, now: now)
        peerInfo.isWaiting = wait != nil
    }

    /// Runs at each tick while this member waits.
    mutating func continueWait(_ view: MemberView, now: Instant) -> Decision {
        var decision = Decision()
        let names = (wait?.awaited ?? []).map(view.describe).joined(separator: ", ")
        switch wait?.tick(now: now) {
        case .wait, nil: break
        case .report(let limit):
            decision.warnings.append(
                """
                this member is new: it neither votes nor stands for election until it has heard from \(names)\
                \(limit == .zero ? "" : ", or until \(limit.wholeMilliseconds) ms have passed") (cluster.founding-wait)\
                \(limit == .zero ? ". They may have the data; start them, or \(MemberView.lostDiskAdvice)" : "")
                """)
        case .giveUp(let limit):
            decision.warnings.append(
                "this member continues without \(names), which did not respond for \(limit.wholeMilliseconds) ms (cluster.founding-wait)"
            )
            endWait(view, &decision)
        }
        return decision
    }

    mutating func scheduleFirstElection(at time: Instant) { firstElectionAt = time }

    func isFirstElectionDue(now: Instant) -> Bool { firstElectionAt.map { now >= $0 } ?? false }

    private mutating func endWait(_ view: MemberView, _ decision: inout Decision) {
        // All members of a new cluster start at about the same time. One of them starts the election without waiting for a
        // timeout.
        let silent = wait.take()?.awaited ?? []
        decision.leadsFirstElection = view.members.allSatisfy { $0.id >= view.id || silent.contains($0.id) }
        decision.effects += announce { $0.isWaiting = false }
    }
}
