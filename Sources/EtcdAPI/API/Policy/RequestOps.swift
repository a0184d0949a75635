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
