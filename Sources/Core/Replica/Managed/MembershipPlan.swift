// The leader's decisions about a managed membership, as a pure function of what it knows.
//
// The members' configurations change one after the other, so no single one is obeyed. A member is added only if a
// majority of the voters wants it. A member is removed for a smaller size only if a majority and all voters that stay
// agree. Two leaders with different configurations therefore do not undo each other's work.
//
// A shrink takes copies of the data out of service. So a voter that is down counts as one that disagrees, and the members
// that stay must first prove that their copies are intact.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Finds the next step from the present members to the wanted ones.
struct MembershipPlan {
    /// A member as the leader sees it.
    struct Observed {
        var member: Member
        /// Whether it has responded within an election timeout.
        var isReachable = true
        /// Whether it has recent entries and an intact database.
        var isCaughtUp = true
        /// Whether it has announced that it will stop. Its configuration may be outdated for good.
        var isStopping = false
        var wanted = WantedMembers.Summary()
        /// Whether it has verified its whole database for this shrink, and has the same data as the others.
        var isVerified = true

        var id: MemberID { member.id }
        var isHealthy: Bool { isReachable && isCaughtUp }
    }

    enum Step: Equatable {
        case add(JoinRequest)
        case promote(MemberID)
        case remove(MemberID, Reason)
        /// The members must verify their databases before a voter is removed.
        case verify
        /// The leader is the last member that must go, and its successor removes it.
        case handOver(among: [MemberID])
    }

    enum Reason: Equatable {
        /// A process without data has its address.
        case lostData
        /// It is a learner that does not respond, and others wait for their turn.
        case stalled
        case unwanted(size: Int)
    }

    var wanted: WantedMembers
    var leader: MemberID
    var members: [Observed]
    /// By the position of their URLs in `wanted`.
    var requests: [Int: JoinRequest] = [:]
    /// Whether the learner has been silent for so long that others should not wait for it.
    var isLearnerStalled = false
    /// Whether the members have different data, and nobody knows who is right.
    var doMembersDiffer = false

    /// Nil if there is nothing to do, or nothing that is safe.
    var nextStep: Step? {
        guard isQuorum(voters, \.isReachable) else { return nil }
        return promotion ?? admission ?? shrinking
    }

    private var voters: [Observed] { members.filter { !$0.member.isLearner } }

    /// The voters whose configuration counts.
    private var electorate: [Observed] { voters.filter { $0.isReachable && !$0.isStopping } }

    private func isQuorum(_ group: [Observed], _ counts: (Observed) -> Bool) -> Bool {
        group.count(where: counts) > group.count / 2
    }

    private func isWantedByMajority(_ position: Int) -> Bool {
        position < wanted.size && isQuorum(electorate) { $0.wanted.size > position }
    }

    private func removal(of gone: Observed, _ reason: Reason) -> Step? {
        let isSafe = gone.member.isLearner || isQuorum(voters.filter { $0.id != gone.id }, \.isHealthy)
        return isSafe ? .remove(gone.id, reason) : nil
    }

    // MARK: Growing

    /// A learner publishes its name after it has installed the leader's snapshot.
    private var promotion: Step? {
        members.first { learner in
            learner.member.isLearner && learner.isHealthy && !learner.isStopping && !learner.member.name.isEmpty
                && wanted.position(of: learner.member).map(isWantedByMajority) == true
        }
        .map { .promote($0.id) }
    }

    /// One member joins at a time: from the removal of its old identity until its promotion, the others wait.
    private var admission: Step? {
        let waiting = requests.sorted { $0.key < $1.key }
            .filter { position, request in isWantedByMajority(position) && !members.contains { $0.id == request.id } }
            .map { position, request in
                (request: request, predecessor: members.first { wanted.position(of: $0.member) == position })
            }
        if waiting.isEmpty { return nil }
        if let learner = members.first(where: \.member.isLearner) {
            if learner.isReachable { return nil }
            if waiting.contains(where: { $0.predecessor?.id == learner.id }) { return .remove(learner.id, .lostData) }
            return isLearnerStalled ? .remove(learner.id, .stalled) : nil
        }
        if let new = waiting.first(where: { $0.predecessor == nil }) { return .add(new.request) }
        // While the old identity responds, the request comes from a second process with its name.
        return waiting.compactMap(\.predecessor).first { !$0.isReachable }.flatMap { removal(of: $0, .lostData) }
    }

    // MARK: Shrinking

    private func stays(_ observed: Observed, at size: Int) -> Bool {
        wanted.position(of: observed.member).map { $0 < size } ?? false
    }

    private func isAgreed(_ size: Int) -> Bool {
        let summary = wanted.summary(ofFirst: size)
        let staying = electorate.filter { stays($0, at: size) }
        func agrees(_ voter: Observed) -> Bool { voter.isReachable && voter.wanted == summary }
        guard !staying.isEmpty, staying.allSatisfy(agrees) else { return false }
        // A stopping voter cannot object, but it can agree.
        if isQuorum(voters.filter { !$0.isStopping || agrees($0) }, agrees) { return true }
        // The quorum would end with the voters that are stopping. If only surplus ones do, and nobody objects, the shrink saves it.
        return electorate.allSatisfy(agrees)
            && isQuorum(voters) { agrees($0) || ($0.isReachable && $0.isStopping && !stays($0, at: size)) }
    }

    private var agreedSize: Int? {
        Set(electorate.map(\.wanted.size)).filter { (1...wanted.size).contains($0) }.sorted().first(where: isAgreed)
    }

    /// Whether the voters agree on a size that leaves some member out.
    var wantsToShrink: Bool { agreedSize.map { size in members.contains { !stays($0, at: size) } } ?? false }

    private func areStayingMembersVerified(at size: Int) -> Bool {
        let staying = voters.filter { stays($0, at: size) }
        return isQuorum(staying, \.isVerified) && staying.allSatisfy { $0.isVerified || !$0.isReachable }
    }

    /// Learners go first, then voters that are down, then followers from the end of the list.
    private var shrinking: Step? {
        guard !doMembersDiffer, let size = agreedSize else { return nil }
        func rank(_ observed: Observed) -> (Int, Int) {
            let group = observed.member.isLearner ? 0 : !observed.isReachable ? 1 : observed.id != leader ? 2 : 3
            return (group, -(wanted.position(of: observed.member) ?? .max))
        }
        guard let next = members.filter({ !stays($0, at: size) }).min(by: { rank($0) < rank($1) }),
            let step = removal(of: next, .unwanted(size: size))
        else { return nil }
        if next.id != leader { return next.member.isLearner || areStayingMembersVerified(at: size) ? step : .verify }
        let successors = electorate.filter { stays($0, at: size) && $0.isCaughtUp }.map(\.id)
        return successors.isEmpty ? nil : .handOver(among: successors)
    }
}

extension MembershipPlan.Step {
    /// The change that this step proposes, with its words for the log; nil if it changes no member.
    func change(describe: (MemberID) -> String) -> (MembershipChange, String)? {
        switch self {
        case .add(let request):
            let member = Member(id: request.id, name: "", peerURLs: request.peerURLs, clientURLs: [], isLearner: true)
            return (.add(member), "adding \(request.peerURLs.joined(separator: ",")) as a learner")
        case .promote(let id): return (.promote(id), "promoting \(describe(id)), which has caught up")
        case .remove(let id, .lostData): return (.remove(id), "replacing \(describe(id)), which lost its data")
        case .remove(let id, .stalled):
            return (.remove(id), "removing \(describe(id)), a learner that is silent while others wait")
        case .remove(let id, .unwanted(let size)):
            return (.remove(id), "removing \(describe(id)), which is not among the \(size) wanted members")
        case .verify, .handOver: return nil
        }
    }
}

// When a member that was told to stop may do so (`cluster.stop-wait`).
//
// A member cannot tell a restart from a smaller size, because Kubernetes stops its pod before it delivers the new
// configuration. A release that lowers the size and changes the pods even stops all members at once, and brings back only the
// first ones. The first member is part of every size. So it goes first, and the others wait until it has returned with the new
// configuration. They are then removed, or learn that they are still wanted.

/// Decides for one voter of a cluster with several.
struct StopRule {
    struct Voter {
        var isConnected = true
        /// Whether it has announced its stop. That stays known after it has left.
        var isStopping = false
        /// Whether it is the first of the wanted members.
        var isFirst = false
        /// The size in its configuration.
        var wantedSize = 0
    }

    var others: [Voter]
    /// The place of this member among the wanted ones. Without managed membership it is 0, because no size can leave it out.
    var position: Int
    /// Whether the first member was stopping at some time while this one waited.
    var hasSeenFirstStop = false

    var mayStop: Bool {
        let half = (others.count + 1) / 2
        let connected = others.count(where: \.isConnected)
        let staying = others.count { $0.isConnected && !$0.isStopping }
        if staying > half { return true }
        if let first = others.first(where: \.isFirst) {
            let isLeftOut = first.wantedSize > 0 && position >= first.wantedSize
            if first.isStopping || isLeftOut { return false }
            // Its Hello arrives before it counts as connected.
            if hasSeenFirstStop { return first.isConnected }
        }
        // Of two members, each restart costs the quorum, and no third one can return.
        if position == 0, others.count == 1 { return true }
        // All that run stop too, or the quorum is lost anyway.
        return staying == 0 || connected < half
    }
}
