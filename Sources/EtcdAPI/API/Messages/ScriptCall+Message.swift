import MoonraftBase
import MoonraftKVCodec
import MoonraftPluginRuntime
import MoonraftRPC

extension ScriptCall {
    /// Decodes moonraftpb.CallRequest {1 name, 2 arguments}.
    convenience init(_ message: UnsafeRawBufferPointer) throws(DecodeError) {
        var name = UnsafeRawBufferPointer(start: nil, count: 0)
        var arguments = [UInt8]()
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: name = try reader.slice(tag)
            case 2: arguments = try reader.slice(tag).array
            default: try reader.skip(tag)
            }
        }
        self.init(procedure: String(decoding: name, as: UTF8.self), arguments: arguments)
    }

    /// The key on which a caller needs permission to read and write.
    var key: [UInt8] { request.ops.first?.key ?? Self.keyPrefix + name.utf8 }

    /// Whether a put of this key is a call.
    static func isCall(_ key: UnsafeRawBufferPointer) -> Bool {
        key.first == UInt8(ascii: "m") && key.starts(with: keyPrefix)
    }
}

extension ScriptCall {
    /// The CallRequest for a put of the key of a call.
    static func message(of put: PutRequestView) throws(RPCStatus) -> [UInt8] {
        guard put.lease == 0, !put.ignoreLease, !put.ignoreValue else {
            throw RPCStatus(.invalidArgument, "moonraft: a call of a procedure has no lease and ignores nothing")
        }
        return ByteWriter.encode {
            $0.data(1, Array(put.key.dropFirst(keyPrefix.count)))
            $0.data(2, put.value)
        }
    }

    /// A transaction that does nothing itself. Its other branch needs the permissions of the call, so apply checks these
    /// again if roles have changed.
    var command: [UInt8] {
        // TxnRequest {3 failure: RequestOp {3 request_delete_range {1 key, 3 prev_kv}}}
        ByteWriter.encode { txn in
            txn.nested(3) { operation in
                operation.nested(3) {
                    $0.data(1, key)
                    $0.bool(3, true)
                }
            }
        }
    }
}

extension RPCStatus {
    package static let noPlugins = RPCStatus(.notFound, "moonraft: this member runs no plugins")
    static let callInTransaction = RPCStatus(
        .invalidArgument, "moonraft: a procedure is called with a put, not in a transaction")
}
