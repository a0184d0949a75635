// Connects the members' processes. Each process sends a Hello to every other one, and its messages are accepted once
// the other replica has admitted it. The transport does the same on its connections (Sources/Transport/Peering).

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// Tells a process which members to connect to.
    func connect(_ member: SimulatedMember, _ process: MemberProcess, to peers: [Member]) {
        // Members that leave through a joint configuration vote until it has been left.
        let leaving = process.replica.raft.confState.members.filter { id in !peers.contains { $0.id == id } }
        var ids = (peers.map(\.id) + leaving).filter { $0 != member.id }
        // Peers that were admitted before this member knew them stay until the log lists them.
        ids += process.links.filter { id in
            !ids.contains(id) && !process.rejectedPeers.contains(id) && knowsLaterMembership(id, than: process)
        }
        for id in ids where !process.links.contains(id) {
            schedule(.sendHello(from: member.id, run: member.run, to: id), after: hostRandom.within(knobs.delay))
        }
        process.links = ids
    }

    /// Lets processes that have lost their connection to a started process try again.
    func connectOthers(to member: SimulatedMember) {
        for other in members where other.process?.links.contains(member.id) == true {
            schedule(.sendHello(from: other.id, run: other.run, to: member.id), after: hostRandom.within(knobs.delay))
        }
    }

    /// The response of another member to a joining member that looks up the cluster.
    func lookup(for member: SimulatedMember) -> [Member] {
        let others = members.filter { $0.id != member.id && $0.process?.replica.machine.members.isEmpty == false }
        guard !others.isEmpty else { return [] }
        let known = hostRandom.pick(others).process?.replica.machine.members ?? []
        return known.contains { $0.id == member.id }
            ? known : known + [Self.describe(member.id, isLearner: member.isLearner)]
    }

    private func knowsLaterMembership(_ id: NodeID, than process: MemberProcess) -> Bool {
        member(id)?.process?.replica.peerInfo.knowsLaterMembership(than: process.replica.peerInfo) == true
    }

    /// Repeats the Hello until the process is admitted, as long as both run.
    func sendHello(from: NodeID, run: Int, to: NodeID) {
        guard let (_, sender) = process(from, run), let receiver = member(to), let process = receiver.process
        else { return }
        let peer = PeerRun(id: from, run: run)
        if process.admitted.contains(peer) || !sender.links.contains(to) { return }
        schedule(.sendHello(from: from, run: run, to: to), after: hostRandom.within(knobs.tick...knobs.electionTimeout))
        if network.isCut(from: from, to: to) || network.isCut(from: to, to: from) { return }
        // The same rule as in the transport (PeerAdmission.swift).
        let isAcceptable = process.links.contains(from) || knowsLaterMembership(from, than: process)
        if process.rejectedPeers.contains(from) || !isAcceptable { return }
        process.undecided[nextHandshake] = peer
        post(
            .receivedHello(PeerHello(peer: from, peerInfo: sender.replica.peerInfo, handshake: nextHandshake)),
            to: receiver)
        nextHandshake += 1
    }

    /// Writes a small file. The node stops after an error.
    private func save(_ member: SimulatedMember, _ write: () throws -> Void) {
        do {
            try write()
        } catch {
            trace.write(now, "m\(member.id) cannot save: \(error)")
            checker.require(member.disk.hasFailed, "member \(member.id): \(error)")
            stop(member, losesPower: hostRandom.chance(knobs.powerLossPerMille))
        }
    }

    func perform(_ effect: HandshakeEffect, _ member: SimulatedMember, _ process: MemberProcess) {
        switch effect {
        case .record(let incarnations): save(member) { try process.incarnations.save(incarnations) }
        case .saveMembership(let membership): save(member) { try process.membership.save(membership) }
        case .sendHelloAs(let peerInfo):
            // New connections get it from the replica. Existing ones are informed here.
            let peer = PeerRun(id: member.id, run: member.run)
            for other in members where other.process?.admitted.contains(peer) == true {
                if network.isCut(from: member.id, to: other.id) { continue }
                post(.receivedHello(PeerHello(peer: member.id, peerInfo: peerInfo, handshake: nil)), to: other)
            }
        case .response(let handshake, let rejection):
            guard let peer = process.undecided.removeValue(forKey: handshake) else { return }
            trace.write(now, "m\(member.id) lets m\(peer.id) in: \(rejection.map { "no, \($0.reason)" } ?? "yes")")
            guard rejection != nil else {
                process.admitted.insert(peer)
                if !process.links.contains(peer.id) {
                    process.links.append(peer.id)
                    schedule(
                        .sendHello(from: member.id, run: member.run, to: peer.id), after: hostRandom.within(knobs.delay)
                    )
                }
                return
            }
            guard let (sender, _) = self.process(peer.id, peer.run) else { return }
            let peerInfo = process.replica.peerInfo
            post(.receivedHello(PeerHello(peer: member.id, peerInfo: peerInfo, handshake: nil)), to: sender)
        case .disconnect(let id):
            guard let peer = self.member(id), process.admitted.remove(PeerRun(id: id, run: peer.run)) != nil else {
                return
            }
            schedule(.sendHello(from: id, run: peer.run, to: member.id), after: hostRandom.within(knobs.delay))
        case .leave(let reason):
            trace.write(now, "m\(member.id) leaves: \(reason)")
            member.fate = .lost
            stop(member, losesPower: false)
        }
    }
}
