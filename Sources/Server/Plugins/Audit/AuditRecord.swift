// Audit records. AuditBatch.swift carries them to the plugin thread.

import Text

/// One stage of one request, as the `audit` hooks see it (docs/plugin-api.md 5.5). The caller never adds a password or
/// a token.
package struct AuditRecord: Sendable {
    package typealias Stage = PluginMatch.Stage
    package typealias Details = [(key: String, value: JSONValue)]
    package enum Branch: String, Sendable { case success, failure }

    package var stage: Stage
    /// The same in all stages of a request.
    package var id: String
    package var microseconds: Int64
    package var clusterID: UInt64
    package var memberID: UInt64
    package var request: PluginRequest
    package var identity: PluginIdentity
    package var decisions: [DecisionRecord] = []
    /// No hook and no core check denied it.
    package var isAllowed = true
    /// gRPC code and text of the answer. In the stage *decided*, those of the decision.
    package var code = 0
    package var message = ""
    /// The branch that a transaction took; nil if it did not run.
    package var branch: Branch?
    /// How many keys it removed; nil if it ran no delete.
    package var deleted: Int64?
    /// The write was proposed, but the member stopped waiting for it. It may have been applied.
    package var isOutcomeUnknown = false
    /// It changed keys although the client got an error.
    package var isAppliedDespiteError = false
    /// Facts of calls without keys, such as the digests of a plugin set.
    package var details: Details = []
    /// A caller without a login was rejected. Such a record has a smaller size limit.
    package var isOfStranger = false
    /// A plugin may get no other record of this request, so `match.stages` must not drop it.
    package var ignoresStages = false
    package var resultRevision: Int64 = 0
    package var term: UInt64 = 0
    package var index: UInt64 = 0
    /// Time in the hooks.
    package var hooksMicroseconds: Int64 = 0
    /// Time from the decision to the answer: waiting, replication and apply.
    package var raftMicroseconds: Int64 = 0
    package var totalMicroseconds: Int64 = 0

    package init(
        stage: Stage, id: String, microseconds: Int64, clusterID: UInt64, memberID: UInt64, request: PluginRequest,
        identity: PluginIdentity
    ) {
        self.stage = stage
        self.id = id
        self.microseconds = microseconds
        self.clusterID = clusterID
        self.memberID = memberID
        self.request = request
        self.identity = identity
    }

    /// Turns it into the record of another request, and keeps the memory. `request` already is the new one.
    package mutating func restart(
        id: String, clusterID: UInt64, memberID: UInt64, identity: PluginIdentity
    ) {
        // Field by field, because assigning a new value would copy it and count all its references.
        stage = .decided
        self.id = id
        microseconds = 0
        self.clusterID = clusterID
        self.memberID = memberID
        if self.identity !== identity { self.identity = identity }
        if !decisions.isEmpty { decisions = [] }
        isAllowed = true
        code = 0
        if !message.isEmpty { message = "" }
        (branch, deleted, details) = (nil, nil, [])
        (isAppliedDespiteError, isOfStranger, ignoresStages) = (false, false, false)
        isOutcomeUnknown = false
        (resultRevision, term, index) = (0, 0, 0)
        (hooksMicroseconds, raftMicroseconds, totalMicroseconds) = (0, 0, 0)
    }
}

/// A record and its size, passed as one reference. The record itself has hundreds of bytes and a dozen references.
///
/// `@unchecked Sendable`: confined to the event loop that created it. If it is queued, only the plugin thread uses it
/// from then on.
package final class AuditEntry: @unchecked Sendable {
    package var record: AuditRecord
    /// Approximate size in bytes, as of the last ``measure()``.
    package private(set) var bytes = 0

    package init(_ record: consuming AuditRecord) {
        self.record = record
        measure()
    }

    /// An empty entry.
    package convenience init() {
        self.init(
            AuditRecord(
                stage: .decided, id: "", microseconds: 0, clusterID: 0, memberID: 0,
                request: PluginRequest(rpc: .range), identity: Self.nobody))
    }

    private static let nobody = PluginIdentity()

    /// Measures the request, which must not change afterwards.
    package func measure() {
        bytes = record.request.ops.withUnsafeBufferPointer { ops in
            var bytes = 512 + ops.count * MemoryLayout<PluginOp>.stride
            for i in ops.indices {
                bytes += ops[i].key.count + ops[i].rangeEnd.count + ops[i].value.count + ops[i].path.utf8.count
            }
            return bytes
        }
    }
}

/// Entries of one event loop for reuse, because a record consists of about ten blocks of memory. The most recently
/// returned entry is used first, since its memory is still in the cache.
///
/// It keeps at most ``capacity`` entries of at most ``keptBytes`` each, and frees others.
package struct AuditEntryPool {
    package static let capacity = 512
    package static let keptBytes = 4096

    private var ready: [AuditEntry] = []

    package init() {}

    /// An entry with the contents of an earlier request.
    package mutating func take() -> AuditEntry { ready.popLast() ?? AuditEntry() }

    /// Returns an entry that nobody else uses.
    package mutating func give(_ entry: AuditEntry) {
        if ready.count < Self.capacity && entry.bytes <= Self.keptBytes { ready.append(entry) }
    }
}
