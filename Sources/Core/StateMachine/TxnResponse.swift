import MoonraftKVCodec

// Writes the parts of a transaction's response. As in etcd, an inner header holds only the revision, and the header of
// a nested transaction's response is empty.
extension ByteWriter {
    /// Field 1 of an inner response: ResponseHeader {3 revision}.
    mutating func innerHeader(revision: Int64) {
        tag(1, 2)
        varint(UInt64(int64FieldSize(revision)))
        int64(3, revision)
    }

    /// Field 1 of a nested transaction's response: an empty ResponseHeader.
    mutating func emptyHeader() {
        tag(1, 2)
        varint(0)
    }

    /// Wraps what was written since `start` in a ResponseOp with member `field`, and makes that an element of
    /// `responses` (field 3 of TxnResponse). Moves the content once.
    mutating func closeResponse(from start: Int, field: UInt32) {
        var prefix = ByteWriter(capacity: 24)
        prefix.responsePrefix(field: field, length: count &- start)
        bytes.insert(contentsOf: prefix.bytes, at: start)
    }

    /// Begins the response to a range of a transaction, up to its first key.
    ///
    /// - Parameter length: the bytes of the fields that follow the header.
    mutating func beginRangeResponse(revision: Int64, length: Int) {
        let header = ByteWriter.encode { $0.innerHeader(revision: revision) }
        responsePrefix(field: ResponseField.range, length: header.count + length)
        raw(header)
    }

    /// Begins the response to a nested transaction, up to its first inner response.
    ///
    /// - Parameter length: the bytes of its inner responses.
    mutating func beginTxnResponse(succeeded: Bool, length: Int) {
        var head = ByteWriter()
        head.emptyHeader()
        head.bool(2, succeeded)
        responsePrefix(field: ResponseField.txn, length: head.count + length)
        raw(head.bytes)
    }

    private mutating func responsePrefix(field: UInt32, length: Int) {
        tag(3, 2)
        varint(UInt64(1 &+ varintSize(UInt64(length)) &+ length))
        tag(field, 2)
        varint(UInt64(length))
    }

    /// Changes the field number of consecutive length-delimited fields from `old` to `new`. Both must be below 16.
    mutating func retag(from old: UInt8, to new: UInt8) {
        var offset = 0
        while offset < bytes.count {
            precondition(bytes[offset] == old << 3 | 2, "field \(bytes[offset] >> 3) is not \(old)")
            bytes[offset] = new << 3 | 2
            offset += 1
            var length = 0
            var shift = 0
            while offset < bytes.count {
                let byte = bytes[offset]
                offset += 1
                length |= Int(byte & 0x7F) << shift
                shift += 7
                if byte < 0x80 { break }
            }
            offset += length
        }
    }
}

/// Members of ResponseOp.
enum ResponseField {
    static let range: UInt32 = 1, put: UInt32 = 2, deleteRange: UInt32 = 3, txn: UInt32 = 4
}
