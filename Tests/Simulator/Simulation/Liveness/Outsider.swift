/// A member outside the core of a liveness check. This type keeps it broken.
final class Outsider {
    private let simulation: Simulation
    private let member: SimulatedMember
    private var cutRoutes: [(from: Address, to: Address)] = []
    /// When a fault that comes and goes changes next.
    private var nextChange: Nanoseconds = 0

    /// Begins the fault.
    init(_ member: SimulatedMember, with fault: LastingFault, in simulation: Simulation) {
        self.simulation = simulation
        self.member = member
        member.lastingFault = fault
        simulation.trace.write(simulation.now, "m\(member.id) stays outside the core: \(fault)")
        switch fault {
        case .down: simulation.hold([member])
        case .paused: member.process?.pausedSince = simulation.now
        case .isolated: cut(from: peers, to: peers)
        case .sendsOnly: cut(from: peers, to: [])
        case .receivesOnly: cut(from: [], to: peers)
        case .partlyConnected:
            let some = peers.filter { _ in simulation.faultRandom.chance(500) }
            cut(from: some, to: some)
        case .hungDisk:
            member.stalledUntil = .max
            member.process?.stalledSince = nil
        case .emptied: simulation.emptyDisk(of: member)
        case .halted:
            simulation.damageRecords(of: member)
            simulation.scrub(member)
        case .flapping, .crashLoop, .slowDisk: break
        }
    }

    /// Continues a fault that comes and goes.
    func tick() {
        guard simulation.now >= nextChange else { return }
        nextChange = simulation.now + simulation.faultRandom.within(0...3 * simulation.knobs.electionTimeout)
        switch member.lastingFault {
        case .flapping: if cutRoutes.isEmpty { cut(from: peers, to: peers) } else { heal() }
        case .crashLoop: if member.isRunning { simulation.hold([member]) } else { simulation.release([member]) }
        default: break
        }
    }

    private var peers: [Address] { simulation.addresses.filter { $0 != member.address } }

    private func cut(from senders: [Address], to receivers: [Address]) {
        cutRoutes = senders.map { ($0, member.address) } + receivers.map { (member.address, $0) }
        for route in cutRoutes { simulation.network.cut(from: route.from, to: route.to) }
    }

    private func heal() {
        for route in cutRoutes { simulation.network.heal(from: route.from, to: route.to) }
        cutRoutes = []
    }
}
