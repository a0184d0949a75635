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
    ///   - id: a random number.
    ///   - time: microseconds since 1970.
    package init(
        _ stored: StoredMeta, members: [Member], survivor: Member, lastIndex: LogIndex, hasLostEntries: Bool,
        id: UInt64, time: UInt64
    ) {
        var own = members.first { $0.id == survivor.id } ?? survivor
        if own.name != survivor.name, !survivor.peerURLs.isEmpty { own.peerURLs = survivor.peerURLs }
        own.name = survivor.name
        own.isLearner = false
        let known = ConfState(stored: stored.confState)?.members ?? []
        dropped = Set(members.map(\.id) + known).subtracting([own.id]).sorted()
        var meta = stored
        if meta.appliedIndex == 0 {
            meta.appliedIndex = RaftLog.bootstrap.snapshotIndex
            meta.appliedTerm = RaftLog.bootstrap.snapshotTerm
        }
        meta.confState = ConfState(voters: [own.id]).encoded
        meta.forcedMembershipIndex = lastIndex
        // A member that was alone already, and keeps its whole log, continues its lineage unless that has conceded.
        if !dropped.isEmpty || hasLostEntries || meta.lineage.concededTo != nil {
            meta.lineage = meta.lineage.forced(at: lastIndex, id: id, time: time)
        }
        changes =
            dropped.flatMap { [StoredState.noMember($0), StoredState.removedMember($0, isRemoved: true)] }
            + [StoredState.member(own), StoredState.removedMember(own.id, isRemoved: false)] + meta.changes
    }
}
