import MoonraftBase
import MoonraftReplica

/// The sizes of the members' disks. Each member shares its disk with a neighbour, which may take every free byte at once.
///
/// It stands in for Node/DataVolume.swift. A write beyond the size succeeds here, and ``FullDiskScenario`` notices it. In the
/// node that write waits, like one to a stalled disk.
struct SimulatedVolumes {
    private struct Volume {
        let size: Int64
        var neighbourBytes: Int64 = 0
        /// What the replica of a run was told last.
        var reported = (run: 0, room: DiskRoom.ample)
    }

    private var random: SimulationRandom
    /// Only looked up, never iterated.
    private var volumes: [MemberID: Volume] = [:]
    private var areNeighboursActive = true

    /// Nil for the seeds whose disks have no end.
    init?(seed: UInt64) {
        guard seed % 16 == 9, Mistake(seed: seed) == nil else { return nil }
        random = SimulationRandom(seed: ~seed)
    }

    /// Tells a replica if its room has changed. The neighbour may act first.
    mutating func measure(_ member: SimulatedMember, _ process: MemberProcess, now: Instant) {
        if volumes[member.id] == nil { volumes[member.id] = Volume(size: Int64(random.within(4...16)) << 20) }
        if areNeighboursActive, random.chance(20) { random.chance(400) ? fill(member) : free(member) }
        guard let reported = volumes[member.id]?.reported else { return }
        let previous = reported.run == member.run ? reported.room : .ample
        let room = DiskBudget(process.wal.configuration).room(usage(of: member), after: previous)
        volumes[member.id]?.reported = (member.run, room)
        if room != previous { process.replica.handle(.diskMeasured(room), now: now) }
    }

    /// Lets the neighbour take everything but the ballast.
    mutating func fill(_ member: SimulatedMember) {
        guard let log = member.process?.wal.configuration else { return }
        let usage = usage(of: member)
        volumes[member.id]?.neighbourBytes += max(0, usage.freeBytes - DiskBudget(log).wantedBallastBytes(usage))
    }

    mutating func free(_ member: SimulatedMember) { volumes[member.id]?.neighbourBytes = 0 }

    /// From now on, the neighbours take space only when they are told to.
    mutating func endFaults(of members: [SimulatedMember]) {
        areNeighboursActive = false
        for member in members { free(member) }
    }

    /// The free bytes include the ballast. They are negative if the member has written more than fits.
    func usage(of member: SimulatedMember) -> DiskBudget.Usage {
        let databaseBytes = Int64(member.backend.state.records.reduce(0) { $0 + $1.bytes.count })
        let available = volumes[member.id].map { $0.size - $0.neighbourBytes } ?? DiskRoom.maxBytes
        var usage = DiskBudget.Usage(
            freeBytes: available - databaseBytes - Int64(member.disk.usedBytes),
            logFiles: member.process.flatMap { try? member.disk.list($0.wal.directory) } ?? [])
        usage.databaseBytes = databaseBytes
        return usage
    }
}
