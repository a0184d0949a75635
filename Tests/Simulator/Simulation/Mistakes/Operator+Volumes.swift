// What an operator can do to the volume of a machine.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

extension Simulation {
    /// A restore with another token gives each member the id `restoredIDs + address`.
    static let restoredIDs: UInt64 = 1 << 32

    /// Stops the process at an address, and deletes all data there.
    func wipe(_ address: Address) {
        trace.write(now, "operator: the volume of machine \(address) is replaced")
        for member in members where member.address == address {
            member.fate = .lost
            if member.isRunning { stop(member, losesPower: true) }
            member.emptyDisk()
            member.remains = nil
        }
        pod(at: address)?.loseVolume()
    }

    /// Empties a machine for a member, which stays down until it is released.
    func install(_ member: SimulatedMember) {
        wipe(member.address)
        if self.member(member.id) == nil { members.append(member) }
        member.fate = .alive
        member.isHeldDown = true
        member.isTampered = true
        pod(at: member.address)?.member = member
    }

    /// Puts a copy of a volume on a member's machine.
    func attach(_ volume: Volume, to member: SimulatedMember) {
        install(member)
        member.disk = volume.disk.copy()
        member.backend.state = volume.state
        member.snapshots = volume.snapshots
        member.mirror = volume.mirror
    }

    /// Makes a member the only one of its cluster, as Node/ForceNewCluster.swift does.
    func force(_ member: SimulatedMember) {
        trace.write(now, "operator: m\(member.id) is forced")
        hold([member])
        member.disk.fault = nil
        do {
            let meta = member.backend.state.meta
            let opened = try OpenedLog(
                disk: member.disk, directory: Self.walDirectory, memberDirectory: "/", configuration: walConfiguration,
                applied: WALSnapshot(index: meta.appliedIndex, term: meta.appliedTerm), keepFrom: meta.appliedIndex,
                discardsDamage: true)
            let log = opened.wal
            try log.close()
            if log.snapshot.index > meta.appliedIndex {
                _ = try SimulatedRecoveryHost(member: member).installSnapshot(
                    index: log.snapshot.index, term: log.snapshot.term)
            }
            let forced = ForcedCluster(
                member.backend.state.meta, members: member.backend.state.members, survivor: settings(of: member),
                lastIndex: log.lastIndex, hasLostEntries: opened.loss != nil, keepsRevision: false,
                id: hostRandom.next(),
                time: wallClockMicroseconds)
            member.backend.state.apply(forced.changes)
            member.isTampered = true
        } catch {
            checker.fail("member \(member.id) cannot be forced: \(error)")
        }
    }

    /// Restores a backup on some machines, as Snapshots/SnapshotRestore.swift does on each.
    ///
    /// - Parameters:
    ///   - named: the machines of all members of the new cluster.
    ///   - keepsToken: whether the members get the ids of the first bootstrap. The cluster does if all are named.
    /// - Returns: the new members. They are down.
    func restore(_ backup: BackendState, on addresses: [Address], naming named: [Address], keepsToken: Bool)
        -> [SimulatedMember]
    {
        trace.write(now, "operator: a backup at entry \(backup.appliedIndex) is restored on \(addresses)")
        let voters = named.map { address in
            Member(
                id: MemberID(address + (keepsToken ? 0 : Self.restoredIDs)), name: "", peerURLs: [url(of: address)],
                clientURLs: [])
        }
        var meta = backup.meta
        meta.appliedIndex = RaftLog.bootstrap.snapshotIndex
        meta.appliedTerm = RaftLog.bootstrap.snapshotTerm
        meta.raiseRevisionByClock(memberCount: voters.count, time: wallClockMicroseconds)
        meta.begin(meta.lineage.restored(at: backup.appliedIndex), members: voters)
        var state = backup
        state.revisionBeforeRestore = ledger.highestRevision
        for bucket in [StateBucket.members, .membersRemoved, .alarm] { state.clear(bucket) }
        state.apply(voters.map(StoredState.member) + meta.changes)
        return zip(named, voters).filter { addresses.contains($0.0) }.map { address, voter in
            let member = member(voter.id) ?? SimulatedMember(id: voter.id, initialMembers: voters, address: address)
            install(member)
            member.clusterID = keepsToken && named.count == knobs.initialMembers ? 1 : 2
            member.backend.state = state
            do {
                try member.createLog(
                    walConfiguration, salt: hostRandom.next(),
                    term: RestoredTerm.after(backup.appliedTerm, at: wallClockMicroseconds))
            } catch {
                checker.fail("member \(member.id) cannot be restored: \(error)")
            }
            return member
        }
    }
}

extension SimulatedMember {
    /// Creates the log of a restored member, which begins after the applied entry of its backend.
    fileprivate func createLog(_ configuration: WALConfiguration, salt: UInt64, term: Term) throws {
        let base = WALSnapshot(index: backend.state.appliedIndex, term: backend.state.appliedTerm)
        let log = try WAL.create(
            disk: disk, directory: Simulation.walDirectory, configuration: configuration,
            metadata: WALMetadata(clusterID: clusterID, memberID: id, salt: salt), base: base)
        try log.append(hardState: WALHardState(term: term, commit: base.index)) { () throws(WALError) in }
        try log.close()
    }
}
