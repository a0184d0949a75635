import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

/// A late phase of a run with ``SimulatedVolumes``. One client rewrites a large value in a cluster that has settled, while
/// neighbours fill first the leader's disk and then all disks.
struct FullDiskScenario {
    /// The log in memory keeps this much for followers.
    static let retainedSegments = 2
    /// What is retained, the growth between two releases, and the unused ends of these segments.
    private static let maxSegments = 8
    /// Three values fit into a segment.
    private static let busyWrites = 5 * maxSegments
    private static let key = Array("busy".utf8)

    private let cluster: SettledCluster
    private var simulation: Simulation { cluster.simulation }
    private let voters: [SimulatedMember]
    private let put: Operation.Kind

    /// Nil unless the disks have sizes.
    init?(_ cluster: SettledCluster) {
        guard cluster.simulation.hardware.volumes != nil else { return nil }
        self.cluster = cluster
        voters = cluster.voters
        put = .put(
            key: Self.key, value: [UInt8](repeating: 1, count: cluster.simulation.knobs.segmentBytes / 4), lease: 0)
    }

    func run() {
        for _ in 0..<Self.busyWrites { cluster.demand(put, "a put fails although all disks have room") }
        cluster.wait("one busy key has made a log longer than \(Self.maxSegments) segments") {
            voters.allSatisfy { $0.process?.wal.segmentCount ?? 0 <= Self.maxSegments }
        }

        let first = cluster.leader
        fill([first])
        cluster.demand(put, "the full disk of one leader stops the writes of a majority")
        simulation.hardware.volumes?.free(first)

        fill(voters)
        for _ in 0..<Self.busyWrites where cluster.request(put) {
            let overfull = voters.filter { simulation.hardware.volumes?.usage(of: $0).freeBytes ?? 0 < 0 }.map(\.id)
            simulation.checker.require(overfull.isEmpty, "puts have used up the reserves of members \(overfull)")
        }
        cluster.demand(.delete(key: Self.key), "a delete fails on full disks")

        for member in voters { simulation.hardware.volumes?.free(member) }
        cluster.demand(put, "a put fails although the disks have room again")
    }

    /// The neighbours also take the segments that the members release.
    private func fill(_ members: [SimulatedMember]) {
        let end = simulation.now + simulation.knobs.backendInterval + 2 * simulation.knobs.electionTimeout
        cluster.wait("time stands still") {
            for member in members { simulation.hardware.volumes?.fill(member) }
            return simulation.now >= end
        }
    }
}
