// Put, delete and compaction (etcd server/etcdserver/txn/put.go, txn/delete.go, apply/backend.go).

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    func applyPut(
        _ body: UnsafeRawBufferPointer, _ requester: Principal?
    ) throws(ApplyError) -> ApplyResult {
        let request = try decode(body, as: PutRequestView.init)
        try RequestCheck.put(request)
        try checkLease(of: request, requester)
        let cost = QuotaCost.put(request)
        try rejectGrowth(cost: cost)
        let fits = fitsQuota(cost: cost)
        if request.lease != 0 && !hasLease(request.lease) { throw .leaseNotFound }

        store.begin(reader: reader)
        var response: [UInt8] = []
        if request.needsPrevious {
            guard let previous = store.metadata(inTransaction: request.key) else {
                if request.ignoreValue || request.ignoreLease {
                    _ = store.commit()
                    throw .keyNotFound
                }
                put(request.key, request.value, lease: request.lease)
                return finishPut(response, fits)
            }
            if request.ignoreValue, keyValue(of: previous) == nil {
                _ = store.commit()
                throw .dataLoss
            }
            var writer = ByteWriter(reusing: response)
            put(request, over: previous, into: &writer)
            response = writer.bytes
        } else {
            put(request.key, request.value, lease: request.lease)
        }
        return finishPut(response, fits)
    }

    private func finishPut(_ response: [UInt8], _ fits: Bool)
        -> ApplyResult
    {
        let events = commitWrites()
        return ApplyResult(
            error: fits ? nil : .noSpace, revision: store.currentRevision,
            body: fits ? response : [], events: events)
    }

    func applyDeleteRange(_ body: UnsafeRawBufferPointer)
        throws(ApplyError) -> ApplyResult
    {
        let request = try decode(body, as: DeleteRangeRequestView.init)
        try RequestCheck.deleteRange(request)
        try rejectWhenCorrupt()
        store.begin(reader: reader)
        var writer = ByteWriter(capacity: 0)
        deleteRange(request, into: &writer)
        let events = commitWrites()
        return ApplyResult(revision: store.currentRevision, body: writer.bytes, events: events)
    }

    func applyCompact(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let request = try decode(body, as: CompactionRequestView.init)
        try rejectWhenCorrupt()
        do throws(MVCCError) {
            try store.compact(to: request.revision)
        } catch {
            throw ApplyError(error)
        }
        return ApplyResult(
            revision: store.currentRevision,
            effect: .compactionStarted(revision: request.revision, physical: request.physical))
    }

    func attribute(to author: [UInt8]) { store.attribute(to: author, isKept: featureLevel >= .release09) }

    // MARK: Inside the open transaction

    /// Writes a key and moves it from its old lease to the new one. The new lease must exist.
    func put(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, lease: Int64) {
        operations.puts &+= 1
        operations.putBytes &+= UInt64(key.count + value.count)
        let previous = store.put(key: key, value: value, lease: lease)
        let oldLease = previous?.lease ?? 0
        if oldLease == lease { return }
        if oldLease != 0 { lessor.detach(key, from: oldLease) }
        if lease == 0 { return }
        grantIfShared(lease)
        lessor.attach(key, to: lease)
    }

    /// Applies a put to an existing key when its flags refer to the previous key-value pair. Writes `prev_kv`
    /// (field 2 of PutResponse) if requested.
    func put(
        _ request: PutRequestView, over previous: KeyMetadata, into writer: inout ByteWriter
    ) {
        // The record stays valid even if the transaction writes the key again.
        if request.prevKV, buildsResponse {
            if let record = store.record(of: previous) { writer.message(2, record) } else { hasReadDamage = true }
        }
        var value = request.value
        if request.ignoreValue {
            guard let kept = keyValue(of: previous) else {
                preconditionFailure("the record at \(previous.revision) was damaged in the middle of a transaction")
            }
            value = kept.value
        }
        put(request.key, value, lease: request.ignoreLease ? previous.lease : request.lease)
    }

    /// Reads and decodes the record of a version; nil when it is damaged.
    func keyValue(of metadata: KeyMetadata) -> KeyValueView? {
        if let record = store.record(of: metadata), let view = try? KeyValueView(record) { return view }
        store.noteDamage(at: metadata.revision)
        hasReadDamage = true
        return nil
    }

    /// Deletes a range and detaches its keys from their leases. Writes fields 2 and 3 of DeleteRangeResponse.
    func deleteRange(_ request: DeleteRangeRequestView, into writer: inout ByteWriter) {
        var previous = ByteWriter(capacity: 0)
        if request.prevKV, buildsResponse {
            rangeForDelete(request, into: &previous)
        }
        writer.int64(2, delete(request.key, request.rangeEnd))
        writer.raw(previous.bytes)
    }

    /// - Returns: the number of deleted keys.
    func delete(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> Int64 {
        operations.deletes &+= 1
        return store.deleteRange(key: key, rangeEnd: rangeEnd) { [lessor] key, metadata in
            if metadata.lease != 0 { lessor.detach(key, from: metadata.lease) }
        }
    }

    /// Writes the key-value pairs of a range as field 3, `prev_kvs`.
    private func rangeForDelete(_ request: DeleteRangeRequestView, into writer: inout ByteWriter) {
        do throws(MVCCError) {
            _ = try store.range(
                inTransaction: RangeQuery(key: request.key, rangeEnd: request.rangeEnd),
                into: &writer)
        } catch {
            return readFailed(error)
        }
        writer.retag(from: 2, to: 3)
    }

    /// Handles a failed read for a response. Its revision has been checked, so only damage can cause this.
    func readFailed(_ error: MVCCError) {
        guard case .corruptRecord(let revision) = error else { preconditionFailure("a checked range failed: \(error)") }
        store.noteDamage(at: revision)
        hasReadDamage = true
    }
}

extension PutRequestView {
    /// Whether the put refers to the previous key-value pair.
    var needsPrevious: Bool { prevKV || ignoreValue || ignoreLease }
}

extension ApplyError {
    init(_ error: MVCCError) {
        switch error {
        case .compacted: self = .compacted
        case .futureRevision: self = .futureRevision
        case .sealed: self = .importing
        case .sortTooLarge: self = .responseTooLarge
        case .corruptRecord: self = .dataLoss
        }
    }
}

extension Command.Parts {
    /// Why the command changes keys; nil if it changes none.
    var reason: EventReason? {
        switch kind {
        case .put, .deleteRange: origin == .plugin ? .plugin : .client
        case .txn: origin == .plugin ? .plugin : .transaction
        case .leaseRevoke: origin == .core ? .leaseExpired : .leaseRevoked
        default: nil
        }
    }
}
