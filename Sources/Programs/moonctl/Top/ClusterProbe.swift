import Moonraft
import MoonraftWire
import Synchronization

struct ProbeFailure: Error, Sendable {
    let reason: String
    /// Whether the member knows a leader, by its metrics. Nil if they cannot be read either: then it is down.
    var knowsLeader: Bool?
}

/// Polls all members for their state, each independently, so a dead member does not delay the others.
///
/// It begins with the endpoints of the command line. Members that are not among them are polled at their own client
/// URLs.
final class ClusterProbe: Sendable {
    /// More than any cluster has members.
    private static let maxEndpoints = 32

    private let options: GlobalOptions
    private let interval: Duration
    private let allTimeSeries = Mutex<[String: MemberTimeSeries]>([:])

    init(_ options: GlobalOptions, interval: Duration) {
        self.options = options
        self.interval = interval
    }

    /// The endpoints with what is known about them.
    var state: [String: MemberTimeSeries] { allTimeSeries.withLock { $0 } }

    /// Starts polling an endpoint. Does nothing if it is already being polled.
    func follow(_ endpoint: Endpoint) {
        let isNew = allTimeSeries.withLock { allTimeSeries in
            guard allTimeSeries[endpoint.description] == nil, allTimeSeries.count < Self.maxEndpoints else {
                return false
            }
            allTimeSeries[endpoint.description] = MemberTimeSeries()
            return true
        }
        if isNew { Task { await run(endpoint) } }
    }

    private func run(_ endpoint: Endpoint) async {
        let client = options.channel(to: [endpoint])
        let http = HTTPExchange(endpoint, tls: options.tls)
        while !Task.isCancelled {
            let start = ContinuousClock.now
            let result = await sample(client, http)
            allTimeSeries.withLock { $0[endpoint.description, default: MemberTimeSeries()].add(result) }
            if case .success(let sample) = result { followOthers(sample) }
            try? await Task.sleep(until: start + interval, clock: .continuous)
        }
    }

    private func sample(_ client: ClusterChannel, _ http: HTTPExchange) async -> Result<MemberSample, ProbeFailure> {
        // A member that hangs is detected soon, and polled again soon after it is back.
        let timeout = min(options.commandTimeout, max(interval, .seconds(1)))
        let status: Etcdserverpb_StatusResponse
        let members: Etcdserverpb_MemberListResponse
        do throws(CallError) {
            try await client.token(timeout: options.dialTimeout)
            status = try await client.call(.status, Etcdserverpb_StatusRequest(), timeout: timeout)
            // Not linearizable: it must work without a leader.
            members = try await client.call(.memberList, Etcdserverpb_MemberListRequest(), timeout: timeout)
        } catch {
            // A login needs a majority and the right password. The metrics need neither.
            let page = await readMetrics(http, timeout: timeout)
            if let leaders = page?.sum("etcd_server_has_leader") {
                return .failure(ProbeFailure(reason: error.clientText, knowsLeader: leaders > 0))
            }
            return .failure(ProbeFailure(reason: error.clientText))
        }
        let metrics = await readMetrics(http, timeout: timeout)
        return .success(MemberSample(at: .now, status: status, members: members.members, metrics: metrics))
    }

    private func readMetrics(_ http: HTTPExchange, timeout: Duration) async -> MetricsPage? {
        let page = try? await http.send("GET", "/metrics", timeout: timeout)
        return page.flatMap { $0.status == 200 ? MetricsPage($0.body, names: MemberSample.series) : nil }
    }

    /// Follows the members that no known endpoint belongs to.
    private func followOthers(_ sample: MemberSample) {
        let state = state
        // An endpoint that has not responded yet may belong to any of them.
        if state.values.contains(where: { !$0.isSettled }) { return }
        let known = Set(state.values.compactMap { $0.new?.status.header.memberID })
        for member in sample.members where !known.contains(member.id) {
            if state.keys.contains(where: member.isAt) { continue }
            if let url = member.clientUrls.first, let endpoint = try? Endpoint(url) { follow(endpoint) }
        }
    }
}

extension Etcdserverpb_Member {
    /// Whether this member says that it listens there.
    func isAt(_ endpoint: String) -> Bool {
        clientUrls.contains { Endpoint.place($0) == Endpoint.place(endpoint) }
    }
}

extension MemberTimeSeries {
    fileprivate var isSettled: Bool { new != nil || failure != nil }
}
