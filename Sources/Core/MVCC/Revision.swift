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
