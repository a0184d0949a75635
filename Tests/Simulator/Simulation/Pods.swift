// Runs with managed membership. No operator changes the members. The wanted size changes and reaches each pod late,
// volumes are lost, and pods without a member ask the others as Sources/Server/Member/WaitingMember.swift does.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    func pod(of member: SimulatedMember) -> SimulatedPod? { pods.first { $0.member === member } }

    func pod(at address: Address) -> SimulatedPod? { pods.first { $0.address == address } }

    /// A sole member that loses its volume cannot be told from a new one, so runs have either that size or that fault.
    func resizeOrLoseVolume() {
        schedule(.resize, after: faultRandom.within(knobs.electionTimeout...12 * knobs.electionTimeout))
        if isQuiet { return }
        guard knobs.emptiesDisks, faultRandom.chance(500) else {
            wantedSize = faultRandom.pick(knobs.emptiesDisks ? [3, 4, 5] : [1, 2, 3, 5])
            return trace.write(now, "the size is now \(wantedSize)")
        }
        let pod = faultRandom.pick(pods)
        guard pods.prefix(3).contains(where: { $0 !== pod && $0.hasData }) else { return }
        trace.write(now, "p\(pod.index) loses its volume")
        faults[.emptyDisk, default: 0] += 1
        if let member = pod.member {
            member.fate = .lost
            stop(member, losesPower: true)
        }
        pod.loseVolume()
    }

    func podTurn(_ pod: SimulatedPod) {
        schedule(.podTurn(pod), after: hostRandom.within(knobs.tick...knobs.electionTimeout))
        let size = pod.wrongSize ?? wantedSize
        if pod.size != size, hostRandom.chance(300) {
            pod.size = size
            if let member = pod.member { post(.wantedMembers(pod.wanted), to: member) }
        }
        guard let member = pod.member else { return askToJoin(pod) }
        if member.fate != .alive {
            pod.member = nil
            pod.former = member.remains
        } else if let replica = member.process?.replica, replica.peerInfo.isStopping, replica.mayStop || isQuiet {
            post(.stop, to: member)
        }
    }

    private func newID() -> MemberID {
        defer { nextMember = nextMember.advanced(by: 1) }
        return nextMember
    }

    private func askToJoin(_ pod: SimulatedPod) {
        // A waiting process starts late, or ends and forgets what it has seen.
        if !isQuiet, hostRandom.chance(pod.formation == nil ? 600 : 30) { return pod.formation = nil }
        var formation =
            pod.formation
            ?? Formation(
                JoinRequest(id: newID(), peerURLs: pod.entry.peerURLs), wanted: pod.wanted,
                formerCluster: pod.former?.clusterID)
        formation.wanted = pod.wanted
        var responses: [String: Formation.Response] = [:]
        for url in formation.targets {
            responses[url] = pods.first { $0.entry.peerURLs == [url] }.map {
                response(of: $0, to: formation.request, from: pod)
            }
        }
        let id = formation.request.id
        let decision = formation.decide(responses, newID: newID)
        pod.formation = formation
        switch decision {
        case .wait: return
        case .found:
            checker.require(members.isEmpty, "p\(pod.index) founds a second cluster")
            let own = Member(id: id, name: pod.entry.name, peerURLs: pod.entry.peerURLs, clientURLs: [])
            pod.member = SimulatedMember(id: id, initialMembers: [own], address: pod.address)
        case .join(let clusterID, let listed):
            checker.require(member(id) == nil, "member \(id) gets a second data directory")
            pod.member = SimulatedMember(id: id, initialMembers: [], isLearner: true, address: pod.address)
            pod.member?.clusterID = clusterID
            pod.member?.joined = listed
        }
        trace.write(now, "p\(pod.index) becomes m\(id)")
        pod.formation = nil
        setAside(in: pod)
        if let member = pod.member {
            members.append(member)
            start(member)
        }
    }

    private func response(of pod: SimulatedPod, to request: JoinRequest, from asker: SimulatedPod) -> Formation.Response
    {
        guard canTalk(asker.address, pod.address) else { return .failed("cut") }
        if !isQuiet, hostRandom.chance(knobs.lossPerMille) { return .failed("lost") }
        if let formation = pod.formation {
            return pod.former != nil ? .removed : .empty(id: formation.request.id, wanted: formation.wanted.summary)
        }
        guard let member = pod.member, let process = member.process, !process.isPaused else { return .failed("down") }
        // Some requests arrive long after their process has ended.
        let isLate = !isQuiet && hostRandom.chance(50)
        if asker.former.map({ $0.clusterID == process.clusterID }) ?? true {
            schedule(
                .joinRequest(request, to: member.id),
                after: isLate ? 10 * knobs.electionTimeout : knobs.delay.upperBound)
        }
        let replica = process.replica
        return .member(
            clusterID: process.clusterID, members: replica.machine.members, hasLeader: replica.leader != nil,
            wanted: replica.peerInfo.wanted)
    }

    /// Whether exactly the wanted pods are members, and all of them vote.
    func hasWantedMembers(_ replica: Replica) -> Bool {
        if pods.isEmpty { return true }
        let ids = pods.prefix(wantedSize).compactMap(\.member?.id)
        return ids.count == wantedSize && pods.allSatisfy { $0.size == wantedSize }
            && replica.machine.members.count == wantedSize && Set(replica.raft.confState.voters) == Set(ids)
    }
}
