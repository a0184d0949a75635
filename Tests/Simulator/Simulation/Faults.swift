// Which faults occur, when, and for how long.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    func scheduleFault() {
        schedule(.fault, after: faultRandom.within(knobs.faultInterval / 4...knobs.faultInterval * 7 / 4))
    }

    func nextFault() {
        if isQuiet { return }
        scheduleFault()
        let total = knobs.faultWeights.reduce(0, +)
        guard total > 0 else { return }
        var draw = faultRandom.below(total)
        for (kind, weight) in zip(FaultKind.allCases, knobs.faultWeights) {
            if draw < weight {
                begin(kind)
                return
            }
            draw -= weight
        }
    }

    private var running: [SimulatedMember] { members.filter { $0.isRunning } }

    var addresses: [Address] { pods.isEmpty ? members.map(\.address) : pods.map(\.address) }
    private var leader: SimulatedMember? { running.first { $0.process?.replica.role == .leader } }

    private func begin(_ kind: FaultKind) {
        guard !running.isEmpty else { return }
        faults[kind, default: 0] += 1
        trace.note(now, 10)
        switch kind {
        case .crash: crash([faultRandom.pick(running)])
        case .crashLeader: crash(leader.map { [$0] } ?? [])
        case .crashMany:
            let isAll = faultRandom.chance(300)
            crash(running.filter { _ in isAll || faultRandom.chance(500) })
        case .pause: pause(faultRandom.pick(running))
        case .pauseLeader: if let leader { pause(leader) }
        case .partition: partition { _ in faultRandom.chance(500) }
        case .oneWay: cut([(faultRandom.pick(addresses), faultRandom.pick(addresses))])
        case .isolateLeader: if let leader { isolate(leader) }
        case .suspectLeader: if let leader { DeathNotices(simulation: self).suspect(leader) }
        case .swizzle: swizzle()
        case .transferLeadership: transfer()
        case .breakTransfers:
            breaksTransfers = true
            schedule(.endFault(.transfersWork), after: faultDuration())
        case .stopGracefully: post(pods.isEmpty ? .stop : .announceStop, to: faultRandom.pick(running))
        case .failDisk where knobs.breaksDisks: failDisk(faultRandom.pick(running))
        case .flipBit where knobs.breaksDisks: flipBit()
        case .damageLastWrite: commitWithBareMajority()
        case .damageRecords: damageRecords(of: (faultRandom.chance(300) ? leader : nil) ?? faultRandom.pick(running))
        case .loseDatabase: loseDatabase()
        case .emptyDisk where knobs.emptiesDisks: emptyDisk(of: faultRandom.pick(running))
        case .failDisk, .flipBit, .emptyDisk: break
        }
        // Every member that has ended, by itself or because of the fault, is restarted later.
        for member in members where !member.isRunning && member.fate == .alive && !member.isHeldDown {
            schedule(.endFault(.restart(member.id)), after: faultDuration())
        }
    }

    /// Usually a few election timeouts, sometimes much shorter or longer.
    private func faultDuration() -> Nanoseconds {
        let timeout = knobs.electionTimeout
        switch faultRandom.below(10) {
        case 0..<2: return faultRandom.within(millisecond...timeout / 2)
        case 2..<8: return faultRandom.within(timeout / 2...timeout * 5)
        default: return faultRandom.within(timeout * 5...timeout * 20)
        }
    }

    // MARK: Processes

    private func crash(_ victims: [SimulatedMember]) {
        let losesPower = faultRandom.chance(knobs.powerLossPerMille)
        for victim in victims {
            stop(victim, losesPower: losesPower)
            schedule(.endFault(.restart(victim.id)), after: faultDuration())
        }
    }

    private func pause(_ member: SimulatedMember) {
        guard let process = member.process, !process.isPaused else { return }
        process.pausedSince = now
        trace.write(now, "m\(member.id) is paused")
        // Often longer than a lease lives.
        let time = faultRandom.chance(300) ? faultRandom.within(second...8 * second) : faultDuration()
        schedule(.endFault(.resume(member.id, run: member.run)), after: time)
    }

    func resume(_ member: SimulatedMember, _ process: MemberProcess) {
        guard let pausedSince = process.pausedSince.take() else { return }
        // A replica does not count the time in which it has not run against its disk.
        process.stalledSince = process.stalledSince.map { $0 + (now - pausedSince) + knobs.tick }
        trace.write(now, "m\(member.id) goes on")
        scheduleTurn(member, process)
    }

    private func failDisk(_ member: SimulatedMember) {
        let code = faultRandom.chance(500) ? SimulatedDisk.inputOutputError : SimulatedDisk.noSpace
        member.disk.fault = SimulatedDisk.Fault(after: faultRandom.within(0...20), code: code)
        trace.write(now, "m\(member.id) disk will fail with \(code)")
    }

    /// Three voters can tolerate the loss of one member's data, until that member is repaired or has left the
    /// membership.
    private var mayLoseData: Bool {
        let lost = members.filter { $0.isDamaged || $0.isEmptied || $0.backend.state.needsRepair }
        let memberships = running.compactMap { $0.process?.replica.raft.confState }.filter { !$0.voters.isEmpty }
        // A managed cluster may shrink at any time, and loses its volumes in its own way.
        // A mistake of the operator is the only loss of its run.
        return pods.isEmpty && mistake == nil && running.count >= 3 && lost.count < 2 && !isChangingMembership
            && memberships.allSatisfy { membership in
                membership.voters.count >= 3 && !lost.contains { membership.contains($0.id) }
            }
    }

    func emptyDisk(of victim: SimulatedMember) {
        guard mayLoseData else { return }
        stop(victim, losesPower: true)
        victim.emptyDisk()
        trace.write(now, "m\(victim.id) has an empty disk")
        schedule(.endFault(.restart(victim.id)), after: faultDuration())
    }

    private func flipBit() {
        guard mayLoseData else { return }
        let victim = faultRandom.pick(running)
        stop(victim, losesPower: false)
        victim.isDamaged = victim.disk.flipBit(inFilesEndingWith: ".wal", random: &faultRandom)
        trace.write(now, "m\(victim.id) log is damaged: \(victim.isDamaged)")
        schedule(.endFault(.restart(victim.id)), after: faultDuration())
    }

    private func commitWithBareMajority() {
        guard mayLoseData, let leader, let voters = leader.process?.replica.raft.confState.voters else { return }
        let followers = voters.filter { $0 != leader.id }.shuffled(using: &faultRandom)
        cut(followers.dropFirst(voters.count / 2).map { (leader.address, address(of: $0)) })
        schedule(
            .endFault(.damageLastWrite(of: followers[0], leader: leader.id)),
            after: faultRandom.within(millisecond...knobs.electionTimeout / 2))
    }

    private func damageLastWrite(of victim: SimulatedMember, leader: SimulatedMember) {
        guard !isQuiet, mayLoseData, victim.isRunning else { return }
        stop(victim, losesPower: false)
        victim.isDamaged = victim.disk.damageEnd(ofLastFileEndingWith: ".wal", random: &faultRandom)
        trace.write(now, "m\(victim.id) last write is damaged: \(victim.isDamaged)")
        // Sometimes the leader stays in office and still counts on the damaged write.
        if leader.isRunning, faultRandom.chance(700) { crash([leader]) }
        let downtime = faultRandom.within(millisecond...knobs.electionTimeout)
        schedule(.endFault(.restart(victim.id)), after: downtime)
        if faultRandom.chance(300) { schedule(.endFault(.crashAgain(victim.id)), after: downtime + knobs.tick) }
    }

    /// One record, or so many that the next entry probably needs one of them.
    func damageRecords(of victim: SimulatedMember) {
        guard mayLoseData else { return }
        let revisions = victim.backend.state.records.map(\.revision)
        guard !revisions.isEmpty, victim.process?.replica.raft.snapshotBeingInstalled == nil else { return }
        victim.backend.state.damaged = faultRandom.chance(700) ? revisions : [faultRandom.pick(revisions)]
        trace.write(now, "m\(victim.id) has \(victim.backend.state.damaged.count) damaged records")
        schedule(.endFault(.scrub(victim.id)), after: faultDuration())
    }

    private func loseDatabase() {
        guard mayLoseData else { return }
        let victim = faultRandom.pick(running)
        guard victim.backend.state.appliedIndex > 0, victim.process?.membership.load() != nil else { return }
        stop(victim, losesPower: faultRandom.chance(knobs.powerLossPerMille))
        victim.loseDatabase()
        trace.write(now, "m\(victim.id) has lost its database")
    }

    /// Reports damaged records as the node's scrub does, until they are gone.
    func scrub(_ member: SimulatedMember) {
        let damaged = member.backend.state.damaged
        guard !damaged.isEmpty, member.fate == .alive else { return }
        post(.damaged(.records(damaged)), to: member)
        schedule(.endFault(.scrub(member.id)), after: 5 * knobs.electionTimeout)
    }

    // MARK: Network

    private func cut(_ routes: [(from: Address, to: Address)]) {
        for route in routes { network.cut(from: route.from, to: route.to) }
        trace.write(now, "cut \(routes.map { "\($0.from)>\($0.to)" })")
        schedule(.endFault(.heal(routes)), after: faultDuration())
    }

    func partition(by isOnOneSide: (Address) -> Bool) {
        let side = addresses.map(isOnOneSide)
        var routes: [(Address, Address)] = []
        for (from, fromSide) in zip(addresses, side) {
            for (to, toSide) in zip(addresses, side) where fromSide != toSide {
                routes.append((from, to))
            }
        }
        cut(routes)
    }

    private func isolate(_ leader: SimulatedMember) {
        let directions = faultRandom.below(3)
        var routes: [(Address, Address)] = []
        for other in addresses where other != leader.address {
            if directions != 0 { routes.append((leader.address, other)) }
            if directions != 1 { routes.append((other, leader.address)) }
        }
        cut(routes)
    }

    private func swizzle() {
        for from in addresses where faultRandom.chance(600) {
            for to in addresses where to != from && faultRandom.chance(700) {
                network.clog(from: from, to: to, until: now + faultDuration() / 4)
            }
        }
    }

    private func transfer() {
        guard let leader, let process = leader.process else { return }
        let target = faultRandom.pick(process.replica.machine.members.map(\.id) + [leader.id])
        issue(.transfer(to: target), client: nil, to: leader)
    }

    // MARK: The end of a fault

    func endFault(_ end: FaultEnd) {
        switch end {
        case .restart(let id): if let member = member(id) { start(member) }
        // These faults have already ended. Their events must not end the lasting faults of a liveness check.
        case .resume where isQuiet, .heal where isQuiet: break
        case .resume(let id, let run):
            if let (member, process) = process(id, run) { resume(member, process) }
        case .heal(let routes):
            for route in routes { network.heal(from: route.from, to: route.to) }
        case .transfersWork: breaksTransfers = false
        case .scrub(let id): if let member = member(id) { scrub(member) }
        case .crashAgain(let id): if !isQuiet { crash(running.filter { $0.id == id }) }
        case .damageLastWrite(let victim, let leader):
            if let victim = member(victim), let leader = member(leader) { damageLastWrite(of: victim, leader: leader) }
        }
    }

    /// Ends all faults and starts no new ones. All members run.
    func endAllFaults() {
        isQuiet = true
        breaksTransfers = false
        network.healForGood()
        for member in members {
            member.disk.fault = nil
            member.isHeldDown = false
            member.lastingFault = nil
            member.stalledUntil = 0
            if let process = member.process { resume(member, process) } else { start(member) }
        }
    }
}
