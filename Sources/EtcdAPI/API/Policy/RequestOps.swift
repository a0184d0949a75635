// Converts requests for plugins, and back.
//
// A transaction becomes a flat list of operations in wire order, each with its path. If a plugin changes operations,
// the original message is traversed again in the same order, and the changed fields are written back. So fields that
// plugins cannot see are not lost.

import MoonraftKVCodec
import MoonraftPluginRuntime
import MoonraftStateMachine
import MoonraftWire

/// Builds plugin requests from messages and messages from changed requests.
enum RequestOps {
    static func request(
        _ method: Method, _ kind: RPCKind, _ message: UnsafeRawBufferPointer
    ) throws(DecodeError) -> PluginRequest {
        var request = PluginRequest(rpc: kind)
        switch method {
        case .put: request.ops = [op(try PutRequestView(message))]
        case .range, .rangeStream: request.ops = [op(try RangeRequestView(message))]
        case .deleteRange: request.ops = [op(try DeleteRangeRequestView(message))]
        case .txn: try flatten(message, path: "", into: &request.ops)
        case .call: request = try ScriptCall(message).request
        case .compact: request.revision = try CompactionRequestView(message).revision
        case .watch: request.ops = [op(try WatchCreateRequest(message))]
        case .leaseGrant: (request.ttl, request.lease) = try LeaseNumbers.decode(message)
        case .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive:
            request.lease = try LeaseNumbers.decode(message).0
        // Show the user of a login but never the password.
        case .memberAdd: request.name = try texts(message, field: 1).joined(separator: ",")
        case .authenticate, .userAdd, .userGet, .userDelete, .userChangePassword, .roleAdd, .roleGet,
            .roleDelete, .pluginPutPiece, .pluginGetPiece, .pluginRunJob:
            request.name = try lastText(message, field: 1)
        case .userGrantRole, .userRevokeRole:
            request.name = try lastText(message, field: 1) + " " + lastText(message, field: 2)
        case .roleGrantPermission, .roleRevokePermission: request.name = try permission(method, message)
        case .memberUpdate: request.name = try texts(message, field: 2).joined(separator: ",")
        case .memberRemove, .memberPromote, .moveLeader:
            let id = try LeaseNumbers.decode(message).0
            request.name = String(UInt64(bitPattern: id), radix: 16)
        case .alarm:
            let alarm: Etcdserverpb_AlarmRequest? = try? decodeMessage(message)
            if let alarm, alarm.action != .get { request.name = "\(alarm.action) \(alarm.alarm)" }
        case .pluginActivate:
            let wanted: Moonraftpb_PluginActivateRequest? = try? decodeMessage(message)
            switch wanted?.target {
            case .previous?: request.rpc = .pluginRollback
            case .some(.none): request.rpc = .pluginDeactivate
            default: if let set = wanted?.set, set != 0 { request.name = "set \(set)" }
            }
        // These were rejected before the service made their requests.
        case .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign:
            request.name = method.name.lowercased()
        case .added:
            switch method.definition?.subject {
            case .text(let text): request.name = text
            case .firstField: request.name = try lastText(message, field: 1)
            case nil: break
            }
        default: break
        }
        return request
    }

    /// A role and the range that it is granted or loses: `reader read a/ a0`. Decoded as in the service, because two
    /// decoders could disagree about an unusual message.
    private static func permission(
        _ method: Method, _ message: UnsafeRawBufferPointer
    ) throws(DecodeError) -> String {
        func text(_ words: String...) -> String { words.joined(separator: " ") }
        if method == .roleRevokePermission {
            return try text(lastText(message, field: 1), lastText(message, field: 2), lastText(message, field: 3))
        }
        let request: Etcdserverpb_AuthRoleGrantPermissionRequest? = try? decodeMessage(message)
        guard let request else { throw .truncated }
        let key = String(decoding: request.perm.key, as: UTF8.self)
        let end = String(decoding: request.perm.rangeEnd, as: UTF8.self)
        return text(request.name, "\(request.perm.permType)", key, end)
    }

    /// The value of a field. If it occurs several times, the last value counts, as in all of protobuf.
    private static func lastText(
        _ message: UnsafeRawBufferPointer, field: UInt32
    ) throws(DecodeError) -> String {
        try texts(message, field: field).last ?? ""
    }

    private static func texts(
        _ message: UnsafeRawBufferPointer, field: UInt32
    ) throws(DecodeError) -> [String] {
        var found: [String] = []
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            if tag.field == field {
                found.append(String(decoding: try reader.slice(tag), as: UTF8.self))
            } else {
                try reader.skip(tag)
            }
        }
        return found
    }

    /// Encodes the message with the current fields of the operations.
    static func message(
        _ method: Method, _ request: PluginRequest, original: [UInt8]
    ) throws(DecodeError) -> [UInt8] {
        var writer = ByteWriter(capacity: original.count + 64)
        var failure: DecodeError?
        original.withUnsafeBytes { bytes in
            do throws(DecodeError) {
                var rest = request.ops[...]
                switch method {
                case .txn: try rewrite(bytes, &rest, into: &writer)
                case .put, .range, .rangeStream, .deleteRange:
                    try rewriteOne(method, bytes, &rest, into: &writer)
                default: writer.raw(bytes)
                }
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
        return writer.bytes
    }

    // MARK: Single operations

    static func op(_ put: PutRequestView) -> PluginOp {
        var op = PluginOp(kind: .put, key: put.key.array, value: put.value.array)
        op.lease = put.lease
        op.previousKV = put.prevKV
        op.ignoreValue = put.ignoreValue
        op.ignoreLease = put.ignoreLease
        return op
    }

    static func op(_ range: RangeRequestView) -> PluginOp {
        var op = PluginOp(
            kind: .range, key: range.key.array, rangeEnd: range.rangeEnd.array)
        op.limit = range.limit
        op.revision = range.revision
        op.keysOnly = range.keysOnly
        op.countOnly = range.countOnly
        op.serializable = range.serializable
        return op
    }

    static func op(_ delete: DeleteRangeRequestView) -> PluginOp {
        var op = PluginOp(
            kind: .deleteRange, key: delete.key.array, rangeEnd: delete.rangeEnd.array)
        op.previousKV = delete.prevKV
        return op
    }

    /// Plugins must learn what the compare really tests (`Comparison`), or they would judge the branch that does not run. So an
    /// operand that does not fit the target is 0, and a target or result that etcd does not know becomes its equivalent.
    static func op(_ compare: CompareView) -> PluginOp {
        var op = PluginOp(
            kind: .compare, key: compare.key.array, rangeEnd: compare.rangeEnd.array,
            value: compare.value.array)
        let target = UInt8(exactly: compare.target).flatMap(PluginOp.Target.init)
        guard let target, let result = UInt8(exactly: compare.result).flatMap(PluginOp.Result.init) else {
            // Such a compare asks whether the keys exist, always holds, or never does.
            let alwaysHolds = Comparison.holdsForNothing(compare)
            op.target = .version
            op.result = alwaysHolds || target == .value ? .greater : .less
            op.number = alwaysHolds ? -1 : 0
            return op
        }
        op.target = target
        op.result = result
        op.number = compare.numberOfTarget
        return op
    }

    /// Uses the same key as the watch hub: an empty key means the first key.
    static func op(_ watch: WatchCreateRequest) -> PluginOp {
        var op = PluginOp(
            kind: .watch, key: watch.key.isEmpty ? [0] : watch.key, rangeEnd: watch.rangeEnd)
        op.revision = watch.startRevision
        op.previousKV = watch.variant.withPrevious
        return op
    }
}

// Turns a transaction into a flat list of operations, and writes a plugin's changes back into the message.

extension RequestOps {
    static func flatten(
        _ message: UnsafeRawBufferPointer, path: String, depth: Int = 0, into ops: inout [PluginOp]
    ) throws(DecodeError) {
        if depth > maxTxnNesting { throw .nestingTooDeep }
        var counts = (compare: 0, success: 0, failure: 0)
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            switch tag.field {
            case 1:
                var op = op(try CompareView(try reader.slice(tag)))
                op.path = "\(path)compare.\(counts.compare)"
                counts.compare += 1
                ops.append(op)
            case 2:
                let here = "\(path)success.\(counts.success)"
                counts.success += 1
                try flattenOp(try reader.slice(tag), path: here, depth: depth, into: &ops)
            case 3:
                let here = "\(path)failure.\(counts.failure)"
                counts.failure += 1
                try flattenOp(try reader.slice(tag), path: here, depth: depth, into: &ops)
            default: try reader.skip(tag)
            }
        }
    }

    private static func flattenOp(
        _ message: UnsafeRawBufferPointer, path: String, depth: Int, into ops: inout [PluginOp]
    ) throws(DecodeError) {
        guard let (method, inner) = try member(message) else { return }
        var op: PluginOp
        switch method {
        case .range: op = self.op(try RangeRequestView(inner))
        case .put: op = self.op(try PutRequestView(inner))
        case .deleteRange: op = self.op(try DeleteRangeRequestView(inner))
        default:
            return try flatten(inner, path: path + ".", depth: depth + 1, into: &ops)
        }
        op.path = path
        ops.append(op)
    }

    /// The operation in a RequestOp. If it contains several, the last one counts.
    static func member(
        _ message: UnsafeRawBufferPointer
    ) throws(DecodeError) -> (Method, UnsafeRawBufferPointer)? {
        var found: (Method, UnsafeRawBufferPointer)?
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: found = (.range, try reader.slice(tag))
            case 2: found = (.put, try reader.slice(tag))
            case 3: found = (.deleteRange, try reader.slice(tag))
            case 4: found = (.txn, try reader.slice(tag))
            default: try reader.skip(tag)
            }
        }
        return found
    }

    static func rewrite(
        _ message: UnsafeRawBufferPointer, _ ops: inout ArraySlice<PluginOp>,
        into writer: inout ByteWriter
    ) throws(DecodeError) {
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            switch tag.field {
            case 1:
                // Plugins cannot change compares.
                _ = ops.popFirst()
                writer.message(1, try reader.slice(tag))
            case 2, 3:
                guard let (method, inner) = try member(try reader.slice(tag)) else { continue }
                var body = ByteWriter(capacity: inner.count + 32)
                if method == .txn {
                    try rewrite(inner, &ops, into: &body)
                } else {
                    try rewriteOne(method, inner, &ops, into: &body)
                }
                writer.nested(tag.field) { $0.message(Self.field(method), body.bytes) }
            default: try reader.skip(tag)
            }
        }
    }

    private static func field(_ method: Method) -> UInt32 {
        switch method {
        case .range: 1
        case .put: 2
        case .deleteRange: 3
        default: 4
        }
    }

    static func rewriteOne(
        _ method: Method, _ message: UnsafeRawBufferPointer, _ ops: inout ArraySlice<PluginOp>,
        into writer: inout ByteWriter
    ) throws(DecodeError) {
        guard let op = ops.popFirst() else {
            preconditionFailure("a plugin request lost operations")
        }
        switch method {
        case .put:
            writer.data(1, op.key)
            writer.data(2, op.value)
            writer.int64(3, op.lease)
            writer.bool(4, op.previousKV)
            writer.bool(5, op.ignoreValue)
            writer.bool(6, op.ignoreLease)
        case .deleteRange:
            writer.data(1, op.key)
            writer.data(2, op.rangeEnd)
            writer.bool(3, op.previousKV)
        default:
            let original = try RangeRequestView(message)
            writer.data(1, op.key)
            writer.data(2, op.rangeEnd)
            writer.int64(3, op.limit)
            writer.int64(4, original.revision)
            writer.int64(5, Int64(original.sortOrder))
            writer.int64(6, Int64(original.sortTarget))
            writer.bool(7, original.serializable)
            writer.bool(8, original.keysOnly)
            writer.bool(9, original.countOnly)
            writer.int64(10, original.minModRevision)
            writer.int64(11, original.maxModRevision)
            writer.int64(12, original.minCreateRevision)
            writer.int64(13, original.maxCreateRevision)
        }
    }
}
