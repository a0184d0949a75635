// Moves the state from the state machine to the backend. One backend transaction writes the records, the
// buckets and the applied index, so a crash can never separate an index from the state that belongs to it (etcd
// issue 13766).

import MoonraftBase
import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire

/// What the backend must write in one transaction: first the records, then the deletions, then the bucket changes.
package struct PendingCommit: Sendable {
    /// Records written since the last freeze; nil when there are none. Pass them to `MVCCStore.release` once
    /// readers can get them from the backend.
    package var records: PendingRecords?
    /// Records that a compaction deletes. They may include records of this same commit.
    package var deletedRevisions: [Revision]
    /// Every changed key once, by bucket and in key order (members by id). Always includes `meta`.
    package var changes: [BucketChange]
    /// The index of the last entry in this commit.
    package var appliedIndex: UInt64
    package var appliedTerm: UInt64
}

extension StateMachine {
    /// Returns everything that changed since the last freeze; nil when nothing has changed. The caller must hold
    /// `store.beginBatch()` or be between batches.
    package func freeze() -> PendingCommit? {
        let records = store.freezePending()
        var changes = stateChanges()
        let isUnchanged =
            records == nil && changes.isEmpty && persistence.deletedRevisions.isEmpty
            && appliedIndex == persistence.frozenIndex
            && confState == persistence.frozenConfState && origin == persistence.frozenOrigin
            && store.finishedCompactRevision == persistence.frozenFinishedCompactRevision
        if isUnchanged { return nil }

        changes.append(contentsOf: metaChanges())
        let commit = PendingCommit(
            records: records, deletedRevisions: persistence.deletedRevisions, changes: changes,
            appliedIndex: appliedIndex, appliedTerm: appliedTerm)

        lessor.clearChanged()
        persistence.alarms.removeAll()
        persistence.members.removeAll()
        persistence.clusterVersion = false
        persistence.frozenAuth = auth
        persistence.frozenPlugins = plugins
        persistence.deletedRevisions = []
        persistence.frozenIndex = appliedIndex
        persistence.frozenConfState = confState
        persistence.frozenFinishedCompactRevision = store.finishedCompactRevision
        return commit
    }

    /// Changes outside `meta`, by bucket and in key order. They are sorted because sets have no order and commits
    /// must be equal on all members.
    private func stateChanges() -> [BucketChange] {
        var changes: [BucketChange] = []
        changes.reserveCapacity(lessor.changed.count)
        for alarm in persistence.alarms.sorted() {
            let key = alarm.encoded
            changes.append(BucketChange(bucket: .alarm, key: key, value: alarmSet.contains(alarm) ? [] : nil))
        }
        changes.append(contentsOf: auth.changes(since: persistence.frozenAuth))
        if persistence.clusterVersion {
            changes.append(
                BucketChange(
                    bucket: .cluster, key: [UInt8](StateKey.clusterVersion.utf8),
                    value: clusterVersion.map { [UInt8]($0.utf8) }))
        }
        for id in lessor.changed.map(UInt64.init(bitPattern:)).sorted() {
            changes.append(
                BucketChange(
                    bucket: .lease, key: StateBytes.bigEndian(id),
                    value: lessor.lease(Int64(bitPattern: id))?.record))
        }
        for id in persistence.members.sorted() {
            changes.append(memberByID[id].map(StoredState.member) ?? StoredState.noMember(id))
        }
        for id in persistence.members.sorted() where removedIDs.contains(id) {
            changes.append(StoredState.removedMember(id, isRemoved: true))
        }
        changes.append(contentsOf: plugins.changes(since: persistence.frozenPlugins))
        return changes
    }

    /// The pairs of `meta`. Every commit writes the small ones.
    private func metaChanges() -> [BucketChange] {
        func meta(_ key: String, _ value: [UInt8]) -> BucketChange {
            BucketChange(bucket: .meta, key: [UInt8](key.utf8), value: value)
        }
        var changes = [
            meta(StateKey.confState, confState),
            meta(StateKey.appliedIndex, StateBytes.bigEndian(appliedIndex)),
            meta(
                StateKey.currentRevision,
                StateBytes.bigEndian(UInt64(bitPattern: store.currentRevision))),
        ]
        if store.finishedCompactRevision >= 0 {
            changes.append(
                meta(
                    StateKey.finishedCompactRevision,
                    StateBytes.revision(store.finishedCompactRevision)))
        }
        if lessor.clock > 0 {
            changes.append(meta(StateKey.leaseClock, StateBytes.bigEndian(UInt64(lessor.clock))))
        }
        changes.append(meta(StateKey.featureLevel, StateBytes.bigEndian(UInt64(featureLevel.number))))
        if importedFrom != 0 { changes.append(meta(StateKey.importedFrom, StateBytes.bigEndian(importedFrom))) }
        if importing != persistence.frozenImport {
            changes.append(
                BucketChange(bucket: .meta, key: [UInt8](StateKey.importing.utf8), value: importing?.stored))
            persistence.frozenImport = importing
        }
        if timers != persistence.frozenTimers {
            changes.append(meta(StateKey.timers, timers.encoded))
            persistence.frozenTimers = timers
        }
        changes += namedRecords.changes(since: exchange(&persistence.frozenRecords, with: namedRecords))
        changes.append(meta(StateKey.lastWrite, lastWrite.encoded))
        if lineage != persistence.frozenLineage {
            changes.append(meta(StateKey.lineage, lineage.encoded))
            persistence.frozenLineage = lineage
        }
        if termStarts != persistence.frozenTermStarts {
            changes.append(meta(StateKey.termStarts, termStarts.encoded))
            persistence.frozenTermStarts = termStarts
        }
        if times != persistence.frozenTimes {
            changes.append(meta(StateKey.times, times.encoded))
            persistence.frozenTimes = times
        }
        if origin != persistence.frozenOrigin {
            changes.append(meta(StateKey.origin, StateBytes.bigEndian(origin.rawValue)))
            persistence.frozenOrigin = origin
        }
        if store.compactRevision >= 0 {
            changes.append(
                meta(
                    StateKey.scheduledCompactRevision,
                    StateBytes.revision(store.compactRevision)))
        }
        changes.append(meta(StateKey.appliedTerm, StateBytes.bigEndian(appliedTerm)))
        return changes
    }

    /// Runs the next part of a physical compaction and visits about `maxKeys` keys of the index. The next commit
    /// deletes the records found. Call it between other work, not in a loop: it makes no progress during a long
    /// read that started before the compaction.
    ///
    /// - Returns: false when the compaction is complete.
    package func compactionStep(maxKeys: Int) -> Bool {
        guard let revisions = store.compactionStep(maxKeys: maxKeys) else { return false }
        persistence.deletedRevisions.append(contentsOf: revisions)
        return store.scheduledCompactRevision != nil
    }

    /// Records that compaction steps have removed since the last `freeze`.
    package var pendingDeletions: Int { persistence.deletedRevisions.count }
}

/// Changes since the last freeze.
struct PersistenceState {
    var alarms: Set<Alarm> = []
    var members: Set<MemberID> = []
    var clusterVersion = false
    /// Users and roles as the last commit wrote them.
    var frozenAuth = AuthState()
    /// The cluster's plugins as the last commit wrote them.
    var frozenPlugins = PluginState()
    var frozenTimers = TimerTable()
    var frozenRecords = NamedRecords()
    var deletedRevisions: [Revision] = []
    var frozenIndex: UInt64 = 0
    var frozenConfState: [UInt8] = []
    var frozenFinishedCompactRevision: Int64 = -1
    var frozenImport: ImportState?
    var frozenLineage = Lineage()
    var frozenTermStarts = TermStarts()
    var frozenTimes = RevisionTimes()
    var frozenOrigin: MemberID = 0
}
