// The verbs of the scripts: wait, stop and start machines, cut the network, and change the membership.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    // MARK: Time

    /// Runs the simulation until a condition holds. It is evaluated once in each tick.
    ///
    /// - Returns: false if the time is up, or the run has failed.
    @discardableResult
    func wait(atMost limit: Nanoseconds? = nil, until isDone: () -> Bool) -> Bool {
        let end = now + (limit ?? 60 * knobs.electionTimeout)
        while checker.failure == nil, now < end {
            if isDone() { return true }
            pass(knobs.tick)
        }
        return false
    }

    func pass(_ time: Nanoseconds) {
        let end = now + time
        while now < end, step() {}
    }

    func pass(timeouts: ClosedRange<UInt64>) {
        pass(
            faultRandom.within(
                timeouts.lowerBound * knobs.electionTimeout...timeouts.upperBound * knobs.electionTimeout))
    }

    /// Waits until a write that is sent from now on has been acknowledged.
    @discardableResult
    func awaitWrite(timeouts: UInt64 = 20) -> Bool {
        let since = now
        return wait(atMost: timeouts * knobs.electionTimeout) { ledger.lastSuccess > since }
    }

    /// Waits until the cluster has exactly `size` voters, and all of them have some writes in their databases.
    func awaitCluster(of size: Int) -> Bool {
        wait(atMost: 150 * knobs.electionTimeout) {
            let current = current
            return current.count == size
                && current.allSatisfy { member in
                    member.backend.state.records.count > 1
                        && member.process?.replica.raft.confState.voters.count == size
                }
        }
    }

    // MARK: Machines

    /// The members that run or will be started again, by address.
    var current: [SimulatedMember] { members.filter { $0.fate == .alive }.sorted { $0.address < $1.address } }

    var servingLeader: SimulatedMember? { members.first { $0.servesClients && $0.process?.replica.role == .leader } }

    /// Stops members. They stay down until `release`, or until the faults end.
    func hold(_ victims: some Sequence<SimulatedMember>) {
        for member in victims {
            member.isHeldDown = true
            if member.isRunning { stop(member, losesPower: faultRandom.chance(knobs.powerLossPerMille)) }
        }
    }

    func release(_ victims: some Sequence<SimulatedMember>) {
        for member in victims {
            member.isHeldDown = false
            start(member)
        }
    }

    /// Separates a group from all other machines.
    ///
    /// - Returns: the event that heals the partition.
    func separate(_ group: [SimulatedMember]) -> FaultEnd {
        let inside = group.map(\.address)
        let outside = (1...Address(SimulatedPod.count)).filter { !inside.contains($0) }
        let routes = inside.flatMap { one in outside.flatMap { [(from: one, to: $0), (from: $0, to: one)] } }
        for route in routes { network.cut(from: route.from, to: route.to) }
        trace.write(now, "operator: machines \(inside) are separated")
        return .heal(routes)
    }

    /// From now on the lineage may fork, and only the rules are checked.
    func allowForks() { strict = nil }

    // MARK: Membership

    /// Repeats a change until a leader has applied it.
    func change(_ change: MembershipChange, until isDone: (ConfState) -> Bool) -> Bool {
        wait {
            guard let leader = servingLeader, let process = leader.process else { return false }
            if isDone(process.replica.raft.confState) { return true }
            if !isChangingMembership {
                isChangingMembership = true
                issue(.change([change]), client: nil, to: leader)
            }
            return false
        }
    }

    /// Grows a cluster of one member to the size that the settings name.
    func grow() -> Bool {
        wantedSize = knobs.initialMembers
        while pods.isEmpty, members.count < wantedSize {
            let new = newMember(isLearner: true)
            guard change(.add(new), until: { $0.contains(new.id) }),
                change(.promote(new.id), until: { $0.isVoter(new.id) })
            else { return false }
        }
        return awaitCluster(of: wantedSize)
    }
}
