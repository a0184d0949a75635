// What a user may do. The API checks every request with it before it serves or proposes it, and apply checks a command
// again if users or roles have changed since.

import MoonraftKVCodec
import MoonraftWire

/// The permissions of a user: the union of all roles.
package struct UserPermissions: Sendable, Equatable {
    /// The user has the role `root`, which allows everything.
    package let isRoot: Bool
    private let readable: KeySpans
    private let writable: KeySpans

    init(isRoot: Bool, permissions: [AuthPermission]) {
        self.isRoot = isRoot
        readable = KeySpans(permissions.filter { $0.allows(.read) })
        writable = KeySpans(permissions.filter { $0.allows(.write) })
    }

    /// The keys that the user may read or write, as disjoint ranges in ascending order and in the form of requests.
    package func ranges(_ access: Access) -> [(key: [UInt8], rangeEnd: [UInt8])] {
        isRoot ? [([0], [0])] : (access == .read ? readable : writable).ranges
    }

    /// Whether the user's ranges together cover the whole range. `rangeEnd` has the form of a request.
    package func allows(
        _ access: Access, key: UnsafeRawBufferPointer,
        rangeEnd: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
    ) -> Bool {
        isRoot || (access == .read ? readable : writable).covers(key, rangeEnd)
    }

    func allows(_ access: Access, _ key: HashedKey) -> Bool { key.bytes.withUnsafeBytes { allows(access, key: $0) } }

    /// Where the keys that the user may write begin and end.
    var boundsOfWrites: KeyBounds { writable.bounds }

    var mayWriteNothing: Bool { !isRoot && writable == KeySpans([]) }

    /// Checks a command before it is proposed, and when it is applied. The permission that a command needs is decided
    /// only in `Command.Kind.requiredPermission`.
    ///
    /// Whether the user may use a lease is not checked here, because it depends on the keys of the lease; see
    /// `StateMachine.mayUse`.
    ///
    /// - Throws: `permissionDenied`; `malformed` when the body must be read and does not decode.
    package func check(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) {
        if isRoot { return }
        switch kind.requiredPermission {
        case .none, .anyUser, .lease: return
        case .root: throw .permissionDenied
        case .alarm:
            let request: Etcdserverpb_AlarmRequest = try decodeProto(body)
            if request.action != .get { throw .permissionDenied }
        case .keys:
            switch kind {
            case .put: try check(try decode(body, as: PutRequestView.init))
            case .deleteRange: try check(try decode(body, as: DeleteRangeRequestView.init))
            default: try check(try decode(body) { (bytes) throws(DecodeError) in try TxnRequestView(bytes) })
            }
        }
    }

    /// - Throws: `permissionDenied`.
    package func check(_ range: RangeRequestView) throws(ApplyError) {
        try need(.read, range.key, range.rangeEnd)
    }

    /// Reading is needed too if the response contains the previous value.
    ///
    /// - Throws: `permissionDenied`.
    package func check(_ put: PutRequestView) throws(ApplyError) {
        let single = UnsafeRawBufferPointer(start: nil, count: 0)
        try need(.write, put.key, single)
        if put.prevKV { try need(.read, put.key, single) }
    }

    /// Reading is needed too if the response contains the previous values.
    ///
    /// - Throws: `permissionDenied`.
    package func check(_ range: DeleteRangeRequestView) throws(ApplyError) {
        try need(.write, range.key, range.rangeEnd)
        if range.prevKV { try need(.read, range.key, range.rangeEnd) }
    }

    /// Checks all comparisons and both branches, whichever of them will run.
    ///
    /// - Throws: `permissionDenied`.
    package func check(_ txn: TxnRequestView) throws(ApplyError) {
        for compare in txn.compare { try need(.read, compare.key, compare.rangeEnd) }
        for operation in txn.success { try check(operation) }
        for operation in txn.failure { try check(operation) }
    }

    private func check(_ operation: RequestOpView) throws(ApplyError) {
        switch operation {
        case .range(let range): try check(range)
        case .put(let put): try check(put)
        case .deleteRange(let range): try check(range)
        case .txn(let txn): try check(txn)
        case .none: break
        }
    }

    private func need(
        _ access: Access, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) throws(ApplyError) {
        if !allows(access, key: key, rangeEnd: rangeEnd) { throw .permissionDenied }
    }
}

extension Command.Kind {
    /// What a client's command needs while authentication is on.
    package enum RequiredPermission: Sendable {
        /// No permission and no user.
        case none
        case anyUser
        /// Access to the keys in the message. Leases of its puts are checked like `lease`.
        case keys
        /// The caller may use the lease (LeaseAccess.swift).
        case lease
        /// Anyone may list alarms, only root may change them.
        case alarm
        case root
    }

    /// The single definition for both the API and apply.
    package var requiredPermission: RequiredPermission {
        switch self {
        case .authenticate: .none
        case .leaseGrant: .anyUser
        case .put, .deleteRange, .txn: .keys
        case .leaseRevoke: .lease
        case .alarm: .alarm
        case .compact, .memberURLs, .importData: .root
        // Only members propose these, with origin `core`.
        case .leaseCheckpoint, .memberUpdate, .clusterVersion, .beginLineage, .concede, .raiseFeatureLevel: .root
        case .authEnable, .authDisable, .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole,
            .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission:
            .root
        case .pluginChunk, .pluginSet, .pluginActivate, .record: .root
        // Only members propose these, with origin `core`.
        case .pluginVote, .pluginConclude, .pluginLogin, .initialUsers: .root
        }
    }
}

// A set of keys, as the bounds of disjoint ranges that do not touch: start, end, start, end and so on, ascending. A key
// belongs to the set if the number of bounds at or before it is odd. The last range has no end if the number of bounds
// is odd.

/// A set of keys, made of ranges.
struct KeySpans: Equatable, Sendable {
    private(set) var bounds = KeyBounds()

    /// The union of ranges that are valid permissions. They may overlap, and are joined where they touch.
    init(_ permissions: [AuthPermission]) {
        typealias Span = (from: [UInt8], end: [UInt8]?)
        let spans = permissions.map { permission -> Span in
            switch permission.rangeEnd {
            case []: (permission.key, permission.key + [0])
            case [0]: (permission.key, nil)
            default: (permission.key, permission.rangeEnd)
            }
        }.sorted { $0.from.precedes($1.from) }
        guard var open = spans.first else { return }
        for span in spans.dropFirst() {
            guard let end = open.end else { break }
            if end.precedes(span.from) {
                bounds.append(open.from)
                bounds.append(end)
                open = span
            } else if span.end.map({ end.precedes($0) }) ?? true {
                open.end = span.end
            }
        }
        bounds.append(open.from)
        if let end = open.end { bounds.append(end) }
    }

    /// The ranges in ascending order, in the form of requests.
    var ranges: [(key: [UInt8], rangeEnd: [UInt8])] {
        stride(from: 0, to: bounds.count, by: 2).map { (bounds[$0], $0 + 1 < bounds.count ? bounds[$0 + 1] : [0]) }
    }

    /// Whether every key of a range belongs to the set. A range that selects nothing because its end is not after its
    /// start counts like its start alone, as in etcd.
    func covers(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> Bool {
        let passed = bounds.count(atOrBefore: key)
        if passed % 2 == 0 { return false }
        if passed == bounds.count || rangeEnd.isEmpty { return true }
        return !KeyRange.isOpenEnd(rangeEnd) && bounds.withBound(passed) { KeyRange.compare(rangeEnd, $0) <= 0 }
    }
}

/// Ascending keys that part all keys into intervals. They are in one block of memory, so a lookup allocates nothing.
package struct KeyBounds: Equatable, Sendable {
    private var bytes: [UInt8] = []
    /// Where each bound ends in `bytes`.
    private var ends: [Int] = []

    init() {}

    /// Two keys of one interval begin with the same of these prefixes.
    package init(prefixes: [[UInt8]]) {
        let intervals = prefixes.map(KeyInterval.init(prefix:))
        for bound in Set(intervals.map(\.from) + intervals.compactMap(\.to)).sorted(by: { $0.precedes($1) }) {
            append(bound)
        }
    }

    var count: Int { ends.count }

    subscript(index: Int) -> [UInt8] { withBound(index) { Array($0) } }

    fileprivate mutating func append(_ bound: [UInt8]) {
        bytes.append(contentsOf: bound)
        ends.append(bytes.count)
    }

    fileprivate func withBound<Result>(_ index: Int, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        bytes.withUnsafeBytes {
            body(UnsafeRawBufferPointer(rebasing: $0[(index == 0 ? 0 : ends[index - 1])..<ends[index]]))
        }
    }

    fileprivate func count(atOrBefore key: UnsafeRawBufferPointer) -> Int {
        var rest = ends.indices
        while !rest.isEmpty {
            let middle = rest.lowerBound + rest.count / 2
            // No key is empty, so a range that starts with the empty key starts with the first possible key: one zero byte.
            let isPassed = withBound(middle) { key.isEmpty ? KeyRange.isOpenEnd($0) : KeyRange.compare($0, key) <= 0 }
            rest = isPassed ? middle + 1..<rest.upperBound : rest.lowerBound..<middle
        }
        return rest.lowerBound
    }

    package func interval(with key: [UInt8]) -> KeyInterval {
        let passed = key.withUnsafeBytes { count(atOrBefore: $0) }
        return KeyInterval(passed == 0 ? [0] : self[passed - 1], passed < count ? self[passed] : [0])
    }
}
