// Volumes that are rolled back, cloned or emptied.

import MoonraftRaftCore
import MoonraftReplica

extension Simulation {
    /// Some members return to an earlier state. The others run on, are cut off, or are down for a while.
    func rollBack(count: Int) {
        let all = current.shuffled(using: &faultRandom)
        let victims = Array(all.prefix(count))
        let others = Array(all.dropFirst(count))
        let volumes = victims.map(Volume.init)
        // A member that lags can form a majority with one that has forgotten the same writes.
        let lagging = count == 1 ? Array(others.prefix(all.count / 2)) : []
        let knowing = Array(others.dropFirst(lagging.count))
        if faultRandom.chance(600) { hold(lagging) }
        awaitWrite()
        pass(timeouts: 0...8)
        allowForks()
        let partition = faultRandom.chance(400) ? separate(knowing) : nil
        if faultRandom.chance(600) { hold(knowing) }
        for volume in volumes { attach(volume, to: volume.owner) }
        release(victims + lagging)
        if faultRandom.chance(400) { return returnDuringElection(knowing, after: partition) }
        pass(timeouts: 0...12)
        release(knowing)
        if let partition { endFault(partition) }
    }

    /// The members with the later state return at the moment when the others have elected a leader. It has committed nothing,
    /// so its Hello shows no conflict.
    private func returnDuringElection(_ knowing: [SimulatedMember], after partition: FaultEnd?) {
        let others = current.filter { other in !knowing.contains { $0 === other } }
        let end = now + 10 * knobs.electionTimeout
        while now < end, !others.contains(where: { $0.process?.replica.role == .leader }), step() {}
        let followers = others.filter { $0.process?.replica.role != .leader }
        hold(followers)
        release(knowing)
        if let partition { endFault(partition) }
        pass(timeouts: 1...4)
        release(followers)
    }

    /// The first member returns to the time when it was alone.
    func rollBackBeforeGrowth() {
        let volume = Volume(of: current[0])
        guard grow() else { return }
        pass(timeouts: 0...5)
        allowForks()
        let member = volume.owner
        attach(volume, to: member)
        let partition = faultRandom.chance(400) ? separate([member]) : nil
        let isTold = current.contains { listener(at: $0.address) != nil && canTalk($0.address, member.address) }
        release([member])
        member.process?.isOutgrown = isTold
        pass(timeouts: 0...12)
        if let partition { endFault(partition) }
    }

    /// A machine gets a copy of another machine's volume. `start` checks that no process runs with it.
    func cloneVolume() {
        let all = current.shuffled(using: &faultRandom)
        attach(Volume(of: all[0]), to: all[1])
        release([all[1]])
        // A pod sets the copy aside. Nothing says what it holds, so it must also survive the next one.
        guard !pods.isEmpty, awaitCluster(of: wantedSize), let again = pod(at: all[1].address)?.member else { return }
        let kept = pod(of: again)?.setAside ?? []
        attach(Volume(of: all[0]), to: again)
        pod(of: again)?.setAside = kept
        release([again])
    }

    /// Any number of members but one lose their volumes. If that was a majority, the operator may force a survivor.
    func emptyVolumes() {
        let all = current.shuffled(using: &faultRandom)
        let count = faultRandom.within(1...all.count - 1)
        allowForks()
        if faultRandom.chance(500) { hold(all.dropFirst(count)) }
        for member in all.prefix(count) { empty(member) }
        pass(timeouts: 0...15)
        if count > all.count / 2, all[count].fate == .alive, faultRandom.chance(600) { force(all[count]) }
        release(all.dropFirst(count))
    }

    /// A static member starts again with its settings, and a pod asks to join.
    func empty(_ member: SimulatedMember) {
        guard pods.isEmpty else { return wipe(member.address) }
        install(member)
        release([member])
    }
}
