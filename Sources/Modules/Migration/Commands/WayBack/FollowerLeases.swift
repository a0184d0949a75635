import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftMigrationMessages
import MoonraftWire
import Synchronization

/// The leases of an etcd that follows. They have their real TTLs, which count after a switch.
///
/// None may expire, because that would delete keys under a revision that Moonraft has given to something else. So the link renews
/// them all, also while Moonraft cannot be reached.
final class FollowerLeases: Sendable {
    /// For a lease that has ended in Moonraft. The deletes of its keys are on their way.
    private static let endedTTL: Int64 = 60
    /// etcd raises a TTL to its minimum, which is below this unless its elections are very slow.
    private static let maxRaisedTTL: Int64 = 10
    private static let renewalsPerTTL: Int64 = 4
    private static let tick = Duration.milliseconds(200)
    /// A short lease that becomes due waits for at most this many others.
    private static let maxRenewalsPerPass = 2048
    /// A call for each renewal would cost both sides several times as much.
    private static let maxRenewalsPerCall = 64
    /// etcd does not respond to the renewal of a lease that has expired until it has revoked the lease.
    private static let renewalTimeout = Duration.seconds(1)

    private struct Lease {
        /// 0 until the first renewal.
        var ttl: Int64
        var due: ContinuousClock.Instant

        /// Short leases come first. Those with an unknown TTL come last, because ``renewAll()`` is already renewing them.
        var rank: Int64 { ttl == 0 ? .max : ttl }

        func has(ttl wanted: Int64) -> Bool { (wanted...max(wanted, maxRaisedTTL)).contains(ttl) }
    }

    private let etcd: ClusterChannel
    private let moonraft: ClusterChannel
    private let known = Mutex<[Int64: Lease]>([:])

    init(in etcd: ClusterChannel, of moonraft: ClusterChannel) {
        self.etcd = etcd
        self.moonraft = moonraft
    }

    // MARK: Renewals

    /// Renews all leases that etcd has.
    ///
    /// - Returns: those that could not be renewed.
    @discardableResult
    func renewAll() async throws -> [Int64] {
        let list: Etcdserverpb_LeaseLeasesResponse = try await etcd.call(
            .leaseLeases, Etcdserverpb_LeaseLeasesRequest())
        let ids = list.leases.map(\.id)
        known.withLock { known in
            known = Dictionary(ids.map { ($0, known[$0] ?? Lease(ttl: 0, due: .now)) }) { first, _ in first }
        }
        return try await renew(ids)
    }

    /// Renews all leases, and fails if one that has not ended remains.
    func requireRenewals() async throws {
        let failed = try await renewAll()
        if let id = known.withLock({ known in failed.first { known[$0] != nil } }) {
            throw Link.Wait("etcd has not renewed the lease \(String(id, radix: 16))")
        }
    }

    /// Returns when the task is cancelled.
    func keepRenewing() async {
        var pause = Self.tick
        while (try? await Task.sleep(for: pause)) != nil {
            let now = ContinuousClock.now
            let due = known.withLock { $0 }.filter { $0.value.due <= now }.sorted { $0.value.rank < $1.value.rank }
            let failed = try? await renew(due.prefix(Self.maxRenewalsPerPass).map(\.key))
            let hasRenewed = failed.map { $0.count < Self.maxRenewalsPerPass } ?? false
            pause = due.count > Self.maxRenewalsPerPass && hasRenewed ? .zero : Self.tick
        }
    }

    /// - Returns: those that could not be renewed.
    private func renew(_ ids: [Int64]) async throws -> [Int64] {
        let groups = stride(from: 0, to: ids.count, by: Self.maxRenewalsPerCall).map {
            ids[$0...].prefix(Self.maxRenewalsPerCall)
        }
        let failed = try await groups.concurrentMap(renewInOneCall).joined()
        // A lease that has expired holds up the later ones of its call.
        return Array(try await failed.concurrentMap { [self] in try await renewInOneCall([$0]) }.joined())
    }

    /// - Returns: those that could not be renewed.
    private func renewInOneCall(_ ids: ArraySlice<Int64>) async throws -> Set<Int64> {
        let requests = ids.map { id in Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id } }
        var options = ClusterChannel.Options(timeout: Self.renewalTimeout)
        options.moreRequests = try requests.dropFirst().map { try $0.encoded() }
        var failed = Set(ids)
        try? await etcd.stream(.leaseKeepAlive, requests[0], options) { message in
            let response = try Etcdserverpb_LeaseKeepAliveResponse(decoding: message)
            let id = response.id
            // The lease may have been revoked meanwhile. If it has expired, the next grant repeats it.
            known.withLock { if $0[id] != nil { $0[id] = response.ttl > 0 ? Self.renewed(response.ttl) : nil } }
            if response.ttl > 0 { failed.remove(id) }
        }
        return failed
    }

    private static func renewed(_ ttl: Int64) -> Lease {
        Lease(ttl: ttl, due: .now + .seconds(min(ttl, Int64(Int32.max))) / renewalsPerTTL)
    }

    // MARK: Grants and revocations

    /// A put needs its lease.
    ///
    /// - Returns: the new TTLs of the ids that Moonraft has reused, and that etcd still has with another TTL.
    func grant(neededBy revisions: ArraySlice<RevisionChanges>, by writer: FollowerWriter) async throws -> LeaseTTLs {
        let used = Set(revisions.lazy.flatMap(\.events).map(\.kv.lease)).subtracting([0])
        if used.isEmpty { return [:] }
        let ttls = try await LinkStatus.call(moonraft, .with { $0.wantedLeases = Array(used) }).ttls
        let missing = known.withLock { known in used.filter { known[$0] == nil } }
        try await missing.concurrentMap { [self] in try await grant($0, ttl: ttls[$0] ?? Self.endedTTL, by: writer) }
        return known.withLock { known in ttls.filter { known[$0.key]?.has(ttl: $0.value) == false } }
    }

    /// Grants the `reused` leases of a revision again, unless they still have keys from their earlier use.
    ///
    /// - Returns: the others.
    func replace(_ reused: LeaseTTLs, usedBy changes: RevisionChanges, by writer: FollowerWriter) async throws
        -> LeaseTTLs
    {
        var rest = reused
        for id in Set(changes.events.lazy.map(\.kv.lease)) {
            guard let ttl = reused[id], try await keys(of: id).isEmpty else { continue }
            try await revoke(id, by: writer)
            try await grant(id, ttl: ttl, by: writer)
            rest[id] = nil
        }
        return rest
    }

    /// Gives etcd exactly these leases. A lease with keys stays until the replay has deleted them.
    func match(_ ttls: LeaseTTLs, by writer: FollowerWriter) async throws {
        let wrong = known.withLock { $0.filter { ttls[$0.key].map($0.value.has) != true }.map(\.key) }
        try await wrong.concurrentMap { [self] in if try await keys(of: $0).isEmpty { try await revoke($0, by: writer) }
        }
        let missing = known.withLock { known in ttls.filter { known[$0.key] == nil } }
        try await missing.concurrentMap { [self] in try await grant($0.key, ttl: $0.value, by: writer) }
    }

    func keys(of id: Int64) async throws(CallError) -> [Data] {
        let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
            $0.id = id
            $0.keys = true
        }
        let response: Etcdserverpb_LeaseTimeToLiveResponse = try await etcd.call(.leaseTimeToLive, request)
        return response.keys
    }

    /// - Returns: etcd's revision afterwards; nil if there was no such lease.
    @discardableResult
    func revoke(_ id: Int64, by writer: FollowerWriter) async throws -> Int64? {
        var response: Etcdserverpb_LeaseRevokeResponse?
        do {
            response =
                try await writer.write(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = id }.encoded())
                as Etcdserverpb_LeaseRevokeResponse
        } catch let error as CallError {
            if error.reason != .notFound { throw error }
        }
        known.withLock { $0[id] = nil }
        return response?.header.revision
    }

    private func grant(_ id: Int64, ttl: Int64, by writer: FollowerWriter) async throws {
        let request = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = id
            $0.ttl = ttl
        }
        do {
            let _: Etcdserverpb_LeaseGrantResponse = try await writer.write(.leaseGrant, request.encoded())
            known.withLock { $0[id] = Self.renewed(ttl) }
        } catch let error as CallError where error.reason == .alreadyExists {
            // etcd checks no user when it applies a grant, so a late one succeeds. The next attempt learns its TTL.
            throw Link.Wait("etcd already has the lease \(String(id, radix: 16))")
        }
    }
}

extension Moonraftpb_LinkResponse {
    var ttls: LeaseTTLs { Dictionary(leases.map { ($0.id, $0.ttl) }) { first, _ in first } }
}
