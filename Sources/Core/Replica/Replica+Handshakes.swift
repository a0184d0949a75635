// Decides which members may participate: checks a peer's data directory at the handshake, and makes a new initial
// member wait.
//
// At the very first start, a majority cannot tell whether a member is new or has lost its disk, because the members
// that know may be down. An initial member with an empty log therefore neither votes nor campaigns until all initial
// members have sent it their Hello. By default only a member of the running cluster can shorten this wait, because a
// majority of empty members would otherwise begin an empty cluster. A member that was added as a voter waits too.
// A member that was added as a learner need not wait, because commits do not depend on its acknowledgements.

import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// What this member sends to its peers in its Hello.
    package var peerInfo: PeerInfo { handshakes.peerInfo }

    /// Whether the log holds nothing but the initial membership.
    private var holdsNothing: Bool { raft.lastIndex <= RaftLog.bootstrap.snapshotIndex }

    /// Makes an initial member that has never voted wait for the others.
    func beginBootstrapWait() {
        handshakes.beganEmpty = holdsNothing
        guard holdsNothing, raft.term <= RaftLog.bootstrap.snapshotTerm, raft.vote == 0,
            raft.confState.isVoter(raft.id)
        else { return }
        wait(for: machine.members)
    }

    /// Gives a joining member the list of the cluster's members. Call it before the first input.
    package func join(_ members: [Member]) {
        guard holdsNothing, members.contains(where: { $0.id == raft.id && !$0.isLearner }) else { return }
        handshakes.hasMetCluster = true
        wait(for: members)
    }

    private func wait(for members: [Member]) {
        handshakes.awaited = members.filter { $0.id != raft.id && !$0.isLearner }.map(\.id)
        handshakes.peerInfo.isWaiting = !handshakes.awaited.isEmpty
    }

    func receivedHello(_ hello: PeerHello, now: UInt64) {
        if isClaimed(by: hello) { noteClaim(hello, now) }
        if hello.isOfOtherCluster { return meetStranger(hello) }
        let rejection = mismatch(with: hello) ?? meet(hello, now)
        guard let handshake = hello.handshake else { return }
        effects.handshakes.append(.response(handshake: handshake, rejection))
    }

    // MARK: The check

    /// Why this member and the peer must not communicate; nil when there is no reason.
    private func mismatch(with hello: PeerHello) -> HandshakeRejection? {
        let (peer, own, theirs) = (hello.peer, handshakes.peerInfo, hello.peerInfo)
        if let known = theirs.incarnations[raft.id], known != own.incarnation {
            // The list of a cluster's first member names only itself, so it has elected itself without a wait.
            let isNew = holdsNothing || isSoleVoter && (handshakes.beganEmpty || machine.isUnused)
            if isNew { effects.handshakes.append(.leave(farewell(reportedBy: peer))) }
            return HandshakeRejection(
                reason: .otherDirectory,
                message: """
                    \(describe(peer)) knows another data directory for \(describe(raft.id)) than its current one; \
                    \(Self.advice)
                    """)
        }
        if let known = own.incarnations[peer], theirs.incarnation != 0, theirs.incarnation != known {
            return HandshakeRejection(
                reason: .otherDirectory,
                message: """
                    \(describe(peer)) has another data directory than the one that belongs to its id. Either it has \
                    lost its data, or two processes run with its name. Its messages are ignored; \
                    \(Self.advice). To replace it: \(replacement(of: peer))
                    """)
        }
        if theirs.newestCommand < newestCommandInUse {
            return HandshakeRejection(
                reason: .oldRelease,
                message: """
                    the log of the cluster has commands that the release of \(describe(peer)) does not know; \
                    upgrade it
                    """)
        }
        guard let third = own.incarnations.conflict(with: theirs.incarnations) else { return nil }
        return HandshakeRejection(
            reason: .otherHistory,
            message: """
                the cluster has two histories: \(describe(raft.id)) and \(describe(peer)) know different data \
                directories for \(describe(third)). That member was started with an empty directory while the members \
                that knew its data were down. The two sides ignore each other; \(Self.advice)
                """)
    }

    private static let advice = "see \"A member that lost its disk\" in docs/operating/cluster.md"

    /// Explains a violation of Raft's guarantees and what the operator can do about it.
    func explanation(of error: StepError, from peer: NodeID) -> String {
        let kept = "Nothing was overwritten. Keep this data directory, and \(Self.advice)"
        switch error {
        case .conflictBelowCommit(let index, let commit):
            return """
                the leader, \(describe(peer)), has another entry at index \(index) than this member, where all entries \
                up to \(commit) are committed. The cluster has two histories: a member voted after it had lost its \
                data, or a data directory was restored from a copy. \(kept)
                """
        case .commitBeyondLog(let commit, let lastIndex):
            return """
                \(describe(peer)) knows that this member had all entries up to \(commit) on its disk, but its log ends \
                at \(lastIndex). Either an older copy of the data directory was restored, or the disk lost data that it \
                had confirmed. To replace this member: \(replacement(of: raft.id))
                """
        case .secondLeader(let term, let known, let claims):
            return """
                \(describe(known)) and \(describe(claims)) are both the leader of term \(term), so a member has voted \
                twice. Either two processes run with copies of one data directory, or an older copy was restored. \(kept)
                """
        default: return "message of \(describe(peer)): \(error)"
        }
    }

    func describe(_ id: NodeID) -> String {
        let name = machine.member(id)?.name ?? (id == raft.id ? member.name : "")
        return "member \(String(id, radix: 16))" + (name.isEmpty ? "" : " (\(name))")
    }

    private func replacement(of id: NodeID) -> String {
        let known = machine.member(id) ?? (id == raft.id ? member : nil)
        let name = known.map { $0.name.isEmpty ? "NAME" : $0.name } ?? "NAME"
        let urls = known?.peerURLs.joined(separator: ",") ?? "URL"
        return "moonctl member replace \(String(id, radix: 16)) \(name) --peer-urls=\(urls) --yes"
    }

    /// The final message of a member whose data directory does not belong to its id.
    private func farewell(reportedBy peer: NodeID) -> String {
        """
        \(describe(peer)) knows another data directory for \(describe(raft.id)), and this one is empty. The writes that \
        this member had acknowledged are lost with the other directory, so it must not vote again with this id. If its \
        disk was lost, run `\(replacement(of: raft.id))`, empty this data directory and start with \
        --initial-cluster-state=existing. To start a new cluster instead, empty the data directories of all members
        """
    }

    // MARK: Two clusters

    /// Whether the sender's cluster counts this sole voter as a member, and is the better one of the two. This happens when
    /// only one member of a cluster is emptied or restored.
    private func isClaimed(by hello: PeerHello) -> Bool {
        guard isSoleVoter, hello.hasLeader || machine.isUnused else { return false }
        // Any cluster may dial an address that one of its members once had.
        if hello.isOfOtherCluster { return management.wanted?.allURLs.contains(where: hello.peerURLs.contains) == true }
        return hello.peerInfo.incarnations[raft.id].map { $0 != handshakes.peerInfo.incarnation } ?? false
    }

    private func noteClaim(_ hello: PeerHello, _ now: UInt64) {
        if !isClaimed {
            effects.complaint = """
                \(hello.peerURLs.joined(separator: ",")) belongs to another cluster that counts this member as its own, \
                so this one serves no clients. To keep the data of the others, empty this data directory. To keep the \
                data of this member, stop the others and empty theirs
                """
        }
        handshakes.claimedAt = now
    }

    /// A member dials again within two seconds, so a claim ends soon after its cluster has stopped.
    var isClaimed: Bool { handshakes.claimedAt.map { lastTick < $0 &+ Self.claimNanoseconds } ?? false }

    private static let claimNanoseconds: UInt64 = 10_000_000_000

    // MARK: Releases

    /// Members of earlier releases ignore commands that they do not know, and would keep a different state forever. A
    /// new command is therefore only proposed when all members have reported that they support it. Once it is in the
    /// log, no older member may participate.
    var newestCommandInUse: UInt8 {
        if !machine.plugins.isUnused { return max(Command.Kind.importData.rawValue, machine.newestCommand) }
        let known = machine.auth.revision > 1 ? Command.Kind.authenticate.rawValue : Command.Kind.newestKnownToAll
        return max(known, machine.newestCommand)
    }

    /// Whether every member can apply this entry.
    func isKnownToAll(_ entry: [UInt8]) -> Bool {
        let needed = Command.knowledge(for: entry)
        if needed <= Command.Kind.newestKnownToAll || needed <= newestCommandInUse { return true }
        return machine.members.allSatisfy { newestCommand(of: $0.id) >= needed }
    }

    /// The newest command that a member supports; 0 when it has never been met. A member that is down counts with what it
    /// reported in its last handshake. With an older release it can no longer rejoin.
    func newestCommand(of id: NodeID) -> UInt8 {
        if id == raft.id { return Command.Kind.newest }
        return handshakes.reported[id]?.newestCommand
            ?? peerInfo.incarnations.entries.first { $0.id == id }?.newestCommand ?? 0
    }

    // MARK: Meeting

    /// Accepts a peer whose data directory matches. Records it if both members participate.
    private func meet(_ hello: PeerHello, _ now: UInt64) -> HandshakeRejection? {
        let theirs = hello.peerInfo
        // A joining member hears from the others before it knows that they are members.
        if handshakes.reported.count >= IncarnationTable.maxEntries {
            handshakes.reported = handshakes.reported.filter { machine.member($0.key) != nil }
        }
        handshakes.reported[hello.peer] = theirs
        if !handshakes.awaited.isEmpty {
            if handshakes.stranger == hello.peer { handshakes.stranger = nil }
            if !theirs.isWaiting, !handshakes.hasMetCluster {
                handshakes.hasMetCluster = true
                if configuration.bootstrapWaitMilliseconds == 0 { handshakes.waitingSince = now }
            }
            handshakes.awaited.removeAll { $0 == hello.peer }
            if handshakes.awaited.isEmpty { takePart(now) }
        }
        if handshakes.peerInfo.isWaiting || theirs.isWaiting {
            let who = handshakes.peerInfo.isWaiting ? raft.id : hello.peer
            return HandshakeRejection(
                reason: .waiting, message: "\(describe(who)) is new and waits until it has heard from all members")
        }
        // The host asks for a response only for peers that it would admit. Any other Hello may come from an unknown
        // sender.
        if hello.handshake != nil || machine.member(hello.peer) != nil { record(hello) }
        return nil
    }

    /// Adds the new entries of a Hello to the incarnation table. The host then sends its Hello to the other members
    /// again, so all members learn of them soon, and before they receive anything that depends on them.
    ///
    /// A member that was offline does not know yet who was added. It records these members too, so that it can check
    /// their data directories as soon as the log says that they are members.
    private func record(_ hello: PeerHello) {
        let mayBeNew = hello.peerInfo.knowsLaterMembership(than: handshakes.peerInfo)
        var incarnations = handshakes.peerInfo.incarnations
        incarnations.remove(where: hasDeparted)
        if hello.peerInfo.incarnation != 0, incarnations[hello.peer] == nil {
            incarnations.add(hello.peer, hello.peerInfo.incarnation)
        }
        incarnations.note(hello.peer, newestCommand: hello.peerInfo.newestCommand)
        for entry in hello.peerInfo.incarnations.entries
        where entry.id != raft.id && incarnations[entry.id] == nil && !hasDeparted(entry.id)
            && (mayBeNew || machine.member(entry.id) != nil || raft.confState.contains(entry.id))
        {
            incarnations.add(entry.id, entry.incarnation)
        }
        // Only a faulty or malicious peer can fill the table.
        if incarnations.entries.count > IncarnationTable.maxEntries {
            incarnations.remove { machine.member($0) == nil }
        }
        guard incarnations != handshakes.peerInfo.incarnations else { return }
        handshakes.peerInfo.incarnations = incarnations
        effects.handshakes.append(.record(incarnations))
        effects.handshakes.append(.sendHelloAs(handshakes.peerInfo))
    }

    // MARK: The wait

    /// The list of initial members has probably grown, and the stranger has the data.
    private func meetStranger(_ hello: PeerHello) {
        guard handshakes.awaited.contains(hello.peer), !hello.peerInfo.isWaiting, handshakes.stranger == nil else {
            return
        }
        handshakes.stranger = hello.peer
        effects.complaint = """
            \(describe(hello.peer)) already belongs to another cluster, so this member does not begin a new one. To join \
            that cluster, empty this data directory and see "Add a member" in docs/operating/cluster.md
            """
    }

    /// In nanoseconds; 0 for no limit.
    private var waitLimit: UInt64 {
        let configured = configuration.bootstrapWaitMilliseconds
        guard handshakes.hasMetCluster else { return handshakes.stranger == nil ? configured &* 1_000_000 : 0 }
        return (configured > 0 ? configured : configuration.joinWaitMilliseconds) &* 1_000_000
    }

    /// Runs at each tick while this member waits.
    func wait(_ now: UInt64) {
        let waited = now &- min(now, handshakes.waitingSince)
        let names = handshakes.awaited.map(describe).joined(separator: ", ")
        let limit = waitLimit
        if limit > 0, waited >= limit {
            effects.complaint = """
                this member continues without \(names), which did not respond for \(limit / 1_000_000) ms \
                (cluster.founding-wait)
                """
            takePart(now)
        } else if !handshakes.hasReportedWait, waited >= configuration.electionNanoseconds {
            handshakes.hasReportedWait = true
            effects.complaint = """
                this member is new: it neither votes nor stands for election until it has heard from \(names)\
                \(limit == 0 ? "" : ", or until \(limit / 1_000_000) ms have passed") (cluster.founding-wait)\
                \(limit == 0 ? ". They may have the data; start them, or \(Self.advice)" : "")
                """
        }
    }

    private func takePart(_ now: UInt64) {
        // All members of a new cluster start at about the same time. One of them starts the election without
        // waiting for a timeout.
        let isFirst = machine.members.allSatisfy { $0.id >= raft.id || handshakes.awaited.contains($0.id) }
        if isFirst, raft.configuration.preVote {
            handshakes.firstElectionAt = now &+ 2 &* configuration.tickNanoseconds
        }
        handshakes.awaited = []
        handshakes.peerInfo.isWaiting = false
        effects.handshakes.append(.sendHelloAs(handshakes.peerInfo))
    }

    /// Starts the first election of a new cluster when it is due.
    func holdFirstElection(_ now: UInt64) {
        guard let due = handshakes.firstElectionAt, now >= due else { return }
        handshakes.firstElectionAt = nil
        if raft.leader == nil, holdsNothing { raft.campaign() }
    }
}
