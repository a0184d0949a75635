// Moves the state between the state machine and the backend. One backend transaction writes the records, the
// buckets and the applied index, so a crash can never separate an index from the state that belongs to it (etcd
// issue 13766).

import KVCodec
import MVCC
import Sorting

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

/// Why the state cannot be restored: the backend holds something that this version does not write.
package enum RestoreError: Error, Equatable, Sendable {
    case badBucket(StateBucket, key: [UInt8])
    case badRecord(Revision)
    /// The records contradict the revisions in `meta`.
    case badRevisions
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
            && confState == persistence.frozenConfState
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
        for alarm in persistence.alarms.ordered() {
            var key = ByteWriter(capacity: 16)
            alarm.encode(into: &key)
            changes.append(
                BucketChange(
                    bucket: .alarm, key: key.bytes, value: alarmSet.contains(alarm) ? [] : nil))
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
        for id in persistence.members.ordered() {
            changes.append(
                BucketChange(
                    bucket: .members, key: StateBytes.hex(id),
                    value: memberByID[id].map { member in
                        var writer = ByteWriter(capacity: 64)
                        member.encode(into: &writer)
                        return writer.bytes
                    }))
        }
        for id in persistence.members.ordered() where removedIDs.contains(id) {
            changes.append(
                BucketChange(
                    bucket: .membersRemoved, key: StateBytes.hex(id), value: [UInt8]("removed".utf8)))
        }
        changes.append(contentsOf: plugins.changes(since: persistence.frozenPlugins))
        return changes
    }

    /// All pairs of `meta`. There are only a few, so every commit writes them.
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
        if newestCommand > 0 { changes.append(meta(StateKey.newestCommand, [newestCommand])) }
        if importedFrom != 0 { changes.append(meta(StateKey.importedFrom, StateBytes.bigEndian(importedFrom))) }
        if importing != persistence.frozenImport {
            changes.append(
                BucketChange(bucket: .meta, key: [UInt8](StateKey.importing.utf8), value: importing?.stored))
            persistence.frozenImport = importing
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

    /// Empties the state machine, so that `restore(from:)` can load another member's snapshot. No lease expires
    /// afterwards. The store keeps its contents until that restore replaces them, so readers never see an empty
    /// store.
    ///
    /// Before this call, the caller must have written or dropped what `freeze` returned, and must not release its
    /// records afterwards. Changes that were not frozen are lost.
    package func reset() {
        lessor = Lessor(configuration: configuration)
        alarmSet = AlarmSet()
        memberByID = [:]
        removedIDs = []
        clusterVersion = nil
        auth = AuthState()
        plugins = PluginState()
        newestCommand = 0
        appliedIndex = 0
        appliedTerm = 0
        confState = []
        forcedMembershipIndex = 0
        importing = nil
        importedFrom = 0
        persistence = PersistenceState()
    }

    /// Loads the state machine and its store from the backend. The state machine must be new or just reset. Leases
    /// do not expire until `promote`.
    ///
    /// - Parameters:
    ///   - contents: the records that belong to the buckets, if they have already been read.
    ///   - activate: makes readers see these records. Called at the moment when the store changes.
    /// - Throws: `RestoreError` when the backend holds something that this version does not write.
    package func restore(
        from buckets: some StateReader, contents: StoreContents? = nil, activate: () -> Void = {}
    ) throws(RestoreError) {
        precondition(appliedIndex == 0, "restore into a state machine at \(appliedIndex)")
        var failure: RestoreError?
        func read(
            _ bucket: StateBucket,
            _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
        ) throws(RestoreError) {
            buckets.forEach(in: bucket) { key, value in
                if failure == nil, !body(key, value) {
                    failure = .badBucket(bucket, key: [UInt8](key))
                }
            }
            if let failure { throw failure }
        }

        var currentRevision: Int64 = 1
        var scheduledCompactRevision: Int64 = -1
        var finishedCompactRevision: Int64 = -1
        try read(.meta) { key, value in
            switch String(decoding: key, as: UTF8.self) {
            case StateKey.appliedIndex:
                guard let number = StateBytes.number(value) else { return false }
                appliedIndex = number
            case StateKey.appliedTerm:
                guard let number = StateBytes.number(value) else { return false }
                appliedTerm = number
            case StateKey.confState:
                confState = [UInt8](value)
            case StateKey.forcedMembershipIndex:
                guard let number = StateBytes.number(value) else { return false }
                forcedMembershipIndex = number
            case StateKey.currentRevision:
                guard let number = StateBytes.number(value), number <= UInt64(Int64.max) else {
                    return false
                }
                currentRevision = Int64(number)
            case StateKey.scheduledCompactRevision:
                guard let revision = StateBytes.revision(from: value), revision >= 0 else {
                    return false
                }
                scheduledCompactRevision = revision
            case StateKey.finishedCompactRevision:
                guard let revision = StateBytes.revision(from: value), revision >= 0 else {
                    return false
                }
                finishedCompactRevision = revision
            case StateKey.leaseClock:
                guard let clock = StateBytes.number(value).flatMap({ Int64(exactly: $0) }) else { return false }
                lessor = Lessor(configuration: configuration, clock: clock)
            case StateKey.newestCommand:
                guard value.count == 1 else { return false }
                newestCommand = value[0]
            case StateKey.importing:
                guard let state = ImportState(stored: value) else { return false }
                importing = state
            case StateKey.importedFrom:
                guard let number = StateBytes.number(value) else { return false }
                importedFrom = number
            default: break
            }
            return true
        }
        try read(.lease) { _, value in
            guard let record = try? LeaseRecord(value) else { return false }
            lessor.restore(record)
            return true
        }
        try read(.alarm) { key, _ in
            guard let alarm = try? Alarm(key) else { return false }
            _ = alarmSet.insert(alarm)
            return true
        }
        try read(.members) { _, value in
            guard let member = try? Member(value) else { return false }
            memberByID[member.id] = member
            return true
        }
        try read(.membersRemoved) { key, _ in
            guard let id = StateBytes.id(fromHex: key) else { return false }
            removedIDs.insert(id)
            return true
        }
        try read(.cluster) { key, value in
            if String(decoding: key, as: UTF8.self) == StateKey.clusterVersion {
                guard let version = Self.checkedVersion(value) else { return false }
                clusterVersion = version
            }
            return true
        }
        try read(.auth) { key, value in auth.read(key, value) }
        try read(.authRoles) { _, value in
            guard let role = try? AuthRole(value) else { return false }
            auth.set(role)
            return true
        }
        try read(.authUsers) { _, value in
            guard let user = try? AuthUser(value) else { return false }
            auth.set(user)
            return true
        }
        persistence.frozenAuth = auth
        try read(.plugins) { key, value in plugins.read(key, value) }
        persistence.frozenPlugins = plugins
        persistence.frozenImport = importing
        // Sealed before the records can be read, and opened after they have been replaced.
        if importing != nil { store.seal(true) }
        defer { if importing == nil, store.isSealed { store.seal(false) } }
        do throws(MVCCError) {
            let lessor = self.lessor
            let records: StoreContents
            if let contents {
                records = contents
            } else {
                records = try StoreContents(of: reader, configuration: store.configuration)
            }
            store.restore(
                records, lastRevision: currentRevision, compactRevision: finishedCompactRevision,
                scheduledCompactRevision: scheduledCompactRevision, activate: activate,
                lease: { key, lease in lessor.attach(key, to: lease) })
        } catch {
            guard case .corruptRecord(let revision) = error else { throw .badRevisions }
            throw .badRecord(revision)
        }
        persistence.frozenIndex = appliedIndex
        persistence.frozenConfState = confState
        persistence.frozenFinishedCompactRevision = store.finishedCompactRevision
    }
}
