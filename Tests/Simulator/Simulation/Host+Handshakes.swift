// The handshake on a new connection. The checks are those of Peering/PeerAdmission.swift, AcceptedConnection.swift and
// PeerLink.swift.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// Why an acceptor rejects a Hello, as far as that matters to the dialler.
    private enum Refusal {
        case otherCluster, removed, otherDirectory, other
    }

    func hello(of member: SimulatedMember, _ process: MemberProcess) -> PeerHello {
        var hello = PeerHello(peer: member.id, peerInfo: process.replica.peerInfo, handshake: nil)
        hello.peerURLs = [url(of: member.address)]
        return hello
    }

    /// Sends a Hello to whichever process listens at the address of member `to`.
    func dial(from: MemberID, run: Int, to: MemberID) {
        guard let (dialler, own) = process(from, run), let link = own.link(to: to), link.run == nil,
            let (acceptor, process) = listener(at: address(of: to)), canTalk(dialler.address, acceptor.address)
        else { return }
        var hello = hello(of: dialler, own)
        hello.isOfOtherCluster = own.clusterID != process.clusterID
        hello.hasOtherToken = dialler.isStaging != acceptor.isStaging
        let refusal: Refusal
        if hello.isOfOtherCluster {
            refusal = .otherCluster
        } else if process.rejectedPeers.contains(from) {
            refusal = .removed
        } else if acceptor.id != to {
            return
        } else if process.link(to: from) == nil, !hello.peerInfo.knowsLaterMembership(than: process.replica.peerInfo) {
            refusal = .other
        } else {
            hello.handshake = nextHandshake
            process.undecided[nextHandshake] = PeerRun(id: from, run: run)
            nextHandshake += 1
            link.needsHello = false
            return post(.receivedHello(hello), to: acceptor)
        }
        post(.receivedHello(hello), to: acceptor)
        refuse(refusal, PeerRun(id: from, run: run), target: to, by: acceptor, process)
    }

    /// Passes a rejection to the dialler.
    private func refuse(
        _ refusal: Refusal, _ peer: PeerRun, target: MemberID, by acceptor: SimulatedMember, _ process: MemberProcess
    ) {
        guard let (dialler, own) = self.process(peer.id, peer.run) else { return }
        var hello = hello(of: acceptor, process)
        switch refusal {
        case .otherCluster:
            hello.peer = target
            hello.isOfOtherCluster = true
            hello.hasOtherToken = dialler.isStaging != acceptor.isStaging
        case .removed:
            guard acceptor.id == target || hello.peerInfo.knowsLaterMembership(than: own.replica.peerInfo) else {
                break
            }
            own.removalReporter = past(of: process)
            hello.rejection = .removed
        case .otherDirectory: hello.rejection = .otherDirectory
        case .other: break
        }
        post(.receivedHello(hello), to: dialler)
    }

    /// Opens a connection that the acceptor's replica has admitted.
    private func welcome(_ peer: PeerRun, by acceptor: SimulatedMember, _ process: MemberProcess) {
        process.admitted.insert(peer)
        addLink(to: peer.id, acceptor, process)
        guard let (dialler, own) = self.process(peer.id, peer.run), let link = own.link(to: acceptor.id) else { return }
        link.run = acceptor.run
        link.heardAt = now
        post(.reachable(acceptor.id), to: dialler)
        resendHello(on: link, dialler, own)
    }

    /// The response of another member to a joining member that looks up the cluster.
    func lookup(for member: SimulatedMember) -> [Member] {
        let others = members.filter { $0.id != member.id && $0.process?.replica.machine.members.isEmpty == false }
        guard !others.isEmpty else { return [] }
        let known = hostRandom.pick(others).process?.replica.machine.members ?? []
        return known.contains { $0.id == member.id }
            ? known : known + [Self.describe(member.id, isLearner: member.isLearner)]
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
        case .sendHelloAs:
            for link in process.links {
                link.needsHello = true
                resendHello(on: link, member, process)
            }
        case .response(let handshake, let rejection):
            guard let peer = process.undecided.removeValue(forKey: handshake) else { return }
            trace.write(now, "m\(member.id) lets m\(peer.id) in: \(rejection.map { "no, \($0.reason)" } ?? "yes")")
            guard let rejection else { return welcome(peer, by: member, process) }
            refuse(
                rejection.reason == .otherDirectory ? .otherDirectory : .other, peer, target: member.id, by: member,
                process)
        case .disconnect(let id):
            if let peer = self.member(id) { process.admitted.remove(PeerRun(id: id, run: peer.run)) }
        case .leave(let reason):
            trace.write(now, "m\(member.id) leaves: \(reason)")
            if reason.hasSuffix("has applied its removal") {
                marks.add(.toldOfRemoval)
                checkRemoval(of: member, process)
                return evict(member, process, as: .removed)
            }
            marks.add(message: reason)
            checkLeave(of: member, process)
            evict(member, process, as: .lost)
        }
    }
}
