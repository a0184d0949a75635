// The connections between processes, as in Sources/Core/Peering. Each process dials the address of every member that
// it knows and sends a Hello. Its messages are accepted once the other replica has admitted it.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// A connection across a cut breaks after this many election timeouts, when its pings get no response.
    private static let pingTimeouts: UInt64 = 5

    /// Tells a process which members to connect to.
    func connect(_ member: SimulatedMember, _ process: MemberProcess, to peers: [Member]) {
        // Members that leave through a joint configuration vote until it has been left.
        var ids = (peers.map(\.id) + process.replica.raft.confState.members).filter { $0 != member.id }
        // Peers that were admitted before this member knew them stay until the log lists them.
        ids += process.links.map(\.peer).filter { id in
            !process.rejectedPeers.contains(id)
                && self.member(id)?.process?.replica.peerInfo.knowsLaterMembership(than: process.replica.peerInfo)
                    == true
        }
        process.links.removeAll { !ids.contains($0.peer) }
        for id in ids { addLink(to: id, member, process) }
    }

    func addLink(to peer: MemberID, _ member: SimulatedMember, _ process: MemberProcess) {
        guard process.link(to: peer) == nil else { return }
        process.links.append(SimulatedLink(peer: peer))
        post(.unreachable(peer), to: member)
        schedule(.dial(from: member.id, run: member.run, to: peer), after: hostRandom.within(knobs.delay))
    }

    /// Lets the other processes dial a process that has just started.
    func connectOthers(to member: SimulatedMember) {
        for other in members where other.process?.link(to: member.id) != nil {
            schedule(.dial(from: other.id, run: other.run, to: member.id), after: hostRandom.within(knobs.delay))
        }
    }

    /// Notices broken connections and dials again, as long as the process runs.
    func checkLinks(_ id: MemberID, _ run: Int) {
        guard let (member, process) = process(id, run) else { return }
        schedule(.checkLinks(id, run: run), after: hostRandom.within(knobs.tick...knobs.electionTimeout))
        if !process.isPaused { SimulatedRanking.feed(member, process, in: self) }
        for link in process.links where member.process === process && !process.isPaused {
            if isBroken(link, of: member) { close(link, of: member) }
            resendHello(on: link, member, process)
            dial(from: id, run: run, to: link.peer)
        }
    }

    private func isBroken(_ link: SimulatedLink, of member: SimulatedMember) -> Bool {
        guard let run = link.run else { return false }
        guard canTalk(member.address, address(of: link.peer)) else {
            return now > link.heardAt + Self.pingTimeouts * knobs.electionTimeout
        }
        link.heardAt = now
        guard let (_, acceptor) = process(link.peer, run) else { return true }
        return !acceptor.admitted.contains(PeerRun(id: member.id, run: member.run))
            || acceptor.rejectedPeers.contains(member.id)
    }

    func close(_ link: SimulatedLink, of member: SimulatedMember) {
        guard let run = link.run.take() else { return }
        process(link.peer, run)?.1.admitted.remove(PeerRun(id: member.id, run: member.run))
        post(.unreachable(link.peer), to: member)
    }

    /// Sends the pending Hello of an open connection. It arrives before any later message.
    func resendHello(on link: SimulatedLink, _ member: SimulatedMember, _ process: MemberProcess) {
        guard link.needsHello, let run = link.run, let (acceptor, _) = self.process(link.peer, run),
            !network.isCut(from: member.address, to: acceptor.address)
        else { return }
        link.needsHello = false
        post(.receivedHello(hello(of: member, process)), to: acceptor)
    }

    // MARK: Addresses

    /// A member that has never started is expected at the address in its id.
    func address(of id: MemberID) -> Address { member(id)?.address ?? id.rawValue % Self.restoredIDs }

    /// The member whose process listens at an address.
    func listener(at address: Address) -> (SimulatedMember, MemberProcess)? {
        guard let member = members.last(where: { $0.address == address && $0.isRunning }), let process = member.process,
            !process.isPaused
        else { return nil }
        return (member, process)
    }

    func canTalk(_ one: Address, _ other: Address) -> Bool {
        !network.isCut(from: one, to: other) && !network.isCut(from: other, to: one)
    }
}
