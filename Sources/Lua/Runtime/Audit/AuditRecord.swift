import MoonraftBase
import MoonraftText

/// One stage of one request, as the `audit` hooks see it (docs/plugins/other-systems.md). The caller never adds a password or
/// a token.
package struct AuditRecord: Sendable {
    package typealias Stage = PluginMatch.Stage
    package typealias Details = [(key: String, value: JSONValue)]
    package enum Branch: String, Sendable { case success, failure }

    package var stage: Stage
    /// The same in all stages of a request.
    package var id: String
    /// In hexadecimal digits; empty unless the request is traced.
    package var traceID = ""
    package var microseconds: Int64
    package var clusterID: UInt64
    package var memberID: MemberID
    package var request: PluginRequest
    package var identity: PluginIdentity
    package var decisions: [DecisionRecord] = []
    /// No hook and no core check denied it.
    package var isAllowed = true
    /// The gRPC code and message of the response. In the stage *decided*, those of the decision.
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
    /// It was made from the history of the keys, because the original may be lost. It lacks all that the history does not keep.
    package var isRebuilt = false
    /// Details of calls without keys, such as the digests of a plugin set.
    package var details: Details = []
    /// An unauthenticated caller was rejected. Such a record has a smaller size limit.
    package var isOfUnauthenticatedClient = false
    /// A plugin may get no other record of this request, so `match.stages` must not drop it.
    package var ignoresStages = false
    package var resultRevision: Int64 = 0
    package var term: UInt64 = 0
    package var index: UInt64 = 0
    /// Time in the hooks.
    package var hooksMicroseconds: Int64 = 0
    /// Time from the decision to the response: waiting, replication and apply.
    package var raftMicroseconds: Int64 = 0
    package var totalMicroseconds: Int64 = 0

    package init(
        stage: Stage, id: String, microseconds: Int64, clusterID: UInt64, memberID: MemberID, request: PluginRequest,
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

    /// The approximate memory of the record, for the limits of queues.
    package var byteCount: Int {
        request.ops.reduce(512) { bytes, op in
            bytes + MemoryLayout<PluginOp>.stride + op.key.count + op.rangeEnd.count + op.value.count
                + op.path.utf8.count
        }
    }
}
