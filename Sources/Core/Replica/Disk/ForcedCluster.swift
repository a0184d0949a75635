import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The transaction that makes one member the only one of its cluster (Node/ForceNewCluster.swift).
package struct ForcedCluster {
    /// The voters and learners that are removed, ascending.
    package let dropped: [MemberID]
    package let changes: [BucketChange]

    /// - Parameters:
    ///   - survivor: as the settings describe it. It keeps its stored URLs, unless the data is of another name.
    ///   - lastIndex: the end of its log.
    ///   - hasLostEntries: whether a damaged part of the log was discarded.
    ///   - keepsRevision: whether no client of the old cluster can have seen revisions that this member will use again.
    ///   - id: a random number.
    ///   - time: microseconds since 1970.
    package init(
        _ stored: StoredMeta, members: [Member], survivor: Member, lastIndex: LogIndex, hasLostEntries: Bool,
        keepsRevision: Bool, id: UInt64, time: UInt64
    ) {
        var own = members.first { $0.id == survivor.id } ?? survivor
        let hasMoved = own.name != survivor.name && !survivor.peerURLs.isEmpty && own.peerURLs != survivor.peerURLs
        if hasMoved { own.peerURLs = survivor.peerURLs }
        own.name = survivor.name
        own.isLearner = false
        let confState = ConfState(stored: stored.confState) ?? ConfState()
        let known = confState.members
        dropped = Set(members.map(\.id) + known).subtracting([own.id]).sorted()
        var meta = stored
        if meta.appliedIndex == 0 {
            meta.appliedIndex = RaftLog.bootstrap.snapshotIndex
            meta.appliedTerm = RaftLog.bootstrap.snapshotTerm
        }
        meta.confState = ConfState(voters: [own.id]).encoded
        meta.forcedMembershipIndex = lastIndex
        // A member that was alone already, and keeps its whole log, continues its lineage unless that has conceded.
        // One that has moved may be a copy, whose original continues it.
        if !dropped.isEmpty || hasLostEntries || hasMoved || meta.lineage.concededTo != nil {
            meta.lineage = meta.lineage.forced(at: lastIndex, id: id, time: time)
        }
        // A sole voter has every write, unless it has lost entries, or its clients have moved to another lineage.
        let mayLackWrites =
            known.contains { $0 != own.id && confState.isVoter($0) } || hasLostEntries
            || stored.lineage.concededTo != nil
        // The entries that it takes over must keep their revisions, so the raise comes after them, through the log.
        if mayLackWrites, !keepsRevision { meta.lineage.needsRevisionBump = true }
        changes =
            dropped.flatMap { [StoredState.noMember($0), StoredState.removedMember($0, isRemoved: true)] }
            + [StoredState.member(own), StoredState.removedMember(own.id, isRemoved: false)] + meta.changes
    }
}
