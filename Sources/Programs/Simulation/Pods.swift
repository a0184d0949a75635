// Runs with managed membership. No operator changes the members. The wanted size changes and reaches each pod late,
// volumes are lost, and pods without a member ask the others as Sources/Programs/moonraft/WaitingMember.swift does.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// A name, an address and a volume, which one member after the other uses.
final class SimulatedPod {
    static let count = 5

    let index: Int
    /// The size in this pod's copy of the configuration.
    var size: Int
    /// Nil while the pod waits to join.
    var member: SimulatedMember?
    /// Whether its volume holds the data of a removed member.
    var isRemoved = false
    /// Nil unless a waiting process runs.
    var formation: Formation?

    init(index: Int, size: Int) {
        self.index = index
        self.size = size
    }

    static func entry(_ index: Int) -> WantedMembers.Entry { .init(name: "p\(index)", peerURLs: ["http://p\(index)"]) }

    var entry: WantedMembers.Entry { Self.entry(index) }
    var wanted: WantedMembers { WantedMembers((0..<size).map(Self.entry), spares: (size..<Self.count).map(Self.entry)) }
    var hasData: Bool { member != nil || isRemoved }
}

extension Simulation {
    func pod(of member: SimulatedMember) -> SimulatedPod? { pods.first { $0.member === member } }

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
        (pod.member, pod.isRemoved, pod.formation) = (nil, false, nil)
    }

    func podTurn(_ pod: SimulatedPod) {
        schedule(.podTurn(pod), after: hostRandom.within(knobs.tick...knobs.electionTimeout))
        if pod.size != wantedSize, hostRandom.chance(300) {
            pod.size = wantedSize
            if let member = pod.member { post(.wantedMembers(pod.wanted), to: member) }
        }
        guard let member = pod.member else { return askToJoin(pod) }
        // The transport delivers a Hello that a cut has held up. The simulated network drops it.
        if let process = member.process { perform(.sendHelloAs(process.replica.peerInfo), member, process) }
        if member.isRunning, isToldOfRemoval(member) {
            member.fate = .removed
            stop(member, losesPower: false)
        }
        if member.fate != .alive {
            (pod.member, pod.isRemoved) = (nil, true)
        } else if let replica = member.process?.replica, replica.peerInfo.isStopping, replica.mayStop || isQuiet {
            post(.stop, to: member)
        }
    }

    private func isToldOfRemoval(_ member: SimulatedMember) -> Bool {
        members.contains { other in
            other.process?.rejectedPeers.contains(member.id) == true && !network.isCut(from: other.id, to: member.id)
        }
    }

    private func newID() -> NodeID {
        defer { nextMember += 1 }
        return nextMember
    }

    private func askToJoin(_ pod: SimulatedPod) {
        // A waiting process starts late, or ends and forgets what it has seen.
        if !isQuiet, hostRandom.chance(pod.formation == nil ? 600 : 30) { return pod.formation = nil }
        var formation =
            pod.formation
            ?? Formation(
                JoinRequest(id: newID(), peerURLs: pod.entry.peerURLs), wanted: pod.wanted,
                formerCluster: pod.isRemoved ? 1 : nil)
        formation.wanted = pod.wanted
        var responses: [String: Formation.Response] = [:]
        for url in formation.targets {
            responses[url] = pods.first { $0.entry.peerURLs == [url] }.map { response(of: $0, to: formation.request) }
        }
        let id = formation.request.id
        let decision = formation.decide(responses, newID: newID)
        pod.formation = formation
        switch decision {
        case .wait: return
        case .found:
            checker.require(members.isEmpty, "p\(pod.index) founds a second cluster")
            let own = Member(id: id, name: pod.entry.name, peerURLs: pod.entry.peerURLs, clientURLs: [])
            pod.member = SimulatedMember(id: id, initialMembers: [own])
        case .join:
            checker.require(member(id) == nil, "member \(id) gets a second data directory")
            pod.member = SimulatedMember(id: id, initialMembers: [], isLearner: true)
        }
        trace.write(now, "p\(pod.index) becomes m\(id)")
        (pod.formation, pod.isRemoved) = (nil, false)
        if let member = pod.member {
            members.append(member)
            start(member)
        }
    }

    private func response(of pod: SimulatedPod, to request: JoinRequest) -> Formation.Response {
        if !isQuiet, hostRandom.chance(knobs.lossPerMille) { return .failed("lost") }
        if let formation = pod.formation {
            return pod.isRemoved ? .removed : .empty(id: formation.request.id, wanted: formation.wanted.summary)
        }
        guard let member = pod.member, let process = member.process, !process.isPaused else { return .failed("down") }
        // Some requests arrive long after their process has ended.
        let isLate = !isQuiet && hostRandom.chance(50)
        schedule(
            .joinRequest(request, to: member.id), after: isLate ? 10 * knobs.electionTimeout : knobs.delay.upperBound)
        let replica = process.replica
        return .member(
            clusterID: 1, members: replica.machine.members, hasLeader: replica.leader != nil,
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
