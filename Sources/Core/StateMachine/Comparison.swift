import MoonraftKVCodec
import MoonraftMVCC

/// Evaluates a comparison of a transaction for one key (etcd server/etcdserver/txn/txn.go, compareKV).
///
/// As in etcd, an unknown target compares as equal, and a comparison with an unknown result is true.
package enum Comparison {
    /// Compares the metadata in the index. Not for target VALUE.
    static func holds(_ compare: CompareView, _ metadata: KeyMetadata) -> Bool {
        evaluate(
            compare, create: metadata.createRevision, mod: metadata.modRevision,
            version: metadata.version, lease: metadata.lease)
    }

    /// Compares a whole record.
    package static func holds(_ compare: CompareView, _ record: KeyValueView) -> Bool {
        if compare.target == CompareTarget.value {
            // If the request sets another field of the oneof, its value is empty.
            return holds(compare.result, order: KeyRange.compare(record.value, compare.value))
        }
        return evaluate(
            compare, create: record.createRevision, mod: record.modRevision,
            version: record.version, lease: record.lease)
    }

    /// The result when no key exists. All numbers count as 0. A comparison of values is always false.
    package static func holdsForNothing(_ compare: CompareView) -> Bool {
        if compare.target == CompareTarget.value { return false }
        return evaluate(compare, create: 0, mod: 0, version: 0, lease: 0)
    }

    private static func evaluate(
        _ compare: CompareView, create: Int64, mod: Int64, version: Int64, lease: Int64
    ) -> Bool {
        let order: Int =
            switch compare.target {
            case CompareTarget.version: Self.order(version, compare.numberOfTarget)
            case CompareTarget.create: Self.order(create, compare.numberOfTarget)
            case CompareTarget.mod: Self.order(mod, compare.numberOfTarget)
            case CompareTarget.lease: Self.order(lease, compare.numberOfTarget)
            default: 0
            }
        return holds(compare.result, order: order)
    }

    private static func order(_ left: Int64, _ right: Int64) -> Int {
        left == right ? 0 : left < right ? -1 : 1
    }

    private static func holds(_ result: Int32, order: Int) -> Bool {
        switch result {
        case CompareResult.equal: order == 0
        case CompareResult.notEqual: order != 0
        case CompareResult.greater: order > 0
        case CompareResult.less: order < 0
        default: true
        }
    }
}
