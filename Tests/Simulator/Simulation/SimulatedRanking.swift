import MoonraftBase
import MoonraftReplica

/// Gives a process the inputs by which leaders are ranked, and checks its voluntary hand-overs.
enum SimulatedRanking {
    /// Far shorter than in production, so hand-overs meet other faults. Scripts of mistakes choose their leaders themselves.
    static func minWait(in simulation: Simulation) -> Duration {
        simulation.mistake == nil ? .nanoseconds(2 * simulation.knobs.electionTimeout) : .seconds(600)
    }

    private static func usesPriorities(_ simulation: Simulation) -> Bool { simulation.seed % 3 == 0 }

    /// No response may depend on a measurement. So until the faults end, every other process measures nonsense: either a
    /// delay that does not exist, or any time at all.
    static func feed(_ member: SimulatedMember, _ process: MemberProcess, in simulation: Simulation) {
        let knobs = simulation.knobs
        let variant = simulation.seed &+ member.address &+ UInt64(member.run)
        func measure(_ truth: ClosedRange<Nanoseconds>) -> Duration {
            let ranges = [knobs.tick...knobs.electionTimeout, 0...knobs.tick, truth, truth]
            return .nanoseconds(simulation.hostRandom.within(simulation.isQuiet ? truth : ranges[Int(variant % 4)]))
        }
        for link in process.links where link.run != nil {
            guard simulation.canTalk(member.address, simulation.address(of: link.peer)) else { continue }
            simulation.post(.roundTripMeasured(link.peer, measure(knobs.delay) * 2), to: member)
        }
        let disk = simulation.hardware.disk(at: member.address, knobs)
        simulation.post(.syncMeasured(measure(disk.syncTime)), to: member)
        guard usesPriorities(simulation) else { return }
        // In a liveness check, the operator prefers exactly the broken members.
        let quietPriority = member.lastingFault == nil ? 0 : 1
        simulation.post(.leaderPriority(simulation.isQuiet ? quietPriority : Int(variant % 3)), to: member)
    }

    static func check(_ events: [NodeLogEvent], of process: MemberProcess, in simulation: Simulation) {
        let uptime = process.clock.uptime(at: simulation.now)
        for event in events {
            if case .leaderElected = event { process.lastElection = uptime }
            guard case .leaderLost(let leader, _, .handedOver(_, let reason)) = event else { continue }
            switch reason {
            case .lowerPriority:
                simulation.marks.add(.preferredMemberTakesOver)
                simulation.checker.require(
                    usesPriorities(simulation), "member \(leader.id) hands over to one of equal priority")
            case .slowDisk, .slowCommits: simulation.marks.add(.fasterMemberTakesOver)
            default: continue
            }
            let tenure = Duration.nanoseconds(uptime - process.lastElection)
            simulation.checker.require(
                tenure >= minWait(in: simulation) / 2,
                "member \(leader.id) hands over after only \(tenure), because \(reason)")
        }
    }
}
