// Opens a member's log and discards what cannot be read. The term file records the loss before anything is erased,
// and RaftCore+Repair.swift keeps the loss from spreading.

import MoonraftDisk
import MoonraftRaftCore
import MoonraftStorage

/// A log that continues the state in the backend.
package struct OpenedLog {
    package let wal: WAL
    /// Where an unfinished write was cut off.
    package private(set) var tornTail: WALPosition?
    /// What was discarded although it may have been acknowledged, in words.
    package private(set) var loss: String?

    /// - Parameters:
    ///   - applied: the last entry in the backend.
    ///   - keepFrom: as in `WAL.open`.
    ///   - discardsDamage: false if no other member can have a copy. A damaged log is then rejected and not changed.
    package init(
        disk: any Disk, directory: String, memberDirectory: String, configuration: WALConfiguration,
        applied: WALSnapshot, keepFrom: UInt64, discardsDamage: Bool, step: (WALReplayStep) -> Void = { _ in }
    ) throws {
        let termFile = try WALTermFile(disk: disk, directory: memberDirectory)
        var loss = termFile.isDamaged ? "\"\(termFile.path)\" is damaged" : nil
        var tornTail: WALPosition?
        var holdsOverwrittenEntry = false
        var wal: WAL
        do throws(WALError) {
            wal = try WAL.open(
                disk: disk, directory: directory, configuration: configuration,
                replayFrom: applied.index == 0 ? 0 : applied.index + 1,
                keepFrom: min(keepFrom, applied.index),
                mayCut: { cut throws(DiskError) in
                    if cut.cause == .tornWrite {
                        tornTail = cut.position
                        return true
                    }
                    // If the damaged part overwrote the applied entry, the rest does not continue the backend.
                    if holdsOverwrittenEntry || (cut.cause == .damage && !discardsDamage) { return false }
                    try termFile.recordLoss(term: cut.term, of: cut.metadata)
                    loss = "\(cut.position): \(cut.cause == .damage ? "damage" : "damage or an unfinished write")"
                    return true
                },
                step: { next in
                    switch next {
                    case .entry(let entry) where entry.index == applied.index:
                        holdsOverwrittenEntry = entry.term != applied.term
                    case .discard(let from) where from <= applied.index: holdsOverwrittenEntry = false
                    case .entry, .discard: break
                    }
                    step(next)
                }
            ).wal
        } catch {
            guard case .corrupt = error else { throw error }
            guard discardsDamage, let metadata = termFile.metadata else {
                throw RecoveryError(description: "\(error). \(Self.advice)")
            }
            try termFile.recordLoss(term: applied.term, of: metadata)
            wal = try WAL.replace(
                disk: disk, directory: directory, configuration: configuration, metadata: metadata, base: applied)
            step(.discard(from: 0))
            loss = "\(error)"
        }
        if termFile.isDamaged { try termFile.recordLoss(term: wal.hardState.term, of: wal.metadata) }
        try wal.keep(termFile)
        self.wal = wal
        self.tornTail = tornTail
        self.loss = loss
    }

    private static let advice = """
        Acknowledged writes may be in the damaged part; see "A damaged log" in docs/operating/recovery.md
        """
}

extension WAL {
    /// Brings the term file up to date, now and at every later flush.
    func keep(_ file: WALTermFile) throws(DiskError) {
        try file.cover(term: hardState.term, of: metadata)
        termFile = file
    }
}

// Writes the replica's batches to the log. The node's log thread and the simulator share this code.

extension WAL {
    /// Appends one batch. `flush` makes it durable.
    package func append(_ batch: PersistBatch) throws(WALError) {
        try append(
            hardState: batch.hardState.map { WALHardState(term: $0.term, vote: $0.vote, commit: $0.commit) },
            snapshot: batch.snapshot.map { WALSnapshot(index: $0.index, term: $0.term) }
        ) { () throws(WALError) in
            for entry in batch.entries { try append(entry) }
        }
    }

    private func append(_ entry: Entry) throws(WALError) {
        try entry.data.withUnsafeBufferPointer { payload throws(WALError) in
            try append(
                WALEntry(
                    index: entry.index, term: entry.term, kind: entry.kind.rawValue,
                    payload: UnsafeRawBufferPointer(payload)))
        }
    }

    /// Records that the backend is durable and deletes the segments that are no longer needed.
    ///
    /// - Parameter recorded: called between the two steps.
    package func release(_ release: LogRelease, recorded: () -> Void = {}) throws(WALError) {
        var state = hardState
        state.commit = max(state.commit, min(release.commit, lastIndex))
        try append(state)
        if release.applied.index > snapshot.index {
            try append(release.applied, restartsLog: false)
        }
        try flush()
        recorded()
        try truncate(before: min(release.keepFrom, state.commit &+ 1))
    }
}
