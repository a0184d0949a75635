// What the state machine records about its own past.

import MoonraftFormats
import MoonraftMVCC
import MoonraftWire

extension StateMachine {
    /// Nil while this member has no state. The replica adds the end of the log.
    package var lineageSummary: LineageSummary? {
        guard appliedIndex > 0 else { return nil }
        var summary = LineageSummary()
        summary.identity = lineage
        summary.termStarts = termStarts
        summary.appliedIndex = appliedIndex
        summary.appliedTerm = appliedTerm
        summary.revision = store.currentRevision
        summary.lastWrite = lastWrite
        return summary
    }

    /// Records the first entry of a later term. Call it before the entry counts as applied.
    func noteTermStart(index: UInt64, term: UInt64, data: [UInt8]) {
        guard appliedIndex > 0, index == appliedIndex + 1 else { return }
        termStarts.append(index: index, term: term, previousTerm: appliedTerm, data: data)
    }

    /// An entry that a forced member has taken over from its parent has no effect.
    func applyConcede(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let request: Format_Concede = try decodeProto(body)
        if request.lineage == lineage.id { lineage.concededTo = request.hasWinner ? request.winner : nil }
        return ApplyResult(revision: store.currentRevision)
    }

    /// Each leader may propose one, and only the first has an effect.
    func applyBeginLineage(_ body: UnsafeRawBufferPointer, now: LeaseTime) throws(ApplyError) -> ApplyResult {
        let request: Format_BeginLineage = try decodeProto(body)
        guard lineage.isPending else { return ApplyResult(revision: store.currentRevision) }
        defer { lineage.firstRevision = store.currentRevision }
        lineage.assign(id: request.id, time: request.time)
        // The backup of a read-only copy replaces the source of that copy.
        if lineage.cause == .restore, importing?.isOpen == true { finishImport(now: now) }
        guard lineage.needsRevisionBump else { return ApplyResult(revision: store.currentRevision) }
        lineage.needsRevisionBump = false
        let named = request.revision > store.currentRevision ? request.revision : nil
        let revision = named ?? RestoredRevision.after(store.currentRevision, at: request.time)
        store.adoptRevision(revision)
        do throws(MVCCError) {
            try store.compact(to: revision)
        } catch {
            throw ApplyError(error)
        }
        return ApplyResult(revision: revision, effect: .revisionRaised)
    }
}

extension Command {
    /// - Parameters:
    ///   - id: a random number.
    ///   - time: microseconds since 1970.
    package static func beginLineage(id: UInt64, time: UInt64) -> [UInt8] {
        let request = Format_BeginLineage.with {
            $0.id = id
            $0.time = time
        }
        return encode(kind: .beginLineage, origin: .core, body: request.encoded)
    }

    /// - Parameter winner: the id of the lineage that goes on; nil to take the concession back.
    package static func concede(_ lineage: Lineage, to winner: UInt64?) -> [UInt8] {
        let request = Format_Concede.with {
            $0.lineage = lineage.id
            if let winner { $0.winner = winner }
        }
        return encode(kind: .concede, origin: .core, body: request.encoded)
    }
}

extension Member {
    /// Whether this id has had a log, so that it must not return with an empty one. A member publishes its client URLs
    /// through the log. Some versions of etcd do not store these, so there a name counts too.
    package func hasTakenPart(in lineage: Lineage?) -> Bool {
        !clientURLs.isEmpty || (lineage?.cause == .etcdImport && !name.isEmpty)
    }
}
