import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftStateMachine

/// Makes the audit records of past writes from the history. Confined to the thread of its reader.
package struct RebuiltRecords {
    /// The limits of one read.
    private static let maxEvents = 1_000
    private static let maxBytes = 1 << 20

    private let node: Node
    private let set: PluginSet
    private let reader: LMDBRecordReader
    package let times: RevisionTimes

    package init(_ node: Node, _ set: PluginSet, reader: LMDBRecordReader) {
        self.node = node
        self.set = set
        self.reader = reader
        times = node.status.replicated.times.withLock { $0 }
    }

    /// Whether a member has issued a request id.
    ///
    /// - Parameter prefix: that of the member's ids.
    package static func isID(_ id: String, of prefix: String) -> Bool {
        prefix.isEmpty ? !id.contains("/") : id.hasPrefix(prefix)
    }

    /// Passes on the records of the first of some revisions, in their order. A revision that no request has made has none.
    ///
    /// - Returns: the first revision that is left.
    package func read(
        _ revisions: ClosedRange<Int64>, where isWanted: (_ requestID: String, _ revision: Int64) -> Bool,
        _ take: (AuditRecord) -> Void
    ) throws(MVCCError) -> Int64 {
        try node.store.history(
            from: revisions.lowerBound, through: revisions.upperBound, maxEvents: Self.maxEvents,
            maxBytes: Self.maxBytes, hasAuthors: true, reader: reader
        ) { batch in
            let author = batch.author(of: 0)
            guard let id = author.requestID, isWanted(id, batch.revision) else { return }
            take(record(of: batch, id: id, user: author.user ?? ""))
        }
    }

    private func record(of batch: EventBatch, id: String, user: String) -> AuditRecord {
        var request = PluginRequest(rpc: .txn, ops: batch.events.indices.map { operation(at: $0, of: batch) })
        switch batch.reason {
        case .client: request.rpc = batch.events[0].isDelete ? .deleteRange : .put
        case .leaseRevoked:
            request.rpc = .leaseRevoke
            request.leaseKeys = request.ops.count { $0.author == nil }
        case .plugin: request.rpc = user.hasPrefix("plugin:") ? .timer : .call
        case .transaction, .leaseExpired, .unknown: break
        }
        // The history does not say which values a script has made from a secret one. And a job has the user of a timer, but
        // can have a lower level.
        if !set.environment.secrets.isEmpty || request.rpc == .timer {
            for position in request.ops.indices { request.ops[position].isSecret = true }
        }
        var record = AuditRecord(
            stage: .completed, id: id, microseconds: times.microseconds(of: batch.revision) ?? 0,
            clusterID: node.clusterID, memberID: node.memberID, request: request, identity: identity(user))
        record.isRebuilt = true
        record.ignoresStages = true
        record.resultRevision = batch.revision
        let deleted = request.ops.count { $0.kind == .deleteRange && $0.author == nil }
        if deleted > 0 { record.deleted = Int64(deleted) }
        return record
    }

    private func operation(at position: Int, of batch: EventBatch) -> PluginOp {
        let event = batch.events[position]
        var op = PluginOp(kind: event.isDelete ? .deleteRange : .put, key: batch.with(event.key, Array.init))
        op.value = batch.with(event.record) { (try? KeyValueView($0))?.value.array } ?? []
        op.lease = event.lease
        op.author = batch.plugin(of: position).map { PluginAuthor(id: $0) }
        return op
    }

    /// The history keeps neither roles nor claims.
    private func identity(_ user: String) -> PluginIdentity {
        if user.isEmpty { return PluginIdentity() }
        if user.hasPrefix("CN=") { return PluginIdentity(certificate: String(user.dropFirst(3))) }
        return PluginIdentity(user: user, claims: nil)
    }
}
