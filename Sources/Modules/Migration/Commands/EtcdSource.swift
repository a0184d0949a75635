import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftFormats
import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftWire
import SwiftProtobuf

/// The running etcd from which data is migrated.
final class EtcdSource {
    private let client: ClusterChannel
    /// How long a call may take.
    var timeout = Duration.seconds(10)

    /// How many calls are in flight at once when there is one for each lease.
    private static let callsAtOnce = 256
    /// "moon" in ASCII. The alarms of a link name members that no cluster has and whose ids begin like this, so a later run can
    /// distinguish them from an alarm about damaged data.
    private static let alarmPrefix: UInt64 = 0x6D6F_6F6E
    /// What etcd's gRPC server accepts beyond `--max-request-bytes`.
    private static let messageOverheadBytes = 512 << 10

    init(_ client: ClusterChannel) { self.client = client }

    /// The id of the cluster, and the current revision.
    struct Place {
        var cluster: UInt64
        var revision: Int64
    }

    /// Confirmed by a majority, so no write that was acknowledged before the call is missing.
    func place() async throws(CallError) -> Place {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data([0])
        request.countOnly = true
        let response: Etcdserverpb_RangeResponse = try await call(.range, request)
        return Place(cluster: response.header.clusterID, revision: response.header.revision)
    }

    /// Servers also serve this during an import.
    func status() async throws(CallError) -> Etcdserverpb_StatusResponse {
        try await call(.status, Etcdserverpb_StatusRequest())
    }

    /// False for Moonraft, which has a service for imports.
    func isEtcd() async throws(CallError) -> Bool {
        do throws(CallError) {
            try await ImportTarget(client, source: 0).ask()
        } catch {
            // A proxy may forward only etcd's services. If Moonraft denies a call, it gives a reason.
            let isDeniedByProxy = error.code == .permissionDenied && error.reason == nil
            if error.code == .unimplemented || isDeniedByProxy { return true }
            throw error
        }
        return false
    }

    /// Why this cluster cannot be migrated to `target`; nil for etcd.
    func objection(to target: EtcdSource) async throws(CallError) -> String? {
        if try await isEtcd() { return nil }
        if try await status().header.clusterID == target.status().header.clusterID {
            return "--from and --endpoints name the same cluster"
        }
        return "--from names a Moonraft cluster, and a migration would leave its plugins behind. To move that cluster, "
            + "add new members and remove the old ones, or restore a backup"
    }

    static let countOfAllKeys = Etcdserverpb_RangeRequest.with {
        $0.key = Data([0])
        $0.rangeEnd = Data([0])
        $0.countOnly = true
    }

    func keyCount() async throws(CallError) -> Int64 {
        let response: Etcdserverpb_RangeResponse = try await call(.range, Self.countOfAllKeys)
        return response.count
    }

    func isCompacted(_ revision: Int64) async throws(CallError) -> Bool {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data([0])
        request.revision = revision
        do throws(CallError) {
            let _: Etcdserverpb_RangeResponse = try await call(.range, request)
            return false
        } catch {
            if error.publicCode(isWrite: false) == .compacted { return true }
            throw error
        }
    }

    func hash(at revision: Int64) async throws(CallError) -> Etcdserverpb_HashKVResponse {
        var request = Etcdserverpb_HashKVRequest()
        request.revision = revision
        return try await call(.hashKV, request)
    }

    /// The exact revision of etcd's last compaction, which no cheap call reports; nil unless it is above `known`.
    func compaction(after known: Int64, upTo current: Int64) async throws(CallError) -> Int64? {
        var compacted = max(known, 1)
        guard compacted < current, try await isCompacted(compacted) else { return nil }
        var readable = current
        while readable - compacted > 1 {
            let middle = compacted + (readable - compacted) / 2
            if try await isCompacted(middle) { compacted = middle } else { readable = middle }
        }
        return readable
    }

    /// The value on the line of etcd's metrics that has this start; nil if the member does not show it to this client.
    func metric(after start: String) async -> UInt64? {
        let http = client.currentEndpoint.map { HTTPExchange($0, tls: client.configuration.tls) }
        guard let page = try? await http?.send("GET", "/metrics", timeout: timeout), page.status == 200,
            let text = String(validating: page.body, as: UTF8.self), let found = text.firstRange(of: start)
        else { return nil }
        return Double(text[found.upperBound...].prefix { $0 != "\n" }).flatMap { UInt64(exactly: $0) }
    }

    /// Whether `--max-request-bytes` is above this. A read shows that, because it also limits the size of messages.
    func acceptsRequests(above bytes: Int) async -> Bool {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data(count: bytes + Self.messageOverheadBytes)
        request.countOnly = true
        return (try? await call(.range, request) as Etcdserverpb_RangeResponse) != nil
    }

    // MARK: Users and roles

    /// Whether it can be the way back. The link needs `AuthStatus`, which came with etcd 3.5.
    func canFollow() async -> Bool {
        do throws(CallError) {
            let _: Etcdserverpb_AuthStatusResponse = try await call(.authStatus, Etcdserverpb_AuthStatusRequest())
            return true
        } catch {
            return error.code != .unimplemented
        }
    }

    /// Nil if etcd does not report it. Reads what was acknowledged before the call.
    func accountsVersion() async throws(CallError) -> SourceAccounts.Version? {
        do throws(CallError) {
            let response: Etcdserverpb_AuthStatusResponse = try await call(
                .authStatus, Etcdserverpb_AuthStatusRequest())
            return SourceAccounts.Version(revision: response.authRevision, isEnabled: response.enabled)
        } catch {
            if error.code != .unimplemented { throw error }
        }
        // etcd 3.4 has the revision only among its metrics. The member may be behind until it has served a read.
        _ = try await place()
        guard let revision = await metric(after: "\netcd_debugging_auth_revision ") else { return nil }
        return SourceAccounts.Version(revision: revision, isEnabled: try await isAuthEnabled())
    }

    /// A login without a name never succeeds, and the error shows whether users could log in.
    private func isAuthEnabled() async throws(CallError) -> Bool {
        do throws(CallError) {
            let _: Etcdserverpb_AuthenticateResponse = try await call(.authenticate, Etcdserverpb_AuthenticateRequest())
        } catch {
            if error.code == .unavailable || error.code == .deadlineExceeded { throw error }
            return error.reason != .authNotEnabled
        }
        return true
    }

    // MARK: Writes

    /// No alarm is raised twice, so a request to clear it does no harm however late it arrives.
    static func newAlarm() -> UInt64 { alarmPrefix << 32 | UInt64(UInt32.random(in: 0 ... .max)) }

    /// While the alarm is active, etcd rejects every write of every client.
    func raise(alarm: UInt64) async throws(CallError) { try await setAlarm(alarm, .activate) }

    func clear(alarms: [UInt64]) async throws(CallError) {
        for alarm in alarms { try await setAlarm(alarm, .deactivate) }
    }

    /// The active alarms that a link has raised.
    func alarms() async throws(CallError) -> [UInt64] {
        let response: Etcdserverpb_AlarmResponse = try await call(.alarm, Etcdserverpb_AlarmRequest())
        return response.alarms.map(\.memberID).filter { $0 >> 32 == Self.alarmPrefix }
    }

    func rejectsWrites() async throws(CallError) -> Bool { try await !alarms().isEmpty }

    private func setAlarm(_ alarm: UInt64, _ action: Etcdserverpb_AlarmRequest.AlarmAction) async throws(CallError) {
        var request = Etcdserverpb_AlarmRequest()
        request.action = action
        request.memberID = alarm
        request.alarm = .corrupt
        let _: Etcdserverpb_AlarmResponse = try await call(.alarm, request)
    }

    // MARK: Leases

    /// All leases.
    ///
    /// etcd reports their TTLs one by one. Those in `known` are queried again only until the deadline, in case that an id has been
    /// reused.
    func leases(known: LeaseTTLs = [:], deadline: ContinuousClock.Instant = .now) async throws -> LeaseTTLs {
        let list: Etcdserverpb_LeaseLeasesResponse = try await call(.leaseLeases, Etcdserverpb_LeaseLeasesRequest())
        let ids = list.leases.map(\.id)
        var found = try await leases(withIDs: ids.filter { known[$0] == nil })
        var rest = ids.filter { known[$0] != nil }[...]
        while !rest.isEmpty, .now < deadline {
            found.merge(try await leases(withIDs: Array(rest.prefix(Self.callsAtOnce)))) { $1 }
            rest = rest.dropFirst(Self.callsAtOnce)
        }
        for id in rest { found[id] = known[id] }
        return found
    }

    /// Leaves out those that no longer exist.
    func leases(withIDs ids: [Int64]) async throws -> LeaseTTLs {
        let responses = try await ids.concurrentMap(maxCalls: Self.callsAtOnce) { [client, timeout] id in
            try await client.call(
                .leaseTimeToLive, Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = id }, timeout: timeout)
                as Etcdserverpb_LeaseTimeToLiveResponse
        }
        return Dictionary(responses.filter { $0.grantedTtl > 0 }.map { ($0.id, $0.grantedTtl) }) { $1 }
    }

    func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message
    ) async throws(CallError) -> Response {
        try Response(
            decoding: await client.call(method.adjusted(for: request), request.encoded(), .once(timeout)).response)
    }
}

/// The TTLs with which leases were granted, in seconds, by their ids.
typealias LeaseTTLs = [Int64: Int64]

/// etcd's users and roles, and whether it checks them.
struct SourceAccounts {
    /// Differs after every change.
    struct Version: Equatable {
        var revision: UInt64
        var isEnabled: Bool
    }

    var version = Version(revision: 0, isEnabled: false)
    /// The settings and the users with role root come first, because the link needs them to send the others.
    private(set) var records: [Format_ImportStep.Account] = []
    private var urgentCount = 0

    /// Takes a pair of the buckets `auth`, `authUsers` and `authRoles`.
    mutating func take(_ bucket: [UInt8], _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        if bucket.elementsEqual("auth".utf8) {
            // Zeros stand for a revision that was never set.
            if value.allSatisfy({ $0 == 0 }) { return }
            if key.elementsEqual("authRevision".utf8) { version.revision = value.bigEndianNumber }
            if key.elementsEqual("authEnabled".utf8) { version.isEnabled = value.first == 1 }
        }
        let record = Format_ImportStep.Account.with {
            $0.bucket = .init(bucket)
            $0.key = .init(key)
            $0.value = .init(value)
        }
        let isRoot =
            bucket.elementsEqual("authUsers".utf8)
            && (try? AuthUser(value))?.roles.contains { $0.text == "root" } == true
        guard isRoot || bucket.elementsEqual("auth".utf8) else { return records.append(record) }
        records.insert(record, at: urgentCount)
        urgentCount += 1
    }
}

extension UnsafeRawBufferPointer {
    /// The number in the first 8 bytes.
    var bigEndianNumber: UInt64 { prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
}

/// What keeps strangers from etcd, apart from its users. A copy gets the users, but none of this.
extension Session {
    private static let probeTimeout = Duration.seconds(3)

    /// Whether this client gets in by a certificate, or by the permissions of a socket.
    var needsAdmission: Bool {
        endpoints.contains { endpoint in
            guard case .tcp = endpoint.address else { return true }
            return options.tls?.identity != nil && endpoint.usesTLS(hasOptions: true)
        }
    }

    /// An address of this cluster that lets in clients without a certificate; nil if there is none.
    func openEndpoint() async throws(CommandError) -> Endpoint? {
        var anonymous = TLSOptions()
        // The probe has no secret to lose.
        anonymous.insecureSkipVerify = true
        for endpoint in try await endpoints + endpoints(cluster: true) {
            guard case .tcp = endpoint.address else { continue }
            guard endpoint.usesTLS(hasOptions: options.tls != nil) else { return endpoint }
            let probe = HTTPExchange(endpoint, tls: anonymous)
            if (try? await probe.send("GET", "/version", timeout: Self.probeTimeout)) != nil { return endpoint }
        }
        return nil
    }
}
