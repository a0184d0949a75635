import FoundationEssentials
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftModuleKit
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

/// Lists and ends what clients hold on this member. Its methods block, so they need a thread of their own.
struct HoldingsReporter: Sendable {
    /// The replica serves nobody while it summarizes leases.
    private static let maxLeases = 1_000_000
    private static let maxKeyBytes = 256
    private static let replicaTimeout = Duration.seconds(2)
    private static let ended = RPCStatus(.aborted, "moonraft: an administrator has ended this watcher")

    let member: MemberHandle

    func list(_ request: Moonraftpb_HoldingsRequest) throws -> Moonraftpb_HoldingsResponse {
        if request.isReplicated { return try listLeased(request) }
        let parts = onEachLoop {
            request.kind == .watchers ? watchers(request, $0.watchers) : connections(request, $0.context.loop)
        }
        return .with { $0.list = .init(joining: parts, limit: request.rowLimit) }
    }

    /// - Parameter id: `CONNECTION` or `STREAM.WATCHER`.
    /// - Returns: what has ended; it is empty if this member does not have it.
    func end(_ id: String) -> Moonraftpb_HoldingList {
        guard let number = UInt64(id.prefix { $0 != "." }, radix: 16) else { return .init() }
        let ended = onEachLoop { loop -> Moonraftpb_Holding? in
            guard id.contains(".") else { return loop.context.loop.closeConnection(number).map(describe) }
            guard let watcher = loop.watchers.first(where: { $0.id.stream == number && Self.id(of: $0) == id }) else {
                return nil
            }
            defer { loop.context.loop.batch { watcher.cancel(Self.ended) } }
            return describe(watcher)
        }
        return .with { $0.holdings = ended }
    }

    private func onEachLoop<Value: Sendable>(_ body: @escaping @Sendable (APILoop) -> Value?) -> [Value] {
        member.metrics.sampleLoops { $0.api.flatMap(body) }.compactMap(\.more)
    }

    private static func seconds(since time: NIODeadline) -> Int64 { (.now() - time).nanoseconds / 1_000_000_000 }

    // MARK: Connections and watchers

    private func connections(_ request: Moonraftpb_HoldingsRequest, _ loop: ServerLoop) -> Moonraftpb_HoldingList {
        let selected = loop.openConnections.filter { request.selects(user: $0.user, host: $0.peer.host) }
        return Moonraftpb_HoldingList(
            selected.sorted { $0.acceptedAt < $1.acceptedAt }, limit: request.rowLimit,
            client: { $0.user ?? $0.peer.host }, describe: describe)
    }

    private func describe(_ connection: ConnectionSummary) -> Moonraftpb_Holding {
        var row = Moonraftpb_Holding()
        row.id = String(connection.id, radix: 16)
        row.user = connection.user ?? ""
        row.address = "\(connection.peer)"
        row.member = member.status.name
        row.ageSeconds = Self.seconds(since: connection.acceptedAt)
        row.idleSeconds = Self.seconds(since: connection.lastReadAt)
        row.calls = UInt64(connection.openCalls)
        return row
    }

    private func watchers(_ request: Moonraftpb_HoldingsRequest, _ all: [OpenWatcher]) -> Moonraftpb_HoldingList {
        var selected = all.filter { watcher in
            request.selects(user: watcher.user, host: watcher.host)
                && (request.prefix.isEmpty || watcher.range?.key.starts(with: request.prefix) == true)
        }
        // A sort of all watchers would hold up the loop.
        _ = selected.partition { $0.revisionsBehind == nil }
        return Moonraftpb_HoldingList(
            selected, limit: request.rowLimit, client: { $0.user ?? $0.host }, describe: describe)
    }

    private static func id(of watcher: OpenWatcher) -> String {
        "\(String(watcher.id.stream, radix: 16)).\(watcher.id.watcher)"
    }

    private func describe(_ watcher: OpenWatcher) -> Moonraftpb_Holding {
        var row = Moonraftpb_Holding()
        row.id = Self.id(of: watcher)
        row.user = watcher.user ?? ""
        row.address = watcher.peer
        row.member = member.status.name
        if let range = watcher.range {
            row.key = Data(range.key.prefix(Self.maxKeyBytes))
            row.rangeEnd = Data(range.rangeEnd.prefix(Self.maxKeyBytes))
        }
        if let behind = watcher.revisionsBehind { row.behind = behind }
        return row
    }

    // MARK: Leases, locks and elections

    /// The selection and the order follow from replicated state alone, so that all members describe the same rows.
    private func listLeased(_ request: Moonraftpb_HoldingsRequest) throws -> Moonraftpb_HoldingsResponse {
        guard let leases = member.store.waitForLeases(atMost: Self.maxLeases, timeout: Self.replicaTimeout) else {
            throw QueryProblem("its replica does not respond")
        }
        let uses = onEachLoop { $0.context.leaseUses }
        var report = Moonraftpb_HoldingsResponse()
        report.list = request.kind == .leases ? list(leases, request, uses) : listQueues(leases, request, uses)
        report.list.fromLeader = member.status.isLeader
        if !request.user.isEmpty,
            leases.contains(where: { $0.owner.isEmpty && describe($0, uses).user == request.user })
        {
            report.problems = [
                member.problem("this user has leases without an owner, which only the list of all users shows")
            ]
        }
        if leases.count == Self.maxLeases {
            report.problems = [member.problem("it has examined only \(Self.maxLeases) leases")]
        }
        return report
    }

    private func list(_ leases: [LeaseSummary], _ request: Moonraftpb_HoldingsRequest, _ uses: [LeaseUses])
        -> Moonraftpb_HoldingList
    {
        let selected = leases.filter { lease in
            request.selects(user: lease.owner, host: "")
                && (request.prefix.isEmpty || lease.keys.contains { $0.starts(with: request.prefix) })
        }
        let sorted = selected.sorted { ($0.keyCount, $1.id) > ($1.keyCount, $0.id) }
        return Moonraftpb_HoldingList(sorted, limit: request.rowLimit, client: \.owner) { lease in
            var row = describe(lease, uses)
            let first = lease.keys.min { $0.lexicographicallyPrecedes($1) } ?? []
            row.key = Data(first.prefix(Self.maxKeyBytes))
            return row
        }
    }

    private func listQueues(_ leases: [LeaseSummary], _ request: Moonraftpb_HoldingsRequest, _ uses: [LeaseUses])
        -> Moonraftpb_HoldingList
    {
        var queues = LockQueue.all(in: leases, member.store.keys).filter { queue in
            queue.holder.isElection == (request.kind == .elections) && queue.name.starts(with: request.prefix)
                && request.selects(user: queue.holder.lease.owner, host: "")
        }
        queues.sort(by: LockQueue.precedes)
        // A caller who asks for one name gets it within any limit.
        if let named = queues.firstIndex(where: { $0.name.count == request.prefix.count }) {
            queues.insert(queues.remove(at: named), at: 0)
        }
        let times = member.store.times
        return Moonraftpb_HoldingList(queues, limit: request.rowLimit, client: \.holder.lease.owner) { queue in
            queue.holding(times, now: secondsSince1970()) { describe($0, uses) }
        }
    }

    private func describe(_ lease: LeaseSummary, _ uses: [LeaseUses]) -> Moonraftpb_Holding {
        var row = Moonraftpb_Holding(lease)
        guard let use = uses.compactMap({ $0[lease.id] }).max(by: { $0.time < $1.time }) else { return row }
        if row.user.isEmpty { row.user = use.user ?? "" }
        row.address = "\(use.peer)"
        row.member = member.status.name
        row.idleSeconds = Self.seconds(since: use.time)
        return row
    }
}
