import MoonraftKVCodec

/// Reads integer fields 1 to 3 of a message. Missing fields are 0.
struct NumberFields {
    private var values: (Int64, Int64, Int64) = (0, 0, 0)

    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: values.0 = try reader.int64(tag)
            case 2: values.1 = try reader.int64(tag)
            case 3: values.2 = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
    }

    subscript(field: Int) -> Int64 {
        switch field {
        case 1: values.0
        case 2: values.1
        default: values.2
        }
    }
}
