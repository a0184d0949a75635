// Who may serve. After a mistake of the operator there may be several lineages, and `Checker` no longer applies. The rules
// in this directory hold even then, and are checked in every run.

import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// The writes that a process has applied.
    func past(of process: MemberProcess) -> Past {
        let store = process.replica.machine.store
        return Past(
            ledger.sent.compactMap { operation in
                withUnsafeBytes(of: operation.bigEndian) { store.metadata(of: $0) }
                    .map { Past.Write(operation: operation, revision: $0.modRevision) }
            })
    }

    /// A restore hands out no revision that was used before it, and every revision is exact in JSON.
    func checkWrite(_ operation: Operation, revision: Int64, on member: SimulatedMember) {
        let used = member.backend.state.revisionBeforeRestore
        checker.require(
            revision > used && revision < 100_000_000_000_000,
            "member \(member.id) acknowledges revision \(revision); revisions up to \(used) were used before its restore"
        )
        ledger.acknowledge(operation, revision: revision)
    }

    /// A member that answers a linearizable read has the lineage of its leader.
    func checkRead(on member: SimulatedMember, _ process: MemberProcess) {
        guard mistake != nil, process.replica.serving == .yes, let id = process.replica.leader,
            let leader = self.member(id),
            let other = leader.process, other.replica.term == process.replica.term,
            process.admitted.contains(PeerRun(id: id, run: leader.run))
        else { return }
        checker.require(
            !past(of: process).diverges(from: past(of: other)),
            "member \(member.id) answers a linearizable read, but has another lineage than its leader \(id)")
    }

    /// Notes an append that contradicts the committed entries of its receiver.
    func noteContradiction(in message: Message, for member: SimulatedMember, _ process: MemberProcess) {
        guard strict == nil, case .append(let request) = message.body else { return }
        let entries = [(request.previousIndex, request.previousTerm)] + request.entries.map { ($0.index, $0.term) }
        let other = entries.first { index, term in
            index <= process.replica.commitIndex && member.mirror.term(at: index).map { $0 != term } == true
        }
        if let (index, _) = other { process.contradiction = (message.from, message.term, index) }
    }

    /// A member does not acknowledge an entry in whose place it has committed another one.
    func checkAcknowledgement(_ message: Message, by process: MemberProcess) {
        guard let (leader, term, index) = process.contradiction, message.to == leader, message.term == term,
            case .appendResponse(.accepted(let match)) = message.body
        else { return }
        checker.require(
            match < index, "member \(message.from) acknowledges entry \(match), but has another entry at \(index)")
    }

    /// A side that has conceded changes no members, and an outdated sole voter does not elect itself.
    func checkLeader(_ member: SimulatedMember, _ process: MemberProcess, _ effects: Effects) {
        let replica = process.replica
        guard replica.role == .leader else { return }
        checker.require(
            !process.isOutgrown, "member \(member.id) leads alone, although a peer has told it of a later state")
        guard process.hasConceded, effects.persist?.entries.contains(where: { $0.kind == .configChange }) == true else {
            return
        }
        checker.require(
            replica.serving != .otherLineage, "member \(member.id) has conceded, and changes the membership")
    }

    /// A member whose disk does not respond stops serving within the time of a request, if it cannot store what
    /// is committed. Call it after a turn.
    func checkStall(of member: SimulatedMember, _ process: MemberProcess) {
        let replica = process.replica
        guard let since = process.stalledSince, now < member.stalledUntil,
            clock(process) > process.clock.uptime(at: since) + knobs.requestTimeout + 2 * knobs.tick,
            !replica.isSoleVoter, replica.commitIndex > min(replica.machine.appliedIndex, replica.raft.log.stableIndex)
        else { return }
        if replica.serving == .stalled { marks.add(.stalled) }
        checker.require(
            replica.serving != .yes, "member \(member.id) serves, although its disk has stalled since \(since) ns")
    }

    /// Of two lineages at most one serves. It applies once they have had time to meet.
    func checkOneLineageServes() {
        let serving = members.compactMap { member in
            member.servesClients
                ? member.process.map { (id: member.id, hasLeader: $0.replica.leader != nil, past: past(of: $0)) } : nil
        }
        for one in serving where one.hasLeader {
            guard let other = serving.first(where: { $0.past.diverges(from: one.past) }) else { continue }
            return checker.fail("members \(one.id) and \(other.id) serve different lineages: \(restReport)")
        }
    }
}
