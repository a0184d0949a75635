import MoonraftKVCodec
import MoonraftMVCC

/// The records of the backend that a request may read, in any branch. A member loads them before it serves or proposes the request,
/// so that neither an event loop nor a turn waits for the disk. Any thread, outside a batch of the store.
package struct NeededRecords {
    package private(set) var revisions: [Revision] = []
    /// False if the request reads more keys than the limit. `revisions` then has the first ones.
    package private(set) var isComplete = true
    private let store: MVCCStore
    private let maxKeys: Int

    package init(in store: MVCCStore, maxKeys: Int) {
        self.store = store
        self.maxKeys = maxKeys
    }

    /// Adds the records of the command in a log entry.
    package mutating func add(entry: [UInt8]) {
        entry.withUnsafeBytes { bytes in
            if let operation = RequestOpView(entry: bytes) { add(operation) }
        }
    }

    package mutating func add(_ operation: RequestOpView) {
        switch operation {
        case .range(let range): add(RangeQuery(range))
        case .put(let put) where put.prevKV || put.ignoreValue:
            add(RangeQuery(key: put.key, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0)))
        case .deleteRange(let delete) where delete.prevKV: add(RangeQuery(key: delete.key, rangeEnd: delete.rangeEnd))
        case .txn(let txn):
            for compare in txn.compare where compare.target == CompareTarget.value {
                add(RangeQuery(key: compare.key, rangeEnd: compare.rangeEnd))
            }
            for branch in [txn.success, txn.failure] { branch.forEach { add($0) } }
        case .put, .deleteRange, .none: break
        }
    }

    private mutating func add(_ query: RangeQuery) {
        isComplete =
            isComplete && revisions.count < maxKeys
            && store.addRecords(of: query, maxKeys: maxKeys - revisions.count, to: &revisions)
    }
}

extension RequestOpView {
    /// The put, delete or transaction in a log entry; nil for other and for malformed commands.
    init?(entry: UnsafeRawBufferPointer) {
        guard let command = try? Command.parse(entry) else { return nil }
        do {
            switch command.kind {
            case .put: self = .put(try PutRequestView(command.body))
            case .deleteRange: self = .deleteRange(try DeleteRangeRequestView(command.body))
            case .txn: self = .txn(try TxnRequestView(command.body))
            default: return nil
            }
        } catch {
            return nil
        }
    }
}
