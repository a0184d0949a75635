// Restores and forced new clusters while the old cluster is still there.

import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// A backup is restored on the first machines, and the next one may be emptied. The others go on.
    func restoreBesideCluster() {
        let all = current
        let backup = faultRandom.pick(all).backend.state
        pass(timeouts: 0...8)
        allowForks()
        let count = pods.isEmpty ? faultRandom.within(1...all.count - 1) : 1
        let group = Array(all.prefix(count + faultRandom.below(2)))
        let partition = faultRandom.chance(400) ? separate(group) : nil
        // A static restore names all members, or only the machines that it is run on.
        let namesAll = pods.isEmpty && faultRandom.chance(500)
        let machines = all.prefix(count).map(\.address)
        release(
            restore(backup, on: machines, naming: namesAll ? all.map(\.address) : machines, keepsToken: pods.isEmpty))
        if group.count > count { empty(group[count]) }
        pass(timeouts: 5...30)
        if let partition { endFault(partition) }
        // The operator may settle the matter by stopping the old cluster.
        guard faultRandom.chance(300) else { return }
        pass(timeouts: 5...10)
        for member in all.dropFirst(group.count) { wipe(member.address) }
    }

    /// A backup is restored with another token on the machine of a member. Neither cluster may stop the other.
    func stagingBesideCluster() {
        let address = faultRandom.pick(current).address
        let backup = faultRandom.pick(current).backend.state
        allowForks()
        let staging = restore(backup, on: [address], naming: [address], keepsToken: false)
        for member in staging { member.isStaging = true }
        release(staging)
        let hasStopped = wait(atMost: 30 * knobs.electionTimeout) {
            members.contains { $0.process?.replica.serving == .otherLineage }
        }
        checker.require(!hasStopped, "a member stops for a cluster with another token: \(restReport)")
        wipe(address)
    }

    /// All members fail, and clients write to a forced survivor. The others return and elect a leader before they reach it.
    /// The survivor must go on, and a side that has conceded must not serve again when the survivor is silent.
    func oldMajorityReturns() {
        let all = current.shuffled(using: &faultRandom)
        let survivor = all[0]
        let old = all.dropFirst()
        hold(all)
        allowForks()
        // The operator may first have tried another survivor.
        if faultRandom.chance(300), let abandoned = old.first {
            force(abandoned)
            release([abandoned])
            guard awaitWrite() else { return }
            hold([abandoned])
        }
        // The times of writes are known to the second.
        pass(2 * second)
        force(survivor)
        release([survivor])
        guard awaitWrite() else { return }
        ledger.isReadOnly = true
        defer { ledger.isReadOnly = false }
        pass(2 * knobs.requestTimeout)
        let partition = separate([survivor])
        release(old)
        pass(timeouts: 3...10)
        endFault(partition)
        // A fault may take its leader away. Until the next election, it then rightly stops its own reads.
        let hasStopped = wait(atMost: 20 * knobs.electionTimeout) {
            survivor.process?.replica.serving == .otherLineage && survivor.process?.replica.leader != nil
        }
        checker.require(!hasStopped, "old members without a new write undo a recovery: \(restReport)")
        let conceded = old.filter { $0.backend.state.meta.lineage.concededTo != nil }
        hold([survivor])
        let servesAgain = wait(atMost: 15 * second) { conceded.contains(where: \.servesClients) }
        checker.require(!servesAgain, "silence ends a concession: \(restReport)")
        release([survivor])
    }

    /// A backup is restored with the same token on a spare machine, and gets a write. The cluster has had none since the backup,
    /// but it has run with all its members, and must go on, also after a rolling restart.
    func copyBesideIdleCluster() {
        endAllFaults()
        ledger.isReadOnly = true
        defer { ledger.isReadOnly = false }
        pass(2 * knobs.requestTimeout + 20 * knobs.electionTimeout)
        guard awaitCluster(of: wantedSize), let backup = servingLeader?.backend.state else { return }
        let originals = current
        let spare = Address(wantedSize + 1)
        guard !originals.contains(where: { $0.address >= spare }) else { return }
        allowForks()
        let copy = restore(backup, on: [spare], naming: [spare], keepsToken: false)[0]
        defer { wipe(spare) }
        guard case .heal(let routes) = separate([copy]) else { return }
        release([copy])
        if wait(until: { copy.servesClients && copy.process?.replica.role == .leader }) {
            issue(.put(key: Past.key(of: nextOperation), value: [1], lease: 0), client: nil, to: copy, by: "root")
        }
        pass(timeouts: 2...5)
        if originals.count >= 3, faultRandom.chance(500) {
            for member in originals {
                hold([member])
                pass(timeouts: 1...6)
                release([member])
                guard wait(until: { originals.allSatisfy(\.servesClients) }) else { return }
                pass(timeouts: 5...8)
            }
        }
        for route in routes { network.heal(from: route.from, to: route.to) }
        let hasStopped = wait(atMost: 20 * knobs.electionTimeout) {
            // The copy dials the cluster, as it does if its list names these machines.
            if var hello = copy.process.map({ self.hello(of: copy, $0) }) {
                hello.isOfOtherCluster = true
                post(.receivedHello(hello), to: faultRandom.pick(originals))
            }
            return originals.contains { $0.process?.replica.serving == .otherLineage }
        }
        checker.require(!hasStopped, "a copy stops the cluster that it was made from: \(restReport)")
        if copy.backend.state.meta.lineage.concededTo != nil { marks.add(.copyConceded) }
    }

    /// The whole cluster is restored twice from one backup.
    func restoreTwice() {
        let backup = faultRandom.pick(current).backend.state
        let all = current.map(\.address)
        let machines = pods.isEmpty || faultRandom.chance(500) ? all : [1]
        let keepsToken = pods.isEmpty && faultRandom.chance(500)
        for _ in 0..<2 {
            pass(timeouts: 1...5)
            allowForks()
            for address in all { wipe(address) }
            release(restore(backup, on: machines, naming: machines, keepsToken: keepsToken))
            awaitWrite(timeouts: 40)
        }
    }

    /// The operator is cut off with a minority, believes the others lost, and forces a new cluster. They may run or be down.
    func forceInPartition() {
        let all = current.shuffled(using: &faultRandom)
        let minority = Array(all.prefix(faultRandom.within(1...all.count / 2)))
        let partition = separate(minority)
        pass(timeouts: 0...6)
        let stopped = faultRandom.chance(400) ? Array(all.suffix(all.count / 2 + 1)) : []
        hold(stopped)
        guard minority[0].fate == .alive else { return }
        allowForks()
        force(minority[0])
        release(minority.prefix(1))
        pass(timeouts: 3...20)
        endFault(partition)
        for member in stopped {
            pass(timeouts: 0...8)
            release([member])
        }
    }
}
