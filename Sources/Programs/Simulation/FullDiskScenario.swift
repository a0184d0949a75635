import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

/// The last phase of a run with ``SimulatedVolumes``. One client rewrites a large value in a cluster that has settled, while
/// neighbours fill first the leader's disk and then all disks.
struct FullDiskScenario {
    /// The log in memory keeps this much for followers.
    static let retainedSegments = 2
    /// What is retained, the growth between two releases, and the unused ends of these segments.
    private static let maxSegments = 8
    /// Three values fit into a segment.
    private static let busyWrites = 5 * maxSegments
    private static let key = Array("busy".utf8)

    private let simulation: Simulation
    private let voters: [SimulatedMember]
    private let put: Operation.Kind

    /// Nil unless the disks have sizes, and at least three voters run without any other being lost.
    init?(_ simulation: Simulation) {
        let leaders = simulation.members.compactMap { $0.process?.replica }.filter { $0.role == .leader }
        guard simulation.hardware.volumes != nil,
            let ids = leaders.max(by: { $0.term < $1.term })?.raft.confState.voters
        else {
            return nil
        }
        self.simulation = simulation
        voters = simulation.members.filter { ids.contains($0.id) && $0.servesClients }
        put = .put(key: Self.key, value: [UInt8](repeating: 1, count: simulation.knobs.segmentBytes / 4), lease: 0)
        guard voters.count == ids.count, ids.count >= 3 else { return nil }
    }

    func run() {
        for _ in 0..<Self.busyWrites { demand(put, "a put fails although all disks have room") }
        wait("one busy key has made a log longer than \(Self.maxSegments) segments") {
            voters.allSatisfy { $0.process?.wal.segmentCount ?? 0 <= Self.maxSegments }
        }

        let first = leader
        fill([first])
        demand(put, "the full disk of one leader stops the writes of a majority")
        simulation.hardware.volumes?.free(first)

        fill(voters)
        for _ in 0..<Self.busyWrites where request(put) {
            let overfull = voters.filter { simulation.hardware.volumes?.usage(of: $0).freeBytes ?? 0 < 0 }.map(\.id)
            simulation.checker.require(overfull.isEmpty, "puts have used up the reserves of members \(overfull)")
        }
        demand(.delete(key: Self.key), "a delete fails on full disks")

        for member in voters { simulation.hardware.volumes?.free(member) }
        demand(put, "a put fails although the disks have room again")
    }

    private var leader: SimulatedMember { voters.first { $0.process?.replica.role == .leader } ?? voters[0] }

    /// The neighbours also take the segments that the members release.
    private func fill(_ members: [SimulatedMember]) {
        let end = simulation.now + simulation.knobs.backendInterval + 2 * simulation.knobs.electionTimeout
        wait("time stands still") {
            for member in members { simulation.hardware.volumes?.fill(member) }
            return simulation.now >= end
        }
    }

    /// - Returns: whether the write was acknowledged.
    private func request(_ write: Operation.Kind) -> Bool {
        let before = simulation.checker.writesAcknowledged
        simulation.issue(write, client: nil, to: leader, by: "root")
        wait("a request does not end") { simulation.active.isEmpty }
        return simulation.checker.writesAcknowledged > before
    }

    /// Repeats a write until it succeeds.
    private func demand(_ write: Operation.Kind, _ failure: String) {
        var nextAttempt = simulation.now
        wait(failure) {
            guard simulation.now >= nextAttempt else { return false }
            nextAttempt = simulation.now + simulation.knobs.electionTimeout
            return request(write)
        }
    }

    private func wait(_ failure: String, until isMet: () -> Bool) {
        let limit = simulation.now + simulation.restLimit
        while simulation.checker.failure == nil, !isMet(), simulation.step() {
            if simulation.now > limit { simulation.checker.fail("\(failure): \(simulation.restReport)") }
        }
    }
}
