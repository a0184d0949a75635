// A turn feeds the replica and carries out its effects, as the node does with threads and files.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// Far more rounds than a turn can need: all entries of a run, one per round.
    private static let maxRoundsOfTurn = 20_000

    func post(_ input: ReplicaInput, to member: SimulatedMember) {
        guard let process = member.process else { return }
        process.mailbox.append(input)
        scheduleTurn(member, process)
    }

    func scheduleTurn(_ member: SimulatedMember, _ process: MemberProcess) {
        if process.isTurnScheduled || process.isPaused { return }
        process.isTurnScheduled = true
        schedule(.turn(member.id, run: member.run), after: hostRandom.within(knobs.turnDelay))
    }

    func wake(_ id: MemberID, _ run: Int) {
        guard let (member, process) = process(id, run), process.scheduledWake <= now else { return }
        process.scheduledWake = .max
        scheduleTurn(member, process)
    }

    func clock(_ process: MemberProcess) -> Nanoseconds { process.clock.uptime(at: now) }

    /// Runs one turn of the replica.
    func turn(_ id: MemberID, _ run: Int) {
        guard let (member, process) = process(id, run) else { return }
        process.isTurnScheduled = false
        if process.isPaused { return }
        let replica = process.replica
        let inputs = process.mailbox
        process.mailbox.removeAll(keepingCapacity: true)
        let time = clock(process)
        replica.clock.set(second: Int64(process.clock.wallClock(at: now) / second), now: Instant(nanoseconds: time))
        if time >= replica.nextWake.nanoseconds {
            hardware.volumes?.measure(member, process, now: Instant(nanoseconds: time))
        }
        for input in inputs { replica.handle(input, now: Instant(nanoseconds: time)) }
        if time >= replica.nextWake.nanoseconds { replica.tick(now: Instant(nanoseconds: time)) }
        var rounds = 0
        while replica.hasEffects, member.process === process {
            carryOut(replica.takeEffects(now: Instant(nanoseconds: time)), member, process)
            if checker.failure != nil { return }
            rounds += 1
            if rounds > Self.maxRoundsOfTurn {
                return checker.fail(
                    "member \(id) finds no end in one turn: \(replica.takeEffects(now: Instant(nanoseconds: time)))")
            }
        }
        guard member.process === process else { return }
        process.hasConceded = mistake != nil && replica.serving == .otherLineage
        checkStall(of: member, process)
        let wake = max(now, process.clock.time(ofUptime: max(replica.nextWake.nanoseconds, time)))
        if wake < process.scheduledWake || process.scheduledWake <= now {
            process.scheduledWake = wake
            queue.schedule(.wake(id, run: run), at: wake)
        }
    }

    /// Carries out the replica's effects in the order that Effects.swift requires.
    private func carryOut(_ effects: Effects, _ member: SimulatedMember, _ process: MemberProcess) {
        if let reason = effects.fatal { return stopsItself(member, because: reason) }
        marks.add(effects, of: process.replica)
        SimulatedRanking.check(effects.logEvents, of: process, in: self)
        for case .databaseDamaged(let reason, _) in effects.logEvents {
            strict?.require(member.backend.state.needsRepair || member.isDamaged, "member \(member.id): \(reason)")
        }
        for case .featureLevelRaised in effects.logEvents { checkFeatureLevel(raisedBy: process.replica) }
        for case .repairFinished in effects.logEvents { repairs += 1 }
        for effect in effects.handshakes where member.process === process { perform(effect, member, process) }
        guard member.process === process else { return }
        if let peers = effects.peers {
            process.rejectedPeers = effects.removedPeers
            if !peers.isEmpty { connect(member, process, to: peers) }
            checkLastCopy(member, process)
        }
        if let batch = effects.persist { handOut(batch, member, process) }
        observe(effects, member, process)
        checkLeader(member, process, effects)
        for message in effects.messages { send(message, from: member) }
        if effects.persist != nil { startLog(member, process) }
        // Publish an installed snapshot before the entries applied on top of it.
        if let revision = effects.restoredRevision { restored(revision, member, process) }
        for applied in effects.applied {
            strict?.applied(applied, by: member.id)
            if applied.index.isMultiple(of: 64), let problem = strict?.authors.check(member.backend.state) {
                checker.fail("member \(member.id): \(problem)")
            }
            checkFeatureLevel(for: applied, in: process.replica.machine)
            trace.note(now, 3, member.id.rawValue, applied.index, applied.term)
            if let batch = applied.result.events { publish(batch, member, process) }
        }
        for pending in effects.responses { pending.deliver() }
        for response in inbox.take() {
            checker.require(!response.isRepeated, "operation \(response.operation) gets two responses")
            responded(response.operation, response.result, member, process)
        }
        if let pending = effects.commit { enqueue(.commit(pending), member, process) }
        for request in effects.snapshots { enqueue(.copy(request), member, process) }
        if let metadata = effects.install { enqueue(.install(metadata), member, process) }
        if let request = effects.hashHistory { enqueue(.hashHistory(request), member, process) }
        if let release = effects.release {
            process.logQueue.append((.release(release), .max))
            startLog(member, process)
        }
        if let unused = effects.unusedSnapshot {
            member.snapshots.removeAll { $0.metadata == unused }
        }
        if effects.isRemoved {
            evict(member, process, as: .removed)
        } else if effects.isStopped {
            stop(member, losesPower: false)
        }
    }

    /// Passes a member's state to the checker after each step.
    private func observe(_ effects: Effects, _ member: SimulatedMember, _ process: MemberProcess) {
        let replica = process.replica
        if let soft = effects.softState {
            trace.note(now, 4, member.id.rawValue, soft.term, UInt64(soft.role.rawValue))
            trace.write(now, "m\(member.id) \(soft.role) in term \(soft.term), leader \(soft.leader ?? 0)")
            if soft.role == .leader {
                strict?.becameLeader(
                    member.id, term: soft.term, log: member.mirror,
                    memberships: [process.confState, replica.raft.confState])
            }
        }
        checker.require(
            replica.raft.log.stableIndex <= member.mirror.durableLast,
            "member \(member.id) takes entry \(replica.raft.log.stableIndex) for durable, but "
                + "\(member.mirror.durableLast) is")
        if member.isDamaged, !replica.raft.isLogIncomplete, replica.raft.log.stableIndex == replica.lastIndex {
            member.isDamaged = false
        }
        guard strict != nil else { return }
        checker.noteOffers(in: effects.messages, of: replica)
        let commit = min(replica.commitIndex, member.mirror.lastIndex)
        if commit != process.commitIndex {
            if replica.role == .leader, process.leadsTerm == replica.term, commit > process.commitIndex {
                checker.require(
                    member.mirror.term(at: commit) == replica.term,
                    "leader \(member.id) of term \(replica.term) commits entry \(commit) of term "
                        + "\(member.mirror.term(at: commit) ?? 0) by counting")
                checker.counted(
                    index: commit, term: replica.term, by: member.id,
                    memberships: [process.confState, replica.raft.confState]
                ) { holds($0, index: commit, term: replica.term) }
            }
            var mayExtend = replica.role == .leader || process.leadsTerm > 0
            if !mayExtend, let term = member.mirror.term(at: commit) {
                mayExtend = checker.tookOffer(index: commit, term: term, by: member.id) {
                    holds($0, index: commit, term: term)
                }
                if mayExtend { marks.add(.followerCommitsFirst) }
            }
            checker.committed(
                through: max(commit, min(process.commitIndex, replica.commitIndex)), after: process.commitIndex,
                by: member.id, log: member.mirror, mayExtend: mayExtend)
            process.commitIndex = max(commit, process.commitIndex)
        }
        process.leadsTerm = replica.role == .leader ? replica.term : 0
        if replica.raft.snapshotBeingInstalled == nil, !replica.isRepairing, replica.machine.appliedIndex > 0 {
            checker.membership(
                replica.raft.confState, listed: replica.machine.members, by: member.id)
        }
        if process.confState != replica.raft.confState {
            process.confState = replica.raft.confState
            trace.write(now, "m\(member.id) membership \(process.confState)")
        }
        checker.require(
            replica.machine.appliedIndex <= max(replica.commitIndex, process.commitIndex),
            "member \(member.id) has applied \(replica.machine.appliedIndex), committed is \(replica.commitIndex)")
    }

    private func holds(_ id: MemberID, index: LogIndex, term: Term) -> Bool {
        guard let member = member(id) else { return false }
        return [member.mirror, member.lostLog, member.logBeforeDamage].contains { log in
            guard let log, log.durableLast >= index else { return false }
            return index <= log.snapshotIndex || log.term(at: index) == term
        }
    }
}
