import MoonraftBase

/// The reports of the transport that a peer's process has ended. They come at different moments, some come before the peer's
/// last messages, and some are missing or false.
struct DeathNotices {
    let simulation: Simulation

    /// Tells most other members that the process of `peer` has ended, whether or not that is true.
    func spread(about peer: SimulatedMember) {
        for member in simulation.members where member !== peer && member.isRunning && simulation.faultRandom.chance(850)
        {
            let delay = 2 * simulation.faultRandom.within(simulation.knobs.delay)
            simulation.schedule(.deathNotice(about: peer.id, to: member.id), after: delay)
        }
    }

    /// Spreads a false report. Among five members, the leader sometimes keeps one follower and loses the others. They elect at
    /// once, so these two still serve in the old term while the majority commits in a new one.
    func suspect(_ leader: SimulatedMember) {
        let followers = simulation.members.filter { $0 !== leader && $0.isRunning }
        if simulation.mistake == nil, followers.count >= 4, simulation.faultRandom.chance(500) {
            let minority = [leader.address, simulation.faultRandom.pick(followers).address]
            simulation.partition(by: minority.contains)
        }
        spread(about: leader)
    }

    func deliver(about peer: MemberID, to id: MemberID) {
        guard let member = simulation.member(id), let process = member.process else { return }
        if process.replica.leader == peer {
            simulation.marks.add(
                simulation.member(peer)?.isRunning == true ? .liveLeaderSuspected : .deadLeaderSuspected)
        }
        simulation.trace.write(simulation.now, "m\(id) takes m\(peer) for gone")
        if let link = process.link(to: peer) { simulation.close(link, of: member) }
        simulation.post(.gone(peer), to: member)
    }
}
