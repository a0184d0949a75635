// Reads the fields of messages that proto/ no longer has.

import MoonraftKVCodec

extension [UInt8] {
    /// The last number with this tag in a protobuf message, or 0.
    func field(_ number: UInt32) throws -> UInt64 {
        try withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            var found: UInt64 = 0
            while let tag = try reader.next() {
                if tag.field == number { found = try reader.uint64(tag) } else { try reader.skip(tag) }
            }
            return found
        }
    }

    /// The strings or messages with this tag in a protobuf message.
    func repeatedField(_ number: UInt32) throws -> [[UInt8]] {
        try withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            var found: [[UInt8]] = []
            while let tag = try reader.next() {
                if tag.field == number { found.append(Array(try reader.slice(tag))) } else { try reader.skip(tag) }
            }
            return found
        }
    }
}
