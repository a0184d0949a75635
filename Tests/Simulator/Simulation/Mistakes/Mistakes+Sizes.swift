// Sizes of a cluster with managed membership. None of these mistakes may cost a write, so `Checker` stays in force.

import MoonraftRaftCore
import MoonraftReplica

extension Simulation {
    /// Two of five files have a smaller size, while two other members are down. The cluster must keep its voters.
    func setWrongSizes() {
        // A late request to join would make the leader replace a member that is down.
        pass(timeouts: 16...16)
        guard awaitCluster(of: 5) else { return }
        let all = current
        let size = faultRandom.within(1...2)
        for pod in pods.prefix(2) { pod.wrongSize = size }
        pass(timeouts: 0...5)
        let victims = all.dropFirst(2).shuffled(using: &faultRandom).prefix(2)
        hold(victims)
        let hasShrunk = wait(atMost: 25 * knobs.electionTimeout) {
            all.contains {
                $0.process?.replica.machine.removedMembers.contains { id in all.contains { $0.id == id } } == true
            }
        }
        checker.require(!hasShrunk, "the cluster shrinks, although only two of five members have the size \(size)")
        release(victims)
        for pod in pods { pod.wrongSize = nil }
    }

    /// The member that stays has a damaged record, which no read and no scrub finds.
    func damageBeforeShrink() {
        pass(timeouts: 3...6)
        let first = current[0]
        first.backend.state.damaged = first.backend.state.records.prefix(1).map(\.revision)
        trace.write(now, "operator: m\(first.id) is damaged, and the size is now 1")
        wantedSize = 1
        wait { current.count == 1 }
    }

    /// The cluster shrinks and grows twice. Each member that joins again is restarted before its snapshot has arrived.
    func restartWhileJoining() {
        for _ in 0..<2 {
            wantedSize = knobs.initialMembers - 1
            guard awaitCluster(of: wantedSize) else { return }
            let pod = pods[wantedSize]
            wantedSize += 1
            holdsTransfers = true
            wait { pod.member?.isLearner == true && pod.member?.isRunning == true }
            if let member = pod.member {
                hold([member])
                release([member])
            }
            holdsTransfers = false
            guard awaitCluster(of: wantedSize) else { return }
        }
    }
}
