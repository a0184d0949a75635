import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

/// A cluster without faults, in which a scenario arranges what random faults would hardly ever produce.
struct SettledCluster {
    let simulation: Simulation

    /// Nil unless at least three voters run, and no other is lost.
    init?(_ simulation: Simulation) {
        self.simulation = simulation
        guard simulation.checker.failure == nil, voters.count >= 3, voters.count == membership.voters.count else {
            return nil
        }
    }

    /// The member that leads the highest term; any member during an election.
    var leader: SimulatedMember {
        let serving = simulation.members.filter(\.servesClients)
        func term(_ member: SimulatedMember) -> Term {
            member.process.map { $0.replica.role == .leader ? $0.replica.term : 0 } ?? 0
        }
        return serving.max { term($0) < term($1) } ?? simulation.members[0]
    }

    var voters: [SimulatedMember] { running(membership.voters) }

    private var membership: ConfState { leader.process?.replica.raft.confState ?? ConfState() }

    private func running(_ ids: [MemberID]) -> [SimulatedMember] {
        simulation.members.filter { ids.contains($0.id) && $0.servesClients }
    }

    /// Sends a request to the leader, and waits for its end.
    ///
    /// - Returns: whether a write was acknowledged.
    @discardableResult
    func request(_ operation: Operation.Kind) -> Bool {
        let before = simulation.checker.writesAcknowledged
        simulation.issue(operation, client: nil, to: leader, by: "root")
        wait("a request does not end") { simulation.active.isEmpty }
        return simulation.checker.writesAcknowledged > before
    }

    /// Repeats a write until it succeeds.
    func demand(_ write: Operation.Kind, _ failure: String) {
        var nextAttempt = simulation.now
        wait(failure) {
            guard simulation.now >= nextAttempt else { return false }
            nextAttempt = simulation.now + simulation.knobs.electionTimeout
            return request(write)
        }
    }

    func wait(_ failure: String, until isMet: () -> Bool) {
        let limit = simulation.now + simulation.restLimit
        while simulation.checker.failure == nil, !isMet(), simulation.step() {
            if simulation.now > limit { simulation.checker.fail("\(failure): \(simulation.restReport)") }
        }
    }

    /// - Returns: whether the condition is met within ten election timeouts.
    private func reaches(_ isMet: () -> Bool) -> Bool {
        let limit = simulation.now + 10 * simulation.knobs.electionTimeout
        while !isMet() {
            guard simulation.now < limit, simulation.step() else { return false }
        }
        return true
    }

    // MARK: Scenarios

    func runScenarios() {
        FullDiskScenario(self)?.run()
        guard simulation.mistake == nil, simulation.hardware.slowDisks == .none else { return }
        if simulation.seed % 4 == 1 { renewLeaseWhileDisksPause() }
        if simulation.seed % 4 == 3 || !simulation.knobs.preVote, simulation.pods.isEmpty {
            removeLeaderBehindItsFollower()
        }
    }

    /// The disks of all followers pause for longer than a lease lives. Its first renewal needs an entry.
    private func renewLeaseWhileDisksPause() {
        simulation.nextLease += 1
        let lease = simulation.nextLease
        request(.grant(lease: lease, seconds: 4))
        guard simulation.liveLeases.contains(lease) else { return }
        let pauseEnd = simulation.now + 6 * second
        for member in voters where member !== leader { member.stalledUntil = pauseEnd }
        simulation.pass(1500 * millisecond)
        while simulation.now < pauseEnd + 3 * second, simulation.checker.failure == nil {
            request(.keepAlive(lease: lease))
            simulation.checker.require(
                simulation.liveLeases.contains(lease),
                "lease \(lease) is renewed in time, and ends in a pause of the disks")
            simulation.pass(300 * millisecond)
        }
        simulation.marks.add(.leaseOutlivesDiskPause)
    }

    /// The leader of two voters removes itself and is gone. Only a learner has heard that the removal is committed.
    private func removeLeaderBehindItsFollower() {
        for _ in 2..<max(2, voters.count) {
            if let other = voters.first(where: { $0 !== leader }) { request(.change([.remove(other.id)])) }
        }
        if membership.learners.isEmpty { request(.change([.add(simulation.newMember(isLearner: true))])) }
        let first = leader
        func raft(_ member: SimulatedMember, _ isMet: (borrowing RaftCore) -> Bool) -> Bool {
            member.process.map { isMet($0.replica.raft) } ?? false
        }
        func isCurrent(_ member: SimulatedMember) -> Bool {
            member.process?.replica.machine.appliedIndex == first.process?.replica.lastIndex
        }
        guard membership.voters.count == 2, let follower = voters.first(where: { $0 !== first }),
            reaches({ (voters + running(membership.learners)).count(where: isCurrent) == 3 }),
            let learner = running(membership.learners).first
        else { return }

        simulation.issue(.change([.remove(first.id)]), client: nil, to: first)
        guard reaches({ raft(follower) { $0.hasUnappliedChange } }) else { return }
        simulation.network.cut(from: first.address, to: follower.address)
        guard reaches({ raft(learner) { !$0.confState.contains(first.id) } }) else { return }
        simulation.hold([first])
        if raft(follower, { $0.confState.contains(first.id) }) { simulation.marks.add(.onlyLearnerKnowsRemoval) }
        wait("only a learner knows that the leader was removed, and no other is elected") {
            raft(follower) { $0.role == .leader }
        }
    }
}
