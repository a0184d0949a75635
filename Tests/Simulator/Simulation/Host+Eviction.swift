// The end of a member that cannot go on with its data directory. A static member stays down. With managed membership, its
// pod joins again and keeps the old files (moonraft/Rejoining.swift, Node/RemovedMember.swift).

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    func evict(_ member: SimulatedMember, _ process: MemberProcess, as fate: SimulatedMember.Fate) {
        let replica = process.replica
        let isEmpty = replica.lastIndex == 0 && replica.machine.appliedIndex == 0
        let lineage = replica.isDamaged ? nil : isEmpty ? LineageSummary() : replica.lineageSummary
        member.remains = Remains(
            clusterID: process.clusterID, lineage: lineage, appliedIndex: replica.machine.appliedIndex,
            past: past(of: process))
        member.fate = fate
        stop(member, losesPower: false)
    }

    /// Gives up a data directory that recovery has rejected.
    func giveUpDirectory(of member: SimulatedMember) {
        let state = member.backend.state
        member.remains = Remains(
            clusterID: member.clusterID, lineage: nil, appliedIndex: state.appliedIndex, past: Past(state))
        member.fate = .lost
    }

    /// Handles a replica that stops its process. After a rollback, it does so when it learns of lost entries or votes.
    func stopsItself(_ member: SimulatedMember, because reason: String) {
        guard strict == nil, reason.contains("older copy") else {
            return checker.fail("member \(member.id) stops itself: \(reason)")
        }
        trace.write(now, "m\(member.id) stops itself: \(reason)")
        marks.add(message: reason)
        // An init system starts it again, until it gives up.
        if isQuiet || hostRandom.chance(300), pods.isEmpty { member.fate = .lost }
        stop(member, losesPower: false)
        schedule(.endFault(.restart(member.id)), after: second)
    }

    /// Moves the old data of a pod out of the way of its new member.
    func setAside(in pod: SimulatedPod) {
        guard let present = pod.former.take() else { return }
        let earlier = pod.setAside.last
        switch SetAside(
            present: present.lineage, earlier: earlier?.clusterID == present.clusterID ? earlier?.lineage : nil)
        {
        case .discard:
            marks.add(.emptyCopyDiscarded)
            return checkDeletion(of: present, keeping: nil, in: pod)
        case .replaceEarlier:
            marks.add(.earlierCopyReplaced)
            if let earlier = pod.setAside.popLast() { checkDeletion(of: earlier, keeping: present, in: pod) }
        case .keepBoth: if earlier != nil { marks.add(.bothCopiesKept) }
        }
        pod.setAside.append(present)
    }
}
