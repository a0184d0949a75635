// Damage that no checksum shows, a disk that does not respond, and a change of the membership during a repair.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// One member has another value than the others.
    func divergeSilently() {
        pass(timeouts: 0...10)
        let victim = faultRandom.pick(current)
        falsify(victim)
        release([victim])
    }

    /// The wrong copy repairs a second member while the only right one is down.
    func copyDivergence() {
        pass(timeouts: 3...10)
        let all = current.shuffled(using: &faultRandom)
        guard all.count == 3 else { return }
        hold(all.prefix(1))
        awaitWrite()
        falsify(all[1])
        hold([all[2]])
        all[2].loseDatabase()
        release(all.dropFirst())
        wait { all[2].backend.state.wrongRecord != nil }
        release(all.prefix(1))
    }

    /// Stops a member, and changes a value in its database together with the checksum.
    private func falsify(_ member: SimulatedMember) {
        allowForks()
        hold([member])
        member.backend.state.falsifyFirstRecord()
        trace.write(now, "m\(member.id) has a wrong record")
    }

    /// The log of a member, often the leader, is not written for longer than a request may take.
    func stallDisk() {
        let victim = faultRandom.chance(400) ? servingLeader ?? current[0] : faultRandom.pick(current)
        let time = knobs.requestTimeout + faultRandom.within(3...15) * knobs.electionTimeout
        victim.stalledUntil = now + time
        trace.write(now, "m\(victim.id) has a stalled disk")
        pass(time)
    }

    /// A learner is added while a member waits for its repair. Then the leader is lost, and only that member has the last entries.
    func growDuringRepair() {
        guard wait(until: { servingLeader != nil }), let leader = servingLeader else { return }
        let followers = current.filter { $0 !== leader }.shuffled(using: &faultRandom)
        let damaged = followers[0]
        holdsTransfers = true
        damaged.backend.state.damaged = damaged.backend.state.records.prefix(1).map(\.revision)
        scrub(damaged)
        let learner = newMember(isLearner: true)
        guard change(.add(learner), until: { $0.contains(learner.id) }) else { return }
        pass(timeouts: 1...2)
        hold([followers[1]])
        // Without the leader, the other follower must have an intact database. It must need no snapshot either, because a
        // damaged member cannot send one.
        guard awaitWrite(), !followers[1].backend.state.needsRepair,
            followers[1].mirror.durableLast >= damaged.process?.replica.raft.log.snapshotIndex ?? 0
        else { return }
        hold([leader])
        leader.fate = .lost
        release([followers[1]])
    }
}
