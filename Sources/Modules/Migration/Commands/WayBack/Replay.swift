import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftKVCodec
import MoonraftMigrationMessages
import MoonraftWire
import SwiftProtobuf

/// Writes Moonraft's revisions to etcd, each under its own number.
final class Replay {
    /// Beyond this, the limit of operations is not examined, and a revision counts as large.
    private static let maxProbedOps = 4096
    /// The bytes of a request that are not its value, with the compare and the pin.
    private static let overheadBytes = 1024
    /// What the link can add to a put, such as the lease that a client has left out.
    private static let operationOverheadBytes = 16

    private let etcd: ClusterChannel
    let writer: FollowerWriter
    private let leases: FollowerLeases
    private var pin: HistoryPin
    private var maxOps = 128
    /// A revision with more is worth the calls that make its request smaller.
    private var largeBytes = 0
    /// etcd has everything up to this revision, and nothing else.
    private(set) var revision: Int64

    /// - Parameter etcd: for reading.
    init(_ etcd: ClusterChannel, _ writer: FollowerWriter, _ leases: FollowerLeases) async throws {
        self.etcd = etcd
        self.writer = writer
        self.leases = leases
        revision = try await EtcdSource(etcd).place().revision
        pin = try await .oldest(in: etcd)
    }

    /// etcd does not report its limits, so requests that change nothing try them.
    ///
    /// - Returns: warnings.
    func checkLimits(against moonraft: Moonraftpb_LinkResponse) async throws -> [String] {
        try await [checkOperations(against: moonraft), checkBytes(against: moonraft)].compactMap { $0 }
    }

    private func checkOperations(against moonraft: Moonraftpb_LinkResponse) async throws -> String? {
        maxOps = Self.maxProbedOps
        let read = Etcdserverpb_RequestOp.with { $0.requestRange.key = Data([0]) }
        while maxOps > 2, try await !accepts(Array(repeating: read, count: maxOps)) { maxOps /= 2 }
        guard ReplayRound.capacity(maxOps) >= moonraft.maxTxnOps else {
            throw Link.Wait(
                "etcd allows too few operations in a transaction. Restart it with --max-txn-ops=\(moonraft.maxTxnOps)")
        }
        if moonraft.maxTxnOps <= maxOps || moonraft.maxTxnOps > Self.maxProbedOps * 2 { return nil }
        if try await accepts(Array(repeating: read, count: Int(moonraft.maxTxnOps))) { return nil }
        return
            "etcd can follow, but it would reject your clients' transactions of \(moonraft.maxTxnOps) operations (--max-txn-ops)"
    }

    private func checkBytes(against moonraft: Moonraftpb_LinkResponse) async throws -> String? {
        func acceptsPut(_ bytes: Int) async throws -> Bool {
            var put = Etcdserverpb_RequestOp()
            put.requestPut.key = Data([0])
            put.requestPut.value = Data(count: max(0, bytes))
            return try await accepts([put])
        }
        let limit = Int(clamping: moonraft.maxRequestBytes)
        largeBytes = limit / 4
        let largest = limit + Self.overheadBytes + Self.operationOverheadBytes * Int(clamping: moonraft.maxTxnOps)
        if try await acceptsPut(largest) { return nil }
        let flag = "--max-request-bytes=\(largest + Self.overheadBytes)"
        guard try await acceptsPut(limit - Self.overheadBytes) else {
            throw Link.Wait("etcd rejects requests that Moonraft accepts. Restart it with \(flag)")
        }
        return
            "etcd needs \(flag) to follow every request. One that comes within a few kB of Moonraft's limit of \(limit) bytes "
            + "would stall the link until etcd has that flag"
    }

    /// Sends operations in the branch that is not taken.
    private func accepts(_ operations: [Etcdserverpb_RequestOp]) async throws(CallError) -> Bool {
        do throws(CallError) {
            let _: Etcdserverpb_TxnResponse = try await etcd.call(
                .txn, Etcdserverpb_TxnRequest.with { $0.failure = operations }, timeout: FollowerWriter.timeout)
            return true
        } catch {
            if error.code == .invalidArgument || error.reason == .messageTooLarge { return false }
            throw error
        }
    }

    func compact(to revision: Int64) async throws {
        guard revision > pin.revision else { return }
        let _: Etcdserverpb_CompactionResponse = try await writer.write(
            .compact, Etcdserverpb_CompactionRequest.with { $0.revision = revision }.encoded())
        pin.revision = revision
    }

    func send(_ revisions: [RevisionChanges]) async throws {
        var pending = revisions[...]
        var hasLeases = false
        var reused: LeaseTTLs = [:]
        while let first = pending.first {
            if !hasLeases { reused = try await leases.grant(neededBy: pending, by: writer) }
            hasLeases = true
            // A reused id can get its new TTL only just before its first key, so such a put begins a round.
            reused = try await leases.replace(reused, usedBy: first, by: writer)
            let later = pending.dropFirst().prefix(ReplayRound.maxRevisions)
                .prefix { $0.events.allSatisfy { reused[$0.kv.lease] == nil } }
            if let round = ReplayRound(pending.prefix(1 + later.count), pin, maxOps: maxOps) {
                try await send(round)
            } else if try await revokeLease(deleting: first) {
                hasLeases = false
            } else {
                try await send(try await round(of: first))
            }
            pending = pending.drop { $0.revision <= revision }
        }
    }

    private func send(_ round: ReplayRound) async throws {
        let request = try round.request.encoded()
        let responses: [Etcdserverpb_TxnResponse]
        do {
            responses = try await round.revisions.concurrentMap { [writer] _ in
                try await writer.write(.txn, request)
            }
        } catch let error as CallError where error.kind == .rejected && !error.isTransient {
            // The link waits, because it must go on renewing the leases while the operator changes etcd.
            throw Link.Wait("etcd rejects revision \(round.revisions.lowerBound): \(error.clientText)")
        }
        guard responses.allSatisfy(round.isRight) else { throw Link.Wait.unexpectedRevision(after: revision) }
        revision = round.revisions.upperBound
    }

    // MARK: Revisions that cannot be sent as single operations

    private func fits(_ changes: RevisionChanges) -> Bool {
        changes.events.count <= min(Self.maxProbedOps, ReplayRound.capacity(maxOps)) && changes.byteCount <= largeBytes
    }

    /// Omits the values that etcd already has from its next revision, if that is large. A client can put many large values with a
    /// small request, by means of `ignore_value`.
    func omitKnownValues(_ changes: inout RevisionChanges) async throws {
        guard changes.byteCount > largeBytes else { return }
        for index in changes.events.indices {
            let new = changes.events[index].kv
            guard new.version > 1, !new.value.isEmpty else { continue }
            if try await stored(new.key)?.value == new.value { changes.events[index].omitValue() }
        }
    }

    private func stored(_ key: Data) async throws(CallError) -> Mvccpb_KeyValue? {
        let found: Etcdserverpb_RangeResponse = try await etcd.call(
            .range, Etcdserverpb_RangeRequest.with { $0.key = key })
        return found.kvs.first
    }

    /// - Returns: false unless the revision deletes exactly the keys of one lease.
    private func revokeLease(deleting changes: RevisionChanges) async throws -> Bool {
        guard !fits(changes), changes.events.allSatisfy({ $0.type == .delete }) else { return false }
        let keys = changes.events.map(\.kv.key)
        guard let lease = try await stored(keys[0])?.lease, lease != 0,
            try await leases.keys(of: lease).sorted(by: { $0.lexicographicallyPrecedes($1) }) == keys
        else { return false }
        guard try await leases.revoke(lease, by: writer) == changes.revision else {
            throw Link.Wait.unexpectedRevision(after: revision)
        }
        revision = changes.revision
        return true
    }

    private func round(of changes: RevisionChanges) async throws -> ReplayRound {
        var changes = changes
        try await omitKnownValues(&changes)
        let operations = fits(changes) && !changes.repeatsKey ? changes.operations : try await operations(for: changes)
        guard let round = ReplayRound(changes, as: operations, pin, maxOps: maxOps) else {
            throw Link.Wait(
                "revision \(changes.revision) needs \(operations.count) operations. Restart etcd with "
                    + "--max-txn-ops=\(Self.maxProbedOps)")
        }
        return round
    }

    private func operations(for changes: RevisionChanges) async throws -> [Etcdserverpb_RequestOp] {
        let events = changes.events
        let puts = Dictionary(
            events.indices.filter { events[$0].type == .put }.map { (events[$0].kv.key, $0) }, uniquingKeysWith: max)
        var operations: [Etcdserverpb_RequestOp] = []
        var start = 0
        for index in events.indices where index >= start && index < puts[events[index].kv.key] ?? 0 {
            // This key is put again. etcd allows that only after a delete of all keys from some key on.
            let key = events[index].kv.key
            let range = Etcdserverpb_DeleteRangeRequest.with {
                $0.key = key
                $0.rangeEnd = Data([0])
            }
            let added = events[..<index].filter { !$0.kv.key.lexicographicallyPrecedes(key) }
                .reduce(0) { $0 + ($1.type == .delete ? -1 : $1.kv.version == 1 ? 1 : 0) }
            let expected = try await count(range) + added
            let deleted = events[index...].prefix(max(1, expected))
            guard deleted.count == expected, Self.areAscendingDeletes(deleted) else {
                throw LinkStop(
                    "etcd cannot follow: in revision \(changes.revision), a plugin has put the key \(GoText.quote(key)) after "
                        + "another write to it, which etcd does not allow. \(FollowerComparison.advice)")
            }
            operations += try await mergingDeletes(events[start..<index], around: puts.keys)
            operations.append(.with { $0.requestDeleteRange = range })
            start = deleted.endIndex
        }
        return try await operations + mergingDeletes(events[start...], around: puts.keys)
    }

    /// Replaces the deletes of neighbouring keys by the deletes of ranges. etcd rejects a range that has one of the `puts`.
    private func mergingDeletes(_ events: ArraySlice<Mvccpb_Event>, around puts: some Collection<Data>) async throws
        -> [Etcdserverpb_RequestOp]
    {
        var operations: [Etcdserverpb_RequestOp] = []
        var rest = events
        while let first = rest.first {
            // The longest range from here on. The steps double until one is too long, and then they halve.
            var operation = first.operation
            var length = 1
            var step = 1
            var isGrowing = true
            while step > 0 {
                if length + step <= rest.count,
                    let range = try await range(deleting: rest.prefix(length + step), around: puts)
                {
                    operation = .with { $0.requestDeleteRange = range }
                    length += step
                } else {
                    isGrowing = false
                }
                step = isGrowing ? step * 2 : step / 2
            }
            let merged = rest.prefix(length)
            if first.type == .delete, merged.contains(where: { $0.kv.key.count > Self.longKeyBytes }) {
                operation.requestDeleteRange = try await shortestRange(deleting: merged, around: puts)
            }
            operations.append(operation)
            rest = rest.dropFirst(length)
        }
        return operations
    }

    /// A client can delete long keys with a small request, so the bounds become the shortest prefixes that select no other key.
    private func shortestRange(deleting events: ArraySlice<Mvccpb_Event>, around puts: some Collection<Data>)
        async throws -> Etcdserverpb_DeleteRangeRequest
    {
        let first = events[events.startIndex].kv.key
        let last = events[events.endIndex - 1].kv.key
        var range = Etcdserverpb_DeleteRangeRequest()
        range.key = first
        range.rangeEnd = last + [0]
        for isStart in [true, false] {
            var lengths = 1..<(isStart ? first : last).count
            while !lengths.isEmpty {
                let length = lengths.lowerBound + lengths.count / 2
                var wider = range
                if isStart {
                    wider.key = first.prefix(length)
                } else {
                    wider.rangeEnd = Data(KeyRange.prefixEnd([UInt8](last.prefix(length))))
                }
                let keys = KeyInterval([UInt8](wider.key), [UInt8](wider.rangeEnd))
                if !puts.contains(where: { keys.contains([UInt8]($0)) }), try await count(wider) == events.count {
                    range = wider
                    lengths = lengths.lowerBound..<length
                } else {
                    lengths = (length + 1)..<lengths.upperBound
                }
            }
        }
        return range
    }

    private static let longKeyBytes = 1024

    /// Nil unless one range causes exactly these events.
    private func range(deleting events: ArraySlice<Mvccpb_Event>, around puts: some Collection<Data>) async throws
        -> Etcdserverpb_DeleteRangeRequest?
    {
        guard let first = events.first?.kv.key, let last = events.last?.kv.key, Self.areAscendingDeletes(events),
            puts.allSatisfy({ $0.lexicographicallyPrecedes(first) || last.lexicographicallyPrecedes($0) })
        else { return nil }
        var range = Etcdserverpb_DeleteRangeRequest()
        range.key = first
        range.rangeEnd = last + [0]
        return try await count(range) == events.count ? range : nil
    }

    private static func areAscendingDeletes(_ events: ArraySlice<Mvccpb_Event>) -> Bool {
        events.allSatisfy { $0.type == .delete }
            && zip(events, events.dropFirst()).allSatisfy { $0.kv.key.lexicographicallyPrecedes($1.kv.key) }
    }

    /// How many keys etcd has in the range.
    private func count(_ range: Etcdserverpb_DeleteRangeRequest) async throws(CallError) -> Int {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = range.key
            $0.rangeEnd = range.rangeEnd
            $0.countOnly = true
        }
        let found: Etcdserverpb_RangeResponse = try await etcd.call(.range, request, timeout: FollowerWriter.timeout)
        return Int(found.count)
    }
}

extension Link.Wait {
    /// The next attempt compares both sides, and finds out who has written.
    static func unexpectedRevision(after revision: Int64) -> Self {
        Self("etcd has a change after revision \(revision) that this link has not sent")
    }
}
