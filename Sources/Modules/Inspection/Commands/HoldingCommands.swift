import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftInspectionMessages
import MoonraftWire

/// `list`. It is no subcommand of `lock`, because etcdctl's `lock list` takes a lock of that name.
struct ListCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Lists locks, elections, leases, watchers or connections.",
        discussion: """
            EXAMPLES:
              # Who holds the lock, and who waits?
              moonctl list locks
              # What has one machine left open?
              moonctl list connections --address 192.0.2.7
            """)

    @Argument(help: "locks, elections, leases, watchers or connections.") var kind: String
    @Argument(help: "Only those whose name or key has this prefix.") var prefix: RawArgument?
    @Option(help: "Only those of this user.") var by: String?
    @Option(help: "Only the watchers or connections of this IP address.") var address: String?
    @Option(help: "How many to print, up to 5000.") var limit: UInt32 = 100
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        var request = Moonraftpb_HoldingsRequest()
        request.kind = try .init(word: kind, advice: "'\(Program.name) get --prefix --keys-only' lists keys")
        request.prefix = Data(prefix?.bytes ?? [])
        request.user = by ?? ""
        request.address = address ?? ""
        request.limit = limit
        let session = try Session(self, printing: HoldingsReport.self)
        let response: Moonraftpb_HoldingsResponse = try await session.call(.listHoldings, request)
        let report = HoldingsReport(kind: request.kind, list: response.list)
        try session.print(report)
        if let omissions = report.omissions { session.warn(omissions) }
        for problem in response.problems {
            session.warn(Columns.line("Warning: no full result from \(problem.member): \(problem.message)"))
        }
        // A script must not take a part of the cluster for the whole. The leader alone knows all leases.
        if !response.problems.isEmpty, !response.list.fromLeader { throw CommandError(.error, nil) }
    }
}

/// `end`.
struct EndCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "end", abstract: "Ends a lock, an election's term, a lease, a watcher or a connection.",
        discussion: """
            A lock or a term ends with the lease of its holder, who learns of that at its next renewal. Stop the holder \
            first if it may still be working.

            EXAMPLES:
              # Pass a lock on to the first waiter
              moonctl end lock jobs/nightly
              # Close a connection that `moonctl list connections` has shown
              moonctl end connection 5f0c41d7a2b9
            """)
    static let isDangerous = true

    @Argument(help: "lock, election, lease, watcher or connection.") var kind: String
    @Argument(help: "Its name or id, as `list` prints it.") var name: RawArgument
    @Flag(help: "End a lock or a term even if its lease has other keys, which are deleted too.") var force = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let kind = try Moonraftpb_HoldingsRequest.Kind(word: kind, advice: "'\(Program.name) del' deletes keys")
        let session = try Session(self, printing: nil)
        switch kind {
        case .leases:
            guard let lease = Int64(name.text, radix: 16) else {
                throw CommandError(.badArguments, "the id of a lease is a hexadecimal number")
            }
            try await revoke(lease, session)
            session.line("Revoked lease \(name.text).")
        case .locks, .elections:
            let holder = try await holder(kind, session)
            try await revoke(holder.lease, session)
            session.line(
                Columns.line("Revoked lease \(holder.leaseText), with which \(holder.client) held \(name.text)."))
        default:
            let request = Moonraftpb_EndHoldingRequest.with { $0.id = name.text }
            let response: Moonraftpb_HoldingsResponse = try await session.call(.endHolding, request)
            for ended in response.list.holdings {
                session.line(Columns.line("Ended \(ended.id) of \(ended.client) on \(ended.member)."))
            }
        }
    }

    private func holder(_ kind: Moonraftpb_HoldingsRequest.Kind, _ session: Session) async throws(CommandError)
        -> Moonraftpb_Holding
    {
        var request = Moonraftpb_HoldingsRequest()
        request.kind = kind
        request.prefix = Data(name.bytes)
        request.limit = 1
        let response: Moonraftpb_HoldingsResponse = try await session.call(.listHoldings, request)
        guard let holder = response.list.holdings.first, holder.key == request.prefix else {
            throw CommandError(.error, "none of the \(kind) has the name \(TerminalText.escaped(name.bytes))")
        }
        guard response.list.fromLeader else {
            throw CommandError(
                .error, "the leader has not confirmed that lease \(holder.leaseText) is still the holder")
        }
        guard force || holder.keys <= 1 else {
            throw CommandError(
                .error,
                "the holder's lease has \(holder.keys) keys, and all would be deleted; see them with "
                    + "'\(Program.name) lease timetolive --keys \(holder.leaseText)', and add --force")
        }
        return holder
    }

    private func revoke(_ lease: Int64, _ session: Session) async throws(CommandError) {
        let request = Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease }
        let _: Etcdserverpb_LeaseRevokeResponse = try await session.call(.leaseRevoke, request)
    }
}

extension Moonraftpb_HoldingsRequest.Kind {
    /// Takes the singular and the plural.
    fileprivate init(word: String, advice: String) throws(CommandError) {
        guard let kind = Self.allCases.first(where: { [word, word + "s"].contains("\($0)") }) else {
            throw CommandError(
                .badArguments, "the kinds are locks, elections, leases, watchers and connections; \(advice)")
        }
        self = kind
    }
}

/// The output of `list`.
struct HoldingsReport: Report {
    private typealias Field = (name: String, value: JSONOutput)

    static var formats: Set<OutputFormat> { [.simple, .json, .table] }
    private static let secondsSuffix = "_seconds"

    let kind: Moonraftpb_HoldingsRequest.Kind
    let list: Moonraftpb_HoldingList

    private var hasWaiters: Bool { kind == .locks || kind == .elections }

    /// Says what the limit has left out; nil if the list is complete.
    var omissions: String? {
        guard list.total > list.holdings.count else { return nil }
        let largest = list.largest.sorted { $0.value > $1.value }.prefix(3).map { " \($0.key) has \($0.value)." }
        return Columns.line("These are \(list.holdings.count) of \(list.total) \(kind).\(largest.joined())")
    }

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.text(list.holdings.isEmpty ? "There are no \(kind).\n" : Columns(table()).text(.output))
    }

    func table() -> Table {
        let headings = fields(of: .init()).map {
            $0.name.replacing(Self.secondsSuffix, with: "").replacing("_", with: " ")
        }
        guard hasWaiters else { return Table(headings: headings, rows: list.holdings.map(cells)) }
        let rows = list.holdings.flatMap { holder -> [[String]] in
            let name = TerminalText.escaped(holder.key)
            let waiters = holder.waiters.enumerated().map {
                [name, "waits (\($0 + 1) of \(holder.waiting))"] + cells($1)
            }
            return [[name, kind == .locks ? "holds" : "leads"] + cells(holder)] + waiters
        }
        return Table(headings: ["name", "state"] + headings, rows: rows)
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        func object(_ fields: [Field]) -> JSONOutput { JSONOutput(sorted: Dictionary(uniqueKeysWithValues: fields)) }
        return .array(
            list.holdings.map { holding in
                let queue: [Field] = [
                    ("name", .bytes(holding.key)), ("waiting", .unsigned(holding.waiting)),
                    ("waiters", .array(holding.waiters.map { object(fields(of: $0)) })),
                ]
                return object(fields(of: holding) + (hasWaiters ? queue : []))
            })
    }

    private func fields(of row: Moonraftpb_Holding) -> [Field] {
        let id: Field = ("id", .string(row.id))
        let lease: Field = ("lease", .lease(row.lease))
        let user: Field = ("user", .string(row.user))
        let address: Field = ("address", .string(row.address))
        let member: Field = ("member", .string(row.member))
        let age: Field = ("age_seconds", row.hasAgeSeconds ? .integer(row.ageSeconds) : .null)
        let idle: Field = ("idle_seconds", row.hasIdleSeconds ? .integer(row.idleSeconds) : .null)
        let remaining: Field = ("remaining_seconds", row.hasRemainingSeconds ? .integer(row.remainingSeconds) : .null)
        switch kind {
        case .connections: return [id, user, address, member, age, idle, ("calls", .unsigned(row.calls))]
        case .watchers:
            return [
                id, user, address, member, ("key", .bytes(row.key)), ("range_end", .bytes(row.rangeEnd)),
                ("behind", .unsigned(row.behind)),
            ]
        case .leases:
            return [
                lease, user, address, ("granted_seconds", .integer(row.grantedSeconds)), remaining,
                ("keys", .unsigned(row.keys)), ("first_key", .bytes(row.key)),
            ]
        default: return [user, address, age, lease, remaining]
        }
    }

    private func cells(_ row: Moonraftpb_Holding) -> [String] {
        fields(of: row).map { field in
            switch field.value {
            case .integer(let seconds): GoDuration.text(.seconds(Int32(clamping: seconds)))
            case .unsigned(let count): "\(count)"
            case .lease: row.leaseText
            case .string(let text) where !text.isEmpty: Columns.line(text)
            case .bytes(let key) where !key.isEmpty: TerminalText.escaped(key)
            default: "-"
            }
        }
    }
}

extension Moonraftpb_Holding {
    var leaseText: String { String(lease, radix: 16) }

    /// `ann at 192.0.2.7:4711`, as far as it is known.
    var client: String { (user.isEmpty ? "a client" : user) + (address.isEmpty ? "" : " at \(address)") }
}
