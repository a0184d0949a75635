import MoonraftDisk
import MoonraftKVCodec

extension Backend {
    package typealias AddPair = (BackendBucket, UnsafeRawBufferPointer, UnsafeRawBufferPointer)
        throws(BackendFileError) -> Void

    /// The size of the buffer for pairs. Each time it is full, one durable transaction follows.
    private static let batchBytes = 32 << 20

    /// Fills a new backend with the pairs of another file. Its records must ascend.
    ///
    /// - Parameter author: gives that of each record, in their order.
    package func fill(
        author: @escaping (RevisionKey) -> [UInt8] = { _ in [] },
        _ read: (@escaping AddPair) throws(BackendFileError) -> Void
    ) throws {
        var batch = PairBatch()
        var failure: BackendError?
        do throws(BackendFileError) {
            try read { [self] bucket, key, value throws(BackendFileError) in
                batch.add(bucket, key, value, author: bucket == .key ? RevisionKey(key).map(author) ?? [] : [])
                guard batch.bytes.count >= Self.batchBytes else { return }
                do throws(BackendError) { try batch.write(to: self) } catch {
                    failure = error
                    throw BackendFileError("bucket \(bucket.name)", "\(error)")
                }
            }
        } catch {
            if let failure { throw failure }
            throw error
        }
        try batch.write(to: self)
    }
}

/// Pairs in one contiguous buffer.
private struct PairBatch {
    private(set) var bytes: [UInt8] = []
    private var pairs: [(bucket: BackendBucket, keyBytes: Int, valueBytes: Int, authorBytes: Int)] = []

    mutating func add(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, author: [UInt8]
    ) {
        bytes.append(contentsOf: key)
        bytes.append(contentsOf: value)
        bytes += author
        pairs.append((bucket, key.count, value.count, author.count))
    }

    /// Writes and removes all pairs.
    mutating func write(to backend: Backend) throws(BackendError) {
        try bytes.withRawBytes { bytes throws(BackendError) in
            try backend.update { transaction throws(BackendError) in
                var start = 0
                for pair in pairs {
                    let middle = start + pair.keyBytes
                    let end = middle + pair.valueBytes
                    // Only the records sort after everything that the backend already has.
                    try transaction.put(
                        pair.bucket, key: UnsafeRawBufferPointer(rebasing: bytes[start..<middle]),
                        value: UnsafeRawBufferPointer(rebasing: bytes[middle..<end]),
                        author: UnsafeRawBufferPointer(rebasing: bytes[end..<end + pair.authorBytes]),
                        append: pair.bucket == .key)
                    start = end + pair.authorBytes
                }
            }
        }
        bytes.removeAll(keepingCapacity: true)
        pairs.removeAll(keepingCapacity: true)
    }
}
