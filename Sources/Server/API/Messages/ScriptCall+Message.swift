import MoonraftKVCodec
import MoonraftPluginRuntime

extension ScriptCall {
    /// Decodes moonraftpb.CallRequest {1 name, 2 arguments}.
    init(_ message: UnsafeRawBufferPointer) throws(DecodeError) {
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
    var key: [UInt8] { Self.keyPrefix + name.utf8 }

    /// Whether a put of this key is a call.
    static func isCall(_ key: UnsafeRawBufferPointer) -> Bool {
        key.first == UInt8(ascii: "m") && key.starts(with: keyPrefix)
    }
}
