import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The facts about this member on which `Participation` decides.
struct MemberView {
    /// What this member publishes about itself.
    var own: Member
    /// The members as far as this one has applied the log.
    var members: [Member]
    /// Removed members whose votes are no longer needed.
    var departed: [MemberID]
    var confState: ConfState
    /// The end of its log.
    var lastIndex: LogIndex
    /// Whether its log holds a membership change that has not taken effect.
    var hasUnappliedChange: Bool
    /// Nil while it has no state.
    var lineage: LineageSummary?
    /// Its last applied write; nil unless it keeps up with a leader, and so will learn the outcome of later entries.
    var appliedWrite: ClientWrite?
    var featureLevel: FeatureLevel
    /// Nil if the operator changes the membership.
    var wanted: WantedMembers?
    /// Whether it has been without a leader for longer than an election takes, and reaches no quorum.
    var hasLostQuorum: Bool

    var id: MemberID { own.id }
    /// What it shows its peers. With a leader, an entry counts as a write only when it has turned out to change something.
    var announcedLineage: LineageSummary? {
        var summary = lineage
        if let appliedWrite { summary?.lastWrite = appliedWrite }
        return summary
    }
    /// Whether the log holds nothing but the initial membership.
    var holdsNothing: Bool { lastIndex <= RaftLog.bootstrap.snapshotIndex }
    var isSoleVoter: Bool { confState.voters == [id] && confState.votersOutgoing.isEmpty }

    func member(_ id: MemberID) -> Member? { members.first { $0.id == id } }

    /// For messages: `member 8e9e05c52164694d (n1)`.
    func describe(_ id: MemberID) -> String {
        let name = (member(id) ?? (id == own.id ? own : nil))?.name ?? ""
        return "member \(id)" + (name.isEmpty ? "" : " (\(name))")
    }
}

extension StateMachine {
    func lineageSummary(with log: RaftLog) -> LineageSummary? {
        var summary = lineageSummary
        summary?.lastIndex = log.lastIndex
        summary?.lastTerm = log.lastTerm
        for entry in log.termStarts(after: appliedIndex) where entry.kind == .normal {
            summary?.unappliedStarts.append(
                index: entry.index, term: entry.term, previousTerm: log.term(at: entry.index - 1) ?? 0, data: entry.data
            )
        }
        // Another member may have acknowledged a write that this one has not applied.
        for index in stride(from: log.lastIndex, to: max(appliedIndex, log.snapshotIndex), by: -1) {
            guard let entry = log.entry(at: index), entry.kind == .normal,
                Command.isClientWrite(entry.data, changesKeys: true)
            else { continue }
            summary?.lastWrite = ClientWrite(index: index, term: entry.term, second: times.newestSecond)
            break
        }
        return summary
    }
}

// What an operator reads when members disagree about their data: what has happened, and the way out.

extension MemberView {
    static let lostDiskAdvice = "see \"A member that lost its disk\" in docs/operating/cluster.md"
    static let mistakesPage = "docs/operating/recovery.md"

    /// The command that replaces a member.
    func replacement(of id: MemberID) -> String {
        let known = member(id) ?? (id == own.id ? own : nil)
        let name = known.map { $0.name.isEmpty ? "NAME" : $0.name } ?? "NAME"
        let urls = known?.peerURLs.joined(separator: ",") ?? "URL"
        return "moonctl member replace \(id) \(name) --peer-urls=\(urls) --yes"
    }

    /// The final message of a member whose data directory does not belong to its id.
    func lostDirectory(reportedBy peer: MemberID) -> String {
        if lineage?.identity.cause == .restore {
            return """
                \(describe(peer)) knows another data directory for \(describe(id)): this one was restored beside the running \
                cluster. To restore the cluster, stop all old members first. To replace only this member, run \
                `\(replacement(of: id))`, empty this data directory and start with --initial-cluster-state=existing
                """
        }
        return """
            \(describe(peer)) knows another data directory for \(describe(id)), and this one is empty. The writes that \
            this member had acknowledged are lost with the other directory, so it must not vote again with this id. If its \
            disk was lost, run `\(replacement(of: id))`, empty this data directory and start with \
            --initial-cluster-state=existing. To start a new cluster instead, empty the data directories of all members
            """
    }

    /// The final message of a member whose log ends before entries that it has acknowledged.
    func outdatedDirectory(reportedBy peer: MemberID, knownIndex: LogIndex) -> String {
        """
        \(describe(peer)) knows that this member had all entries up to \(knownIndex) on its disk, but its log ends \
        at \(lastIndex). Either an older copy of the data directory was restored, or the disk lost data that it \
        had confirmed. \(wanted == nil ? "To replace this member: " + replacement(of: id) : "It joins again as a new member")
        """
    }

    /// The final message of a sole voter whose cluster has gone on without it.
    func outgrownDirectory(reportedBy peer: MemberID, appliedIndex: LogIndex) -> String {
        """
        this data directory is an older copy from the time when this member was alone: its log ends at \(lastIndex), and \
        \(describe(peer)) has applied entry \(appliedIndex). \
        \(wanted == nil ? "To replace this member: " + replacement(of: id) : "It joins again as a new member")
        """
    }

    func secondLeader(_ known: MemberID, _ other: MemberID, term: Term) -> String {
        """
        \(describe(known)) and \(describe(other)) are both the leader of term \(term), so a member has voted \
        twice. Either two processes run with copies of one data directory, or an older copy was restored. Nothing was \
        overwritten. Keep this data directory, and see \(Self.mistakesPage)
        """
    }

    func otherEntry(ofLeader leader: MemberID, at index: LogIndex, commit: LogIndex) -> String {
        """
        the leader, \(describe(leader)), has another entry at index \(index) than this member, where all entries up to \
        \(commit) are committed. This member does not follow it. Keep this data directory, and see \(Self.mistakesPage)
        """
    }

    /// What is the matter with a diverged peer, for either side.
    func conflict(with diverged: DivergedPeer) -> String {
        let name = ([describe(diverged.id)] + diverged.hello.peerURLs.prefix(1)).joined(separator: " at ")
        return switch diverged.conflict {
        case .entries:
            "\(name) has committed other entries than this member: a majority has voted with older copies of its data"
        case .fork:
            "another cluster counts this member as its own, or was made from its cluster: \(name) belongs to another "
                + "lineage, because a backup was restored or a new cluster was forced"
        case .beginning:
            "another cluster counts this member as its own: \(name) belongs to a lineage that began separately"
        }
    }

    /// Why this member serves nobody. `winner` is nil if this member is not in contact with it.
    func concession(to winner: DivergedPeer?) -> String {
        let cause = winner.map(conflict) ?? "this cluster has met another lineage of its data"
        return """
            \(cause). Only one lineage may serve clients, and that is the other one. This member keeps its data, up to \
            entry \(lineage?.appliedIndex ?? 0), and may have the only copy of some writes. Decide which side to keep; see \
            "Two lineages" in \(Self.mistakesPage)
            """
    }

    /// The way out for a voter without data that waits for the Hello of other members.
    func waiting(for awaited: [MemberID]) -> String {
        let names = awaited.map(describe).joined(separator: ", ")
        return lineage?.identity.cause == .restore
            ? "this restored member waits for \(names). Stop all members of the old cluster, and restore the same backup on each"
            : "this member is new, and waits for \(names). They may have the data; start them, or \(Self.lostDiskAdvice)"
    }

    /// The way out for a member that reaches too few voters.
    func lostQuorum(missing: [MemberID]) -> String {
        let voters = confState.voters.count
        if lineage?.identity.cause == .etcdImport, lineage?.identity.isPending == true {
            return
                "this member has no quorum yet: switch \(missing.map(describe).joined(separator: " or ")) from etcd to Moonraft too"
        }
        var text = "this member has no quorum: start or connect \(missing.map(describe).joined(separator: ", "))"
        guard let wanted else {
            return text
                + ". If they are lost for good, start one survivor with --force-new-cluster; see \(Self.mistakesPage)"
        }
        if wanted.size < voters {
            text +=
                ". The cluster still has \(voters) voters and needs a quorum to shrink, so set cluster.size back to \(voters) first"
        }
        return text
            + ". If they are lost for good, set cluster.force-new-cluster-on to the name of a survivor and restart it; see "
            + Self.mistakesPage
    }
}
