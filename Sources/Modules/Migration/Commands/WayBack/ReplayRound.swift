import FoundationEssentials
import MoonraftWire

/// Consecutive revisions that etcd can commit together.
///
/// Each revision needs a request of its own, and etcd runs concurrent requests in any order. One request after the other would
/// cost a disk sync for each revision. So a round sends the same transaction once for each of its revisions, all at once:
///
///     if revision 7 is missing { write 7 } else if revision 8 is missing { write 8 } else if …
///
/// In whatever order the copies arrive, each writes the next revision. ``FollowerWriter`` keeps out those that arrive late.
struct ReplayRound {
    /// etcd logs every copy, so these two bound the extra load.
    static let maxRevisions = 16
    static let maxBytes = 16 << 10
    /// How many levels of transactions the operations of one revision can have.
    private static let depths = 2...4
    /// A longer key could make a request too large if a compare repeated it.
    private static let maxComparedKeyBytes = 256

    let revisions: ClosedRange<Int64>
    let request: Etcdserverpb_TxnRequest

    /// Takes as many of the first revisions as fit; nil if the first one needs a round of its own.
    ///
    /// - Parameter maxOps: etcd's `--max-txn-ops`. A nested transaction gets what its parents leave of it.
    init?(_ pending: ArraySlice<RevisionChanges>, _ pin: HistoryPin, maxOps: Int) {
        var taken: [RevisionChanges] = []
        var ops = 0
        var bytes = 0
        /// A put is missing while its key is older, which would be true again after a delete of that key.
        var markers: Set<Data> = []
        for changes in pending.prefix(Self.maxRevisions) {
            ops += max(changes.events.count + 1, changes.isMissing.count)
            bytes += changes.byteCount
            let deletesMarker = changes.events.contains { $0.type == .delete && markers.contains($0.kv.key) }
            guard ops < maxOps, bytes <= Self.maxBytes, !deletesMarker, !changes.repeatsKey else { break }
            taken.append(changes)
            if changes.events[0].type == .put { markers.insert(changes.events[0].kv.key) }
        }
        guard let first = taken.first, let last = taken.last else { return nil }
        revisions = first.revision...last.revision
        request = taken.dropLast().reversed().reduce(last.transaction(last.operations, pin)) { later, changes in
            var request = changes.transaction(changes.operations, pin)
            request.failure = [.with { $0.requestTxn = later }]
            return request
        }
    }

    /// A round of one revision, whose changes are nested if they exceed `maxOps`. Nil if they exceed ``capacity(_:)``.
    init?(_ changes: RevisionChanges, as operations: [Etcdserverpb_RequestOp], _ pin: HistoryPin, maxOps: Int) {
        // The pin takes an operation on each of two levels.
        let isFlat = operations.count + 2 <= maxOps && !changes.repeatsKey
        let nested = Self.depths.lazy.compactMap { Self.nest(operations, depth: $0, width: (maxOps - 1) / $0) }
        guard let top = isFlat ? operations : nested.first(where: { _ in true }) else { return nil }
        var request = changes.transaction(top, pin)
        // It has no other copy, so the compare only keeps it from hiding the write of a stranger.
        if changes.events[0].kv.key.count > Self.maxComparedKeyBytes { request.compare = [] }
        self.request = request
        revisions = changes.revision...changes.revision
    }

    /// Nil if a transaction would have more than `width` operations.
    private static func nest(_ operations: [Etcdserverpb_RequestOp], depth: Int, width: Int)
        -> [Etcdserverpb_RequestOp]?
    {
        guard depth > 1 else { return operations.count <= width ? operations : nil }
        var children: [[Etcdserverpb_RequestOp]] = [[]]
        var puts: Set<Data> = []
        for operation in operations {
            // etcd accepts the delete of a key that was put only in a later child.
            if children.last?.count == width || puts.contains(operation.requestDeleteRange.key) {
                children.append([])
                puts = []
            }
            children[children.count - 1].append(operation)
            if case .requestPut(let put) = operation.request { puts.insert(put.key) }
        }
        return nest(children.map { child in .with { $0.requestTxn.success = child } }, depth: depth - 1, width: width)
    }

    /// How many changes one revision can have.
    static func capacity(_ maxOps: Int) -> Int {
        depths.reduce(maxOps - 2) { most, depth in
            max(most, repeatElement((maxOps - 1) / depth, count: depth).reduce(1, *))
        }
    }

    /// Whether the copy with this response has written one of the revisions, and under the right number.
    func isRight(_ response: Etcdserverpb_TxnResponse) -> Bool {
        var branch = response
        var revision = revisions.lowerBound
        while !branch.succeeded {
            guard case .responseTxn(let nested) = branch.responses.first?.response else { return false }
            branch = nested
            revision += 1
        }
        return response.header.revision == revision
    }
}

extension RevisionChanges {
    var byteCount: Int { events.reduce(0) { $0 + $1.kv.key.count + $1.kv.value.count } }

    var operations: [Etcdserverpb_RequestOp] { events.map(\.operation) }

    /// Whether a key has several events.
    var repeatsKey: Bool { events.count > 1 && Set(events.lazy.map(\.kv.key)).count < events.count }

    /// Holds if etcd has the revisions before this one, but not this one.
    fileprivate var isMissing: [Etcdserverpb_Compare] {
        let key = events[0].kv.key
        let isOlder = Etcdserverpb_Compare.with {
            $0.key = key
            $0.target = .mod
            $0.result = .less
            $0.modRevision = revision
        }
        let exists = Etcdserverpb_Compare.with {
            $0.key = key
            $0.target = .version
            $0.result = .greater
            $0.version = 0
        }
        return events[0].type == .put ? [isOlder] : [isOlder, exists]
    }

    fileprivate func transaction(_ operations: [Etcdserverpb_RequestOp], _ pin: HistoryPin) -> Etcdserverpb_TxnRequest {
        .with {
            $0.compare = isMissing
            $0.success = [pin.read] + operations
        }
    }
}

extension Mvccpb_Event {
    /// Whether this put has kept the value that its key had, and so can do without it. The link asks no watch for `prevKv`.
    var keepsValue: Bool { hasPrevKv }

    mutating func omitValue() {
        kv.value = Data()
        prevKv = .init()
    }

    /// The operation that causes this event.
    var operation: Etcdserverpb_RequestOp {
        guard type == .put else { return .with { $0.requestDeleteRange.key = kv.key } }
        return .with {
            $0.requestPut = .with {
                $0.key = kv.key
                $0.value = kv.value
                $0.ignoreValue = keepsValue
                $0.lease = kv.lease
            }
        }
    }
}
