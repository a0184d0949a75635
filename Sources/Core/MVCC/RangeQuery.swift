import MoonraftKVCodec

/// A validated range request. Its slices point into the request's bytes.
package struct RangeQuery {
    package var key: UnsafeRawBufferPointer
    package var rangeEnd: UnsafeRawBufferPointer
    /// 0 or less: no limit.
    package var limit: Int64 = 0
    /// The read ends after the record that reaches this size. Only for queries in key order without filters.
    package var maxBytes = Int.max
    /// 0 or less: the current revision.
    package var revision: Int64 = 0
    package var sortOrder: Int32 = SortOrder.none
    package var sortTarget: Int32 = SortTarget.key
    package var keysOnly = false
    package var countOnly = false
    package var minModRevision: Int64 = 0
    package var maxModRevision: Int64 = 0
    package var minCreateRevision: Int64 = 0
    package var maxCreateRevision: Int64 = 0

    package init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer) {
        self.key = key
        self.rangeEnd = rangeEnd
    }

    package init(_ request: RangeRequestView) {
        key = request.key
        rangeEnd = request.rangeEnd
        limit = request.limit
        revision = request.revision
        sortOrder = request.sortOrder
        sortTarget = request.sortTarget
        keysOnly = request.keysOnly
        countOnly = request.countOnly
        minModRevision = request.minModRevision
        maxModRevision = request.maxModRevision
        minCreateRevision = request.minCreateRevision
        maxCreateRevision = request.maxCreateRevision
    }

    var hasFilter: Bool {
        minModRevision != 0 || maxModRevision != 0 || minCreateRevision != 0
            || maxCreateRevision != 0
    }

    /// Whether keys are returned in key order and without a filter. They can then be streamed.
    ///
    /// In etcd, the requested order decides where the limit applies (server/etcdserver/txn/range.go). With order
    /// NONE and a target other than KEY, it takes the first `limit` keys and one more, and sorts only those.
    var isPlain: Bool {
        !hasFilter && sortTarget == SortTarget.key && sortOrder != SortOrder.descend
    }

    /// Whether it asks for the newest record of one key, and nothing else.
    var isLookup: Bool { rangeEnd.isEmpty && revision <= 0 && !keysOnly && !countOnly && isPlain }

    /// The order used for sorting. NONE with a target other than KEY means ASCEND.
    var effectiveOrder: Int32 {
        sortOrder == SortOrder.none && sortTarget != SortTarget.key ? SortOrder.ascend : sortOrder
    }

    /// The maximum number of keys read before sorting and filtering; nil for all.
    var fetchLimit: Int? {
        let isDefaultOrder =
            sortOrder == SortOrder.none
            || (sortTarget == SortTarget.key && sortOrder == SortOrder.ascend)
        if limit <= 0 || hasFilter || !isDefaultOrder { return nil }
        return Int(clamping: limit &+ (limit == .max ? 0 : 1))
    }

    @inline(__always) func passesFilter(mod: Int64, create: Int64) -> Bool {
        (maxModRevision == 0 || mod <= maxModRevision)
            && (minModRevision == 0 || mod >= minModRevision)
            && (maxCreateRevision == 0 || create <= maxCreateRevision)
            && (minCreateRevision == 0 || create >= minCreateRevision)
    }
}

/// The fields of a range response other than the keys.
package struct RangeResult: Equatable, Sendable {
    /// Number of keys in the range, regardless of limit and filters.
    package var count: Int64
    package var more: Bool
    /// The store's revision, for the header of the response.
    package var revision: Int64
}
