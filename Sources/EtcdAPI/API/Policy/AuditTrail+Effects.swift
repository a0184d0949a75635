// Adds the effects of a request to its audit record. They come from the response and the command's result.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftStateMachine
import MoonraftWire

extension AuditTrail {
    /// Records what a command did. Must be called before ``completed(_:revision:index:term:)``.
    func applied(_ result: ApplyResult) {
        if case .leaseRevoked(_, _, let keys) = result.effect { record.deleted = Int64(keys) }
        guard result.error == nil else {
            // A full database or a response that is too large fails the request after its changes.
            record.isAppliedDespiteError = result.events != nil
            return
        }
        switch record.request.rpc {
        case .txn: result.body.withUnsafeBytes(ran)
        case .deleteRange: record.deleted = result.body.withUnsafeBytes { try? TxnEffects.deleted($0) }
        case .leaseRevoke: revoked(result.events)
        case .pluginPush:
            if let pushed = try? Moonraftpb_PluginPutSetResponse(serializedBytes: result.body) {
                describe("set \(pushed.number)", outbox.node.details(ofSet: pushed.number))
            }
        case .pluginActivate, .pluginRollback, .pluginDeactivate:
            if let begun = try? Moonraftpb_PluginActivateResponse(serializedBytes: result.body).activation {
                let details = outbox.node.details(ofSet: begun.set) + [("activation", .counter(begun.id))]
                describe("set \(begun.set)", details)
                outbox.node.remember(begun.id, by: record.identity)
            }
        default: break
        }
    }

    private func revoked(_ batch: EventBatch?) {
        var keys: [[UInt8]] = []
        if let batch {
            for (position, event) in batch.events.enumerated() where batch.plugin(of: position) == nil {
                keys.append(Array(batch.bytes[event.key]))
            }
        }
        record.request.showRevokedKeys(keys, count: keys.count)
    }

    /// Records which operations of a transaction ran.
    ///
    /// - Parameter response: the fields of its TxnResponse.
    func ran(_ response: UnsafeRawBufferPointer) { (try? TxnEffects(response))?.mark(&record) }

    /// Records the lease of a grant, which the member may have chosen.
    func name(lease: Int64) { record.request.lease = lease }

    /// Records details that only the service knows.
    package func describe(_ name: String? = nil, _ details: AuditRecord.Details) {
        if let name { record.request.name = name }
        record.details += details
    }
}

/// What a transaction did, by the paths of its operations (`success.0.failure.1`).
struct TxnEffects {
    /// The branch that each transaction took, by the start of the paths in it: "" for the outermost, `success.0.` for a
    /// nested one. A nested transaction that did not run is missing.
    private var branches: [Substring: AuditRecord.Branch] = [:]
    private var deleted: [String: Int64] = [:]

    init(_ response: UnsafeRawBufferPointer) throws(DecodeError) { try read(response, at: "") }

    /// TxnResponse {2 succeeded, 3 responses*}, with ResponseOp {1 range, 2 put, 3 delete, 4 txn}. This member wrote the
    /// response, so it is nested no deeper than the request.
    private mutating func read(_ response: UnsafeRawBufferPointer, at start: String) throws(DecodeError) {
        var branch = AuditRecord.Branch.failure
        var responses: [UnsafeRawBufferPointer] = []
        var reader = ProtoReader(response)
        while let tag = try reader.next() {
            switch tag.field {
            case 2: branch = try reader.bool(tag) ? .success : .failure
            case 3: responses.append(try reader.slice(tag))
            default: try reader.skip(tag)
            }
        }
        branches[start[...]] = branch
        for (index, response) in responses.enumerated() {
            var reader = ProtoReader(response)
            guard let tag = try reader.next(), tag.field >= 3 else { continue }
            let path = "\(start)\(branch.rawValue).\(index)"
            let inner = try reader.slice(tag)
            if tag.field == 3 { deleted[path] = try Self.deleted(inner) } else { try read(inner, at: path + ".") }
        }
    }

    /// DeleteRangeResponse {2 deleted}.
    static func deleted(_ response: UnsafeRawBufferPointer) throws(DecodeError) -> Int64 {
        var reader = ProtoReader(response)
        while let tag = try reader.next() {
            if tag.field == 2 { return try reader.int64(tag) }
            try reader.skip(tag)
        }
        return 0
    }

    func mark(_ record: inout AuditRecord) {
        record.branch = branches[""]
        if !deleted.isEmpty { record.deleted = deleted.values.reduce(0, +) }
        for i in record.request.ops.indices {
            let path = record.request.ops[i].path
            // An added write has the path of the operation with which it runs, or none.
            record.request.ops[i].isSkipped = !path.isEmpty && !ran(path)
            if record.request.ops[i].author == nil { record.request.ops[i].deleted = deleted[path] }
        }
    }

    private func ran(_ path: String) -> Bool {
        guard let list = path.split(separator: ".").dropLast().last, let branch = branches[path[..<list.startIndex]]
        else { return false }
        return list == "compare" || list == branch.rawValue
    }
}
