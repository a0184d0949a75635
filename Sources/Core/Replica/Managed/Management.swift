import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The replica's state for managed membership and for a stop that waits.
struct Management {
    /// A process repeats its request at least every few seconds. In election timeouts.
    private static let requestLifetime = 5
    /// How long a silent learner keeps others from joining, in election timeouts.
    private static let learnerTimeoutFactor = 20

    private let electionTimeout: Duration
    /// Nil if the operator changes the membership.
    private(set) var wanted: WantedMembers?
    /// The latest join request for each position in `wanted`, while this member is the leader.
    private var requests: [Int: (request: JoinRequest, at: Instant)] = [:]
    /// When the role of this member last changed.
    private var roleChangedAt: Instant = .distantPast
    /// A commit index of at most an election timeout ago. A member that has this entry is caught up.
    private var mark: (index: LogIndex, at: Instant) = (0, .distantPast)
    /// When the learner appeared or last responded.
    private var learner: (id: MemberID, at: Instant)?
    /// When this member announced that it will stop.
    private(set) var stopAnnouncedAt: Instant?
    /// Whether the first of the wanted members was stopping at some time since then.
    private(set) var hasSeenFirstStop = false

    init(wanted: WantedMembers?, electionTimeout: Duration) {
        self.wanted = wanted
        self.electionTimeout = electionTimeout
    }

    mutating func want(_ wanted: WantedMembers?) {
        self.wanted = wanted
        requests = [:]
    }

    mutating func receive(_ request: JoinRequest, now: Instant) {
        guard request.id != 0, let position = wanted?.entries.firstIndex(where: { $0.peerURLs == request.peerURLs })
        else { return }
        requests[position] = (request, now)
    }

    /// The requests of the processes that still want to join, by their position in `wanted`.
    ///
    /// - Parameter responding: the members that are up. A request for the place of one is dropped, because it would otherwise
    ///   replace that member if it went down a moment later.
    mutating func openRequests(now: Instant, responding: [Member], isRemoved: (MemberID) -> Bool) -> [Int: JoinRequest]
    {
        let lifetime = electionTimeout * Self.requestLifetime
        let taken = responding.compactMap { wanted?.position(of: $0) }
        requests = requests.filter {
            now - $0.value.at < lifetime && !isRemoved($0.value.request.id) && !taken.contains($0.key)
        }
        return requests.mapValues(\.request)
    }

    /// Observes the learner, and returns whether it has been silent for too long.
    mutating func isStalled(learner id: MemberID, isReachable: Bool, now: Instant) -> Bool {
        if let learner, learner.id == id, !isReachable {
            return now - learner.at > electionTimeout * Self.learnerTimeoutFactor
        }
        learner = (id, now)
        return false
    }

    mutating func roleChanged(now: Instant) { roleChangedAt = now }

    /// Whether a new leader has had the time to hear from every member that is up.
    func isSettled(now: Instant) -> Bool { now - roleChangedAt >= electionTimeout }

    /// The entry that a member must have to count as caught up.
    var caughtUpIndex: LogIndex { mark.index }

    mutating func tick(commitIndex: LogIndex, now: Instant) {
        if now - mark.at >= electionTimeout { mark = (commitIndex, now) }
    }

    /// - Returns: whether this is the first announcement.
    mutating func announceStop(now: Instant) -> Bool {
        guard stopAnnouncedAt == nil else { return false }
        stopAnnouncedAt = now
        return true
    }

    mutating func observeStops(of voters: [StopRule.Voter]) {
        precondition(stopAnnouncedAt != nil, "a member that does not stop waits for \(voters.count) voters")
        if voters.contains(where: { $0.isFirst && $0.isStopping }) { hasSeenFirstStop = true }
    }
}

extension StopRule {
    init(
        _ raft: RaftCore, _ machine: StateMachine, _ management: Management, _ participation: Participation,
        _ liveness: PeerLiveness
    ) {
        func place(of id: MemberID) -> Int? { machine.member(id).flatMap { management.wanted?.position(of: $0) } }
        let others = raft.confState.voters.filter { $0 != raft.id }.map { id in
            let reported = participation.info(of: id)
            return Voter(
                isConnected: liveness.isConnected(id), isStopping: reported?.isStopping == true,
                isFirst: place(of: id) == 0, wantedSize: reported?.wanted.size ?? 0)
        }
        self.init(
            others: others, position: management.wanted == nil ? 0 : place(of: raft.id) ?? .max,
            hasSeenFirstStop: management.hasSeenFirstStop)
    }
}
