// A member asks the peers that its settings name, as Sources/Server/Member/JoinWait.swift does.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    private static let surveyInterval = 3 * second

    /// A sole voter asks before it elects itself.
    func askBeforeServing(_ member: SimulatedMember, _ process: MemberProcess) {
        schedule(.survey(member.id, run: member.run), after: Self.surveyInterval)
        guard process.replica.isSoleVoter else { return }
        for hello in survey(member, process, includesSpares: true) {
            process.replica.handle(.receivedHello(hello), now: Instant(nanoseconds: clock(process)))
        }
        process.replica.campaign()
    }

    /// Asks again while a member has conceded, is alone, or belongs to a forced cluster.
    func repeatSurvey(_ id: MemberID, _ run: Int) {
        guard let (member, process) = process(id, run) else { return }
        schedule(.survey(id, run: run), after: Self.surveyInterval)
        let hasConceded = process.replica.serving == .otherLineage
        let isForced = process.replica.machine.lineage.cause == .force
        guard hasConceded || isForced || process.replica.isSoleVoter, !process.isPaused else { return }
        for hello in survey(member, process, includesSpares: hasConceded) { post(.receivedHello(hello), to: member) }
    }

    private func survey(_ member: SimulatedMember, _ process: MemberProcess, includesSpares: Bool) -> [PeerHello] {
        let listed = Address(pod(of: member)?.size ?? knobs.initialMembers)
        let last = includesSpares ? max(listed, Address(pods.count)) : listed
        return (1...last).compactMap { address in
            guard address != member.address, canTalk(member.address, address), let (peer, other) = listener(at: address)
            else { return nil }
            var hello = hello(of: peer, other)
            hello.isOfOtherCluster = other.clusterID != process.clusterID
            hello.hasOtherToken = member.isStaging != peer.isStaging
            if !hello.isOfOtherCluster, other.rejectedPeers.contains(member.id) {
                post(.receivedHello(self.hello(of: member, process)), to: peer)
            }
            return hello
        }
    }
}
