// Nothing automatic gives up, deletes or overwrites a copy that may be the last good one.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// A member that has a leader leaves only because the operator has changed its directory, or because its side has conceded.
    func checkLeave(of member: SimulatedMember, _ process: MemberProcess) {
        checker.require(
            member.isTampered || member.isEmptied || process.replica.leader == nil
                || process.replica.machine.hasConceded,
            "member \(member.id) gives up its data, although its side has a leader")
    }

    /// A member does not mistake another lineage for its own when that lineage reports its removal.
    func checkRemoval(of member: SimulatedMember, _ process: MemberProcess) {
        checker.require(
            process.removalReporter.map(past(of: process).diverges) != true,
            "member \(member.id) gives up its data on the word of another lineage")
    }

    /// A snapshot takes away no acknowledged write, and a repair replaces no right record by a wrong one.
    func checkInstallation(of state: BackendState, on member: SimulatedMember, _ process: MemberProcess) {
        guard mistake != nil else { return }
        if let write = ledger.write(in: past(of: process), missingFrom: Past(state)) {
            checker.fail("a snapshot deletes the acknowledged \(write) on member \(member.id)")
        }
        let old = member.backend.state
        guard process.replica.isRepairing, !old.needsRepair, let wrong = state.wrongRecord, old.wrongRecord == nil
        else { return }
        checker.fail("a repair replaces the right record \(wrong) of member \(member.id) by a wrong one")
    }

    /// A directory is deleted only if it is empty, or if the one that is kept has everything that it has.
    func checkDeletion(of copy: Remains, keeping kept: Remains?, in pod: SimulatedPod) {
        checker.require(
            copy.appliedIndex <= kept?.appliedIndex ?? 0 && (kept?.past ?? Past([])).continues(copy.past),
            "p\(pod.index) deletes a copy with entry \(copy.appliedIndex), and keeps one with entry \(kept?.appliedIndex ?? 0)"
        )
    }

    /// A shrink never leaves a damaged database as the only one.
    func checkLastCopy(_ member: SimulatedMember, _ process: MemberProcess) {
        checker.require(
            !process.replica.isSoleVoter || member.backend.state.damaged.isEmpty,
            "member \(member.id) is the last voter, and its database is damaged")
    }

    /// An alarm tells of acknowledged writes that the serving lineage lacks, if a member that runs has them. A restore drops
    /// writes on purpose.
    func checkLostWritesAreReported(by leader: SimulatedMember, _ process: MemberProcess) {
        guard !process.replica.machine.alarms.contains(where: { $0.type == .otherLineage }) else { return }
        let served = past(of: process)
        for member in members
        where member.backend.state.revisionBeforeRestore == leader.backend.state.revisionBeforeRestore {
            guard let copy = member.process.map(past) ?? member.remains?.past,
                let write = ledger.write(in: copy, missingFrom: served)
            else { continue }
            return checker.fail("no alarm says that member \(member.id) has the acknowledged \(write): \(restReport)")
        }
    }

    /// No copy stays wrong beside a right one, unless an alarm says so.
    func checkWrongCopiesAreReported() {
        let running = members.filter(\.isRunning)
        let wrong = running.filter { $0.backend.state.wrongRecord != nil }
        guard !wrong.isEmpty, wrong.count < running.count else { return }
        checker.require(
            hasCorruptAlarm, "members \(wrong.map(\.id)) have a wrong record, and no alarm says so: \(restReport)")
    }

    var hasCorruptAlarm: Bool { members.contains { $0.process?.replica.machine.hasCorruptAlarm == true } }
}
