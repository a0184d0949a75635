/// A copy of a member's volume at one moment.
struct Volume {
    let owner: SimulatedMember
    let disk: SimulatedDisk
    let state: BackendState
    let snapshots: [SimulatedSnapshot]
    let mirror: LogMirror

    init(of member: SimulatedMember) {
        owner = member
        disk = member.disk.copy()
        state = member.backend.state
        snapshots = member.snapshots
        mirror = member.mirror
    }
}
