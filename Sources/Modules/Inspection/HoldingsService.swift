// moonraftpb.Holdings: lists and ends what clients hold on all members.

import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftText
import MoonraftWire

/// Checks a request, and ``HoldingsReporter`` carries it out on each member.
struct HoldingsService: Sendable {
    /// A request has only names.
    private static let maxRequestBytes = 4 << 10
    private static let listQuery = MemberQuery<Moonraftpb_HoldingsRequest, Moonraftpb_HoldingsResponse>("holdings")
    private static let endQuery = MemberQuery<Moonraftpb_EndHoldingRequest, Moonraftpb_HoldingList>("end holding")

    let member: MemberHandle

    var queries: [QueryHandler] {
        let reporter = HoldingsReporter(member: member)
        return [
            Self.listQuery.handler(ifLate: "it cannot make its list in time", reporter.list),
            Self.endQuery.handler(ifLate: "its event loops do not respond") { reporter.end($0.id) },
        ]
    }

    func list(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard message.count <= Self.maxRequestBytes else { throw RPCStatus.requestTooLarge }
        let wanted: Moonraftpb_HoldingsRequest = try decodeMessage(message)
        if let mistake = Self.mistake(in: wanted) { throw RPCStatus(.invalidArgument, "moonraft: \(mistake)") }
        request.trail?.describe("\(wanted.kind)", [])
        member.ask(Self.listQuery, wanted, for: request) { members in
            let lists = members.compactMap(\.value?.list)
            guard !lists.isEmpty else { return request.reject(Self.unavailable(members.problems())) }
            var response = Moonraftpb_HoldingsResponse()
            response.header = request.context.generatedHeader()
            response.list =
                wanted.isReplicated ? .init(reconciling: lists) : .init(joining: lists, limit: wanted.rowLimit)
            response.problems = members.problems() + members.flatMap { $0.value?.problems ?? [] }
            request.respond(response.encoded)
        }
    }

    func end(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard message.count <= Self.maxRequestBytes else { throw RPCStatus.requestTooLarge }
        let wanted: Moonraftpb_EndHoldingRequest = try decodeMessage(message)
        member.ask(Self.endQuery, wanted, for: request) { members in
            guard let ended = members.compactMap(\.value?.holdings.first).first else {
                let notFound = RPCStatus(.notFound, "moonraft: no watcher or connection has this id")
                return request.reject(members.problems().isEmpty ? notFound : Self.unavailable(members.problems()))
            }
            request.trail?.describe(nil, [("holder", .string(ended.user)), ("address", .string(ended.address))])
            var response = Moonraftpb_HoldingsResponse()
            response.header = request.context.generatedHeader()
            response.list.holdings = [ended]
            request.respond(response.encoded)
        }
    }

    private static func mistake(in request: Moonraftpb_HoldingsRequest) -> String? {
        if case .UNRECOGNIZED = request.kind { return "this member does not know that kind" }
        if request.isReplicated, !request.address.isEmpty { return "an address selects only watchers and connections" }
        if request.kind == .connections, !request.prefix.isEmpty { return "a prefix selects no connections" }
        return nil
    }

    private static func unavailable(_ problems: [Moonraftpb_MemberProblem]) -> RPCStatus {
        let reasons = problems.map { "\($0.member): \($0.message)" }.joined(separator: "; ")
        return RPCStatus(.unavailable, "moonraft: nothing was found, but there is no result from \(reasons)")
    }
}

// Selects and merges what clients hold. The numbers can come from other members, so none of them may trap.

extension Moonraftpb_HoldingsRequest {
    private static let maxLimit = 5000

    var rowLimit: Int { limit == 0 ? 100 : min(Int(limit), Self.maxLimit) }

    /// Whether every member knows all holdings of this kind.
    var isReplicated: Bool { kind != .watchers && kind != .connections }

    func selects(user: String?, host: @autoclosure () -> String) -> Bool {
        (self.user.isEmpty || self.user == user) && (address.isEmpty || address == host())
    }
}

extension Moonraftpb_HoldingList {
    private static let maxLargest = 10

    /// Counts all `items`, and describes the first `limit`.
    ///
    /// - Parameter client: the user or the address of an item; empty if it is not known.
    init<Item>(_ items: [Item], limit: Int, client: (Item) -> String, describe: (Item) -> Moonraftpb_Holding) {
        self.init()
        holdings = items.prefix(limit).map(describe)
        total = UInt64(items.count)
        var counts: [String: UInt64] = [:]
        for item in items { counts[client(item), default: 0] += 1 }
        counts[""] = nil
        keepLargest(of: counts)
    }

    /// Joins the watchers or the connections of several event loops or members. Those that lag and the oldest come first.
    init(joining parts: [Self], limit: Int) {
        self.init()
        let all = parts.flatMap(\.holdings).sorted {
            ($0.behind, $0.ageSeconds, $1.id) > ($1.behind, $1.ageSeconds, $0.id)
        }
        holdings = Array(all.prefix(limit))
        total = parts.reduce(0) { $0 &+ $1.total }
        keepLargest(of: parts.reduce(into: [:]) { $0.merge($1.largest, uniquingKeysWith: &+) })
    }

    /// Takes the leader's list of leases, locks or elections, or else the first. Each lease gets its client from the member
    /// that has seen it last.
    init(reconciling copies: [Self]) {
        self = copies.first(where: \.fromLeader) ?? copies.first ?? Self()
        let seen = copies.flatMap(\.holdings).flatMap { [$0] + $0.waiters }.filter(\.hasIdleSeconds)
        let latest = Dictionary(seen.map { ($0.lease, $0) }) { $0.idleSeconds <= $1.idleSeconds ? $0 : $1 }
        func completed(_ holding: Moonraftpb_Holding) -> Moonraftpb_Holding {
            var holding = holding
            holding.waiters = holding.waiters.map(completed)
            guard let use = latest[holding.lease] else { return holding }
            holding.user = use.user
            holding.address = use.address
            holding.member = use.member
            holding.idleSeconds = use.idleSeconds
            return holding
        }
        holdings = holdings.map(completed)
    }

    private mutating func keepLargest(of counts: [String: UInt64]) {
        for (client, count) in counts.sorted(by: { $0.value > $1.value }).prefix(Self.maxLargest) {
            largest[client] = count
        }
    }
}
