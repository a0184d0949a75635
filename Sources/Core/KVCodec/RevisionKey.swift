/// A key in bucket `key`: a revision, encoded so that keys sort like revisions.
///
/// ```
/// 0  main u64, big-endian
/// 8  '_'
/// 9  sub u64, big-endian
/// 17 't' for a tombstone; absent otherwise
/// ```
///
/// The encoding is etcd's (server/storage/mvcc/revision.go), so buckets can be copied in both directions.
@usableFromInline package struct RevisionKey: Equatable, Sendable {
    @inlinable package static var byteCount: Int { 17 }
    @inlinable package static var tombstoneByteCount: Int { 18 }

    @usableFromInline package let main: Int64
    @usableFromInline package let sub: Int64
    @usableFromInline package let isTombstone: Bool

    @inlinable package init(main: Int64, sub: Int64, isTombstone: Bool = false) {
        self.main = main
        self.sub = sub
        self.isTombstone = isTombstone
    }

    /// Nil when the bytes are not a revision key.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count == Self.byteCount || bytes.count == Self.tombstoneByteCount,
            bytes[8] == UInt8(ascii: "_")
        else {
            return nil
        }
        isTombstone = bytes.count == Self.tombstoneByteCount
        guard !isTombstone || bytes[17] == UInt8(ascii: "t") else {
            return nil
        }
        main = Int64(bigEndian: bytes.loadUnaligned(fromByteOffset: 0, as: Int64.self))
        sub = Int64(bigEndian: bytes.loadUnaligned(fromByteOffset: 9, as: Int64.self))
    }

    package func precedes(_ other: RevisionKey) -> Bool { (main, sub) < (other.main, other.sub) }

    /// Whether this is the next record of the same transaction as `previous`, or the first one of the next.
    package func follows(_ previous: RevisionKey) -> Bool {
        main == previous.main ? sub == previous.sub &+ 1 : main == previous.main &+ 1 && sub == 0
    }

    /// Calls `body` with the 17 or 18 bytes of the key. They are on the stack.
    @inlinable package func withBytes<Result, Failure: Error>(
        _ body: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        var words: (UInt64, UInt64, UInt64) = (0, 0, 0)
        return try withUnsafeMutableBytes(of: &words) { raw throws(Failure) in
            raw.storeBytes(of: main.bigEndian, as: Int64.self)
            raw.storeBytes(of: UInt8(ascii: "_"), toByteOffset: 8, as: UInt8.self)
            raw.storeBytes(of: sub.bigEndian, toByteOffset: 9, as: Int64.self)
            raw.storeBytes(of: UInt8(ascii: "t"), toByteOffset: 17, as: UInt8.self)
            let count = isTombstone ? Self.tombstoneByteCount : Self.byteCount
            return try body(UnsafeRawBufferPointer(rebasing: raw[..<count]))
        }
    }
}
