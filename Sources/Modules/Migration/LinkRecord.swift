import MoonraftAdminWire
import MoonraftModuleKit
import MoonraftStateMachine
import MoonraftWire

/// The cluster keeps the last state of the link in a replicated record, so every member knows it, also after the link has died.
extension Moonraftpb_LinkState {
    static let recordName = "link"
    /// A state in which only the figures have changed is stored this often.
    static let storeIntervalSeconds: Int64 = 5

    /// A link that has stored nothing for longer counts as dead.
    static let maxSilenceSeconds = 3 * storeIntervalSeconds

    init(_ member: MemberHandle) { self.init(member.record(Self.recordName)) }

    /// A record that came with a backup describes the link of another cluster, so it counts as none. Only an etcd that followed
    /// stays in it, until the operator has replaced or abandoned that way back.
    init(_ record: NamedRecord) {
        self = (try? Self(serializedBytes: record.value)) ?? Self()
        guard record.isRestored else { return }
        guard direction == .toEtcd else {
            self = Self()
            return
        }
        run = 0
        problem = "this cluster was restored from a backup, so etcd must start from a new snapshot to follow it"
    }

    func isAlive(now: Int64) -> Bool { direction != .none && now &- time <= Self.maxSilenceSeconds }

    /// How far the follower is behind, for all that this cluster knows.
    ///
    /// - Parameter revision: of this cluster.
    func lag(revision: Int64, now: Int64) -> (revisions: Int64, seconds: Double) {
        if direction == .none { return (0, 0) }
        let isWorking = isAlive(now: now) && problem.isEmpty
        // The revisions of a working link are compared as of one moment, because the record is some seconds old.
        let own = isWorking ? moonraftRevision : revision
        let behind = direction == .toEtcd ? own &- etcdRevision : etcdRevision &- own
        return (max(behind, 0), lagSeconds + (isWorking ? 0 : Double(max(now &- time, 0))))
    }

    /// The state that a heartbeat makes of this one; nil if this one stays.
    func successor(_ request: Moonraftpb_LinkRequest, now: Int64) -> Self? {
        guard request.hasState, request.takesOver || request.state.run == run else { return nil }
        // A heartbeat that arrives after the last one must not revive a link that has ended.
        guard request.takesOver || direction != .none else { return nil }
        var next = request.state
        next.time = now
        let hasNews =
            next.run != run || next.direction != direction || next.problem != problem
            || next.comparisons != comparisons || next.restartCount != restartCount
        return hasNews || !(now - Self.storeIntervalSeconds + 1...now).contains(time) ? next : nil
    }
}
