/// The position of a change in history: `main` counts transactions, `sub` counts the changes within one.
///
/// An empty store is at main revision 1, so the first write has revision 2 (etcd server/storage/mvcc/kvstore.go,
/// NewStore).
@usableFromInline package struct Revision: Comparable, Hashable, Sendable {
    @usableFromInline package var main: Int64
    @usableFromInline package var sub: Int64

    @inlinable package init(main: Int64, sub: Int64) {
        self.main = main
        self.sub = sub
    }

    @inlinable package static func < (left: Revision, right: Revision) -> Bool {
        left.main == right.main ? left.sub < right.sub : left.main < right.main
    }
}

/// An optional revision from the key index in 12 bytes instead of 24.
struct PackedRevision: Equatable {
    /// 0 stands for nil.
    private let main: Int64
    private let sub: UInt32

    @inline(__always) init(_ revision: Revision?) {
        main = revision?.main ?? 0
        sub = UInt32(truncatingIfNeeded: revision?.sub ?? 0)
    }

    @inline(__always) var revision: Revision? { main == 0 ? nil : Revision(main: main, sub: Int64(sub)) }
}
