import MoonraftKVCodec

@testable import MoonraftStorage

/// Records for tests, by their main revision.
enum StoredRecords {
    static func key(_ main: Int64) -> [UInt8] { RevisionKey(main: main, sub: 0).withBytes { [UInt8]($0) } }

    static func record(_ main: Int64, value: [UInt8]) -> [UInt8] {
        var writer = ByteWriter()
        writer.string(1, "key-\(main)")
        for field: UInt32 in [2, 3] { writer.int64(field, main) }
        writer.int64(4, 1)
        writer.data(5, value)
        writer.int64(6, 77)
        return writer.bytes
    }

    static func text(_ count: Int) -> [UInt8] {
        var bytes = Array(String(repeating: "abcdefghijklmnopqrstuvw", count: count / 23 + 1).utf8)
        bytes.removeLast(bytes.count - count)
        return bytes
    }

    static func noise(_ count: Int) -> [UInt8] {
        let words = (0...count / 8).map { _ in UInt64.random(in: 0 ... .max) }
        return words.withUnsafeBytes { Array(UnsafeRawBufferPointer(rebasing: $0[..<count])) }
    }
}

extension Backend {
    /// Appends records from revision 2 on.
    func append(values: [[UInt8]], compresses: Bool = true) throws {
        try update { transaction throws(BackendError) in
            if !compresses { transaction.endCompression() }
            for (main, value) in zip(Int64(2)..., values) {
                try transaction.put(
                    .key, StoredRecords.key(main), StoredRecords.record(main, value: value), append: true)
            }
        }
    }
}
