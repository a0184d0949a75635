// The second phase of a run, after the liveness mode of TigerBeetle's simulator. Healing everything would hide a cluster that
// needs its broken members. So only a majority with right data is healed, the core, and it must serve whatever the others do.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

/// Demands a write and a linearizable read through each member of the core.
struct LivenessCheck {
    /// The first round can succeed before the faults of the outsiders have any effect.
    private static let rounds = 3

    private let simulation: Simulation
    private let core: [SimulatedMember]
    /// The faults that the other members may get.
    private let faults: [LastingFault]
    /// The time for one round.
    private let limit: Nanoseconds

    /// The seconds cover the longest wait for another snapshot, which is 30 s, and a request that is lost.
    private static func limit(in simulation: Simulation) -> Nanoseconds { 40 * second + 40 * simulation.roundTime }

    /// Breaks the members outside the core, checks the core, and heals all members.
    func run() {
        simulation.trace.write(simulation.now, "the core is \(core.map(\.id))")
        let others = simulation.current.filter { member in !core.contains { $0 === member } }
        let outsiders = others.map { Outsider($0, with: simulation.faultRandom.pick(faults), in: simulation) }
        if (1...Self.rounds).allSatisfy({ _ in servesRound(beside: outsiders) }) {
            simulation.marks.add(.coreServed)
            if simulation.hardware.slowDisks == .all { simulation.marks.add(.coreServedWithSlowDisks) }
        }
        simulation.trace.write(simulation.now, "the lasting faults end")
        simulation.endAllFaults()
    }

    /// - Returns: false if the run has failed, or if a membership change has taken the majority from the core.
    private func servesRound(beside outsiders: [Outsider]) -> Bool {
        let start = simulation.now
        let first = simulation.nextOperation
        var waiting = core
        while simulation.checker.failure == nil {
            for member in waiting { probe(member, needsWrite: member.lastWrite < first) }
            for _ in 0..<simulation.knobs.electionTicks {
                for outsider in outsiders { outsider.tick() }
                simulation.pass(simulation.knobs.tick)
            }
            waiting.removeAll { min($0.lastWrite, $0.lastRead) >= first }
            if waiting.count < core.count, waiting.allSatisfy(isCutFromLeader) {
                if !waiting.isEmpty { simulation.marks.add(.coreMemberCutFromLeader) }
                simulation.trace.write(
                    simulation.now, "the core has served in \((simulation.now - start) * 100 / limit) % of its time")
                return true
            }
            // A process that was told to stop during the faults is about to start again.
            if core.allSatisfy({ $0.isRunning || $0.fate != .alive }), !Self.isCore(core, in: simulation) {
                simulation.marks.add(.coreDissolved)
                return false
            }
            simulation.checker.require(simulation.now < start + limit, failure(of: waiting))
        }
        return false
    }

    /// Sends a write, or the read that follows it, unless an earlier request is still open.
    private func probe(_ member: SimulatedMember, needsWrite: Bool) {
        guard member.servesClients, !simulation.active.values.contains(where: { $0.member == member.id }) else {
            return
        }
        let key = Past.key(of: simulation.nextOperation)
        if needsWrite, simulation.mistake != nil { simulation.ledger.sent.append(simulation.nextOperation) }
        simulation.issue(
            needsWrite ? .put(key: key, value: [1], lease: 0) : .read(key: nil, isSerializable: false, revision: 0),
            client: nil, to: member, by: "root")
    }

    /// As in etcd, a leader that works with a quorum stays, and nobody relays for a member that it cannot reach.
    private func isCutFromLeader(_ member: SimulatedMember) -> Bool {
        core.compactMap { $0.process?.replica.leader.flatMap(simulation.member) }.contains { leader in
            leader.lastingFault == .partlyConnected && leader.process?.replica.role == .leader
                && !simulation.canTalk(leader.address, member.address)
        }
    }

    private func failure(of waiting: [SimulatedMember]) -> String {
        let outsiders = simulation.members.compactMap { member in member.lastingFault.map { "m\(member.id) \($0)" } }
        return
            "members \(waiting.map(\.id)) of the core \(core.map(\.id)) do not serve within \(limit / second) s, beside "
            + "\(outsiders.joined(separator: ", ")): \(simulation.restReport)"
    }
}

// MARK: - The choice of the core

extension LivenessCheck {
    /// Chooses a core that cannot spare a member; nil if too few members have right data. Call it at the moment when the faults
    /// end: all members then run, but none has had time to recover.
    init?(choosingCoreOf simulation: Simulation) {
        var core = simulation.current.filter(Self.hasRightData)
        guard Self.isCore(core, in: simulation) else { return nil }
        // A broken leader does the most harm, so it is often the first to be left out.
        let leaders = core.filter { $0.process?.replica.role == .leader && simulation.faultRandom.chance(500) }
        // Beside slow disks, so does a fast member that comes and goes.
        let racers = simulation.hardware.slowDisks == .some ? core.filter(simulation.hasFastDisk) : []
        for member in racers + leaders + core.shuffled(using: &simulation.faultRandom) {
            let rest = core.filter { $0 !== member }
            if Self.isCore(rest, in: simulation) { core = rest }
        }
        let tolerated = LastingFault.allCases.filter { $0.isTolerated(preVote: simulation.knobs.preVote) }
        let faults = racers.isEmpty || simulation.faultRandom.chance(250) ? tolerated : [.crashLoop, .flapping]
        // A slow majority gets its turn in the end by chance, so only a shorter limit shows that elections are spoiled.
        let limit = Self.limit(in: simulation) / (racers.isEmpty ? 1 : 2)
        self.init(simulation: simulation, core: core, faults: faults, limit: limit)
    }

    /// The script in which a backup is restored on all machines, and only a majority of them starts.
    static func restoreMajority(of simulation: Simulation) {
        let backup = simulation.faultRandom.pick(simulation.current).backend.state
        let machines = simulation.current.map(\.address)
        simulation.allowForks()
        let restored = simulation.restore(
            backup, on: machines, naming: machines, keepsToken: simulation.faultRandom.chance(500))
        let core = Array(restored.shuffled(using: &simulation.faultRandom).prefix(restored.count / 2 + 1))
        simulation.release(core)
        simulation.pass(timeouts: 0...10)
        simulation.endAllFaults()
        let limit = Simulation.joinWait + limit(in: simulation)
        LivenessCheck(simulation: simulation, core: core, faults: [.down], limit: limit).run()
        if simulation.marks[.coreServed] > 0 { simulation.marks.add(.restoredMajorityServed) }
    }

    /// A new member that still waits for the others has no data, and must not begin without them.
    private static func hasRightData(_ member: SimulatedMember) -> Bool {
        guard let replica = member.process?.replica else { return false }
        return !member.isEmptied && !member.isDamaged && !member.backend.state.needsRepair
            && !replica.raft.isLogIncomplete && !replica.peerInfo.isWaiting && replica.raft.isMember
    }

    /// Whether these members are a quorum of the latest membership, and of the one under which they have to elect a leader.
    private static func isCore(_ members: [SimulatedMember], in simulation: Simulation) -> Bool {
        let replicas = members.compactMap { $0.process?.replica }
        let all = simulation.members.compactMap { $0.process?.replica }
        guard !members.contains(where: { $0.fate == .removed }), !replicas.contains(where: { $0.serving == .forming }),
            let latest = all.max(by: { $0.raft.appliedIndex < $1.raft.appliedIndex }),
            let candidate = replicas.max(by: { rank(of: $0) < rank(of: $1) }),
            members.allSatisfy({ latest.raft.confState.contains($0.id) })
        else { return false }
        return [latest, candidate].flatMap { [$0.raft.confState.voters, $0.raft.confState.votersOutgoing] }
            .allSatisfy { voters in voters.isEmpty || members.count { voters.contains($0.id) } > voters.count / 2 }
    }

    private static func rank(of replica: Replica) -> (Term, LogIndex, LogIndex) {
        (replica.raft.log.lastTerm, replica.lastIndex, replica.raft.appliedIndex)
    }
}

extension Simulation {
    fileprivate func hasFastDisk(_ member: SimulatedMember) -> Bool {
        hardware.disk(at: member.address, knobs).syncTime.upperBound < knobs.electionTimeout
    }
}
