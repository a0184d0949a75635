import ArgumentParser
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftProgress
import MoonraftText

/// The part of `top` that says who causes the load.
struct LoadReport {
    enum Measure: String, CaseIterable, ExpressibleByArgument {
        case requests, bytes, time

        var next: Self { Self.allCases.drop { $0 != self }.dropFirst().first ?? .requests }

        fileprivate func value(_ row: Moonraftpb_LoadRow) -> Double {
            switch self {
            case .requests: row.requestsPerSecond
            case .bytes: row.bytesPerSecond
            case .time: row.busy
            }
        }
    }

    /// Rows of each table. JSON has all that the cluster reports.
    private static let shownRows = 5
    private static let kinds: [(kind: Moonraftpb_LoadRow.Kind, plural: String)] = [
        (.user, "users"), (.address, "addresses"), (.prefix, "prefixes"), (.plugin, "plugins"),
    ]

    let diagnosis: Moonraftpb_DiagnoseResponse
    let measure: Measure
    let isOfHour: Bool

    private var load: Moonraftpb_Load { isOfHour ? diagnosis.observations.hour : diagnosis.observations.now }

    private func rows(_ kind: Moonraftpb_LoadRow.Kind) -> [Moonraftpb_LoadRow] {
        load.rows.filter { $0.kind == kind }.sorted { measure.value($0) > measure.value($1) }
    }

    private var outcomes: [(member: String, row: Moonraftpb_OutcomeRow)] {
        let all = diagnosis.members.flatMap { member in member.outcomes.map { (member: member.name, row: $0) } }
        return all.sorted { $0.row.perSecond > $1.row.perSecond }
    }

    private var resources: [(member: String, use: Moonraftpb_ResourceUse)] {
        diagnosis.members.flatMap { member in member.resources.map { (member.name, $0) } }
    }

    /// Each resource on the member that has the least left of it.
    private var resourceRows: [[String]] {
        func rank(_ use: Moonraftpb_ResourceUse) -> (Double, Int) {
            (use.limit > 0 ? use.used / use.limit : use.used, use.largestUser.isEmpty ? 0 : 1)
        }
        return Dictionary(grouping: resources, by: \.use.name).sorted { $0.key < $1.key }.compactMap { name, all in
            guard let (member, use) = all.max(by: { rank($0.use) < rank($1.use) }) else { return nil }
            func text(_ amount: Double) -> String {
                use.unit == .bytes
                    ? Quantity.size(amount) : use.unit == .cores ? Quantity.percent(amount) : Quantity.whole(amount)
            }
            return [name, member, text(use.used), use.limit > 0 ? text(use.limit) : "-", use.largestUser]
        }
    }

    func lines(_ palette: Palette) -> [String] {
        func table(_ headings: [String], _ rows: [[String]]) -> [String] {
            rows.isEmpty
                ? []
                : [""]
                    + Columns(Table(headings: headings, rows: rows)).text(palette).split(separator: "\n").map(
                        String.init)
        }
        let missing = diagnosis.members.filter { !$0.problem.isEmpty }.map(\.name)
        var lines = table(
            ["failed or slow", "client", "member", "per s"],
            outcomes.prefix(Self.shownRows).map { [$1.cause, $1.client, $0, Quantity.number($1.perSecond)] })
        lines += ["", palette.paint("Load \(isOfHour ? "in the last hour" : "now"), by \(measure)", .bold)]
        if !missing.isEmpty {
            lines.append(palette.paint(Columns.line("Without \(missing.joined(separator: ", "))"), .yellow))
        }
        lines += table(
            ["kind", "name", "req/s", "bytes/s", "busy", "more"],
            Self.kinds.flatMap { rows($0.kind).prefix(Self.shownRows) }.map { row in
                [
                    "\(row.kind)", row.name.isEmpty ? "(others)" : Self.text(row.name),
                    Quantity.number(row.requestsPerSecond),
                    row.kind == .plugin ? "-" : Quantity.size(row.bytesPerSecond), Quantity.percent(row.busy),
                    command(row),
                ]
            })
        lines += table(
            ["slowest", "took", "at", "member", "client", "key", "where the time went"],
            load.slowest.prefix(Self.shownRows).map { call in
                [
                    call.method, Quantity.latency(call.seconds), Self.time(call).dropFirst(11).prefix(8) + "Z",
                    call.member,
                    call.user.isEmpty ? call.peer : call.user, Self.text(call.key.prefix(48)),
                    call.steps.map { "\($0.name) \(Quantity.latency($0.seconds))" }.joined(separator: ", "),
                ]
            })
        lines += table(
            ["lagging watcher", "user", "member", "key", "revisions behind"],
            diagnosis.observations.watchers.prefix(Self.shownRows).map {
                [$0.peer, $0.user, $0.member, Self.text($0.key.prefix(48)), "\($0.behind)"]
            })
        return lines + table(["resource", "member", "used", "limit", "largest user"], resourceRows)
    }

    /// The command that shows the keys or the audit behind a row.
    private func command(_ row: Moonraftpb_LoadRow) -> String {
        // An emergency session opens neither. Other names would need more than quotes.
        guard diagnosis.session.isEmpty, let first = row.name.first, first != UInt8(ascii: "-"),
            row.name.allSatisfy({ (0x20..<0x7F).contains($0) })
        else { return "" }
        let name = ShellWord.quoted(Self.text(row.name))
        return switch row.kind {
        case .user: "moonctl audit --by \(name)"
        case .address: "moonctl audit --address \(name)"
        case .prefix: "moonctl usage \(name)"
        case .plugin: "moonctl plugin status"
        case .UNRECOGNIZED: ""
        }
    }

    private static func text(_ bytes: some Collection<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }

    private static func time(_ call: Moonraftpb_SlowCall) -> String {
        Timestamp.rfc3339(Double(call.time) / 1000) ?? ""
    }

    // MARK: For programs

    var json: JSONOutput {
        func object(_ members: KeyValuePairs<String, JSONOutput>) -> JSONOutput {
            .object(members.reduce(into: JSONObject()) { $0.set($1.key, $1.value) })
        }
        var all = JSONObject()
        all.set("period", .string(isOfHour ? "hour" : "now"))
        for (kind, plural) in Self.kinds {
            let rows = rows(kind).map {
                object([
                    "name": .string(Self.text($0.name)), "requests_per_second": .decimal($0.requestsPerSecond),
                    "bytes_per_second": .decimal($0.bytesPerSecond), "busy": .decimal($0.busy),
                ])
            }
            all.set(plural, .array(rows))
        }
        let slowest = load.slowest.map { call in
            object([
                "time": .string(Self.time(call)), "member": .string(call.member), "method": .string(call.method),
                "user": .string(call.user), "peer": .string(call.peer), "key": .bytes(call.key),
                "code": .string(call.code),
                "seconds": .decimal(call.seconds),
                "steps": .object(call.steps.reduce(into: JSONObject()) { $0.set($1.name, .decimal($1.seconds)) }),
            ])
        }
        all.set("slowest", .array(slowest))
        let watchers = diagnosis.observations.watchers.map {
            object([
                "member": .string($0.member), "user": .string($0.user), "peer": .string($0.peer), "key": .bytes($0.key),
                "behind": .unsigned($0.behind),
            ])
        }
        all.set("lagging_watchers", .array(watchers))
        let outcomes = outcomes.map { member, row in
            object([
                "member": .string(member), "client": .string(row.client), "cause": .string(row.cause),
                "per_second": .decimal(row.perSecond),
            ])
        }
        all.set("outcomes", .array(outcomes))
        let resources = resources.map { member, use in
            object([
                "member": .string(member), "name": .string(use.name), "used": .decimal(use.used),
                "limit": use.limit > 0 ? .decimal(use.limit) : .null, "largest_user": .string(use.largestUser),
            ])
        }
        all.set("resources", .array(resources))
        return .object(all)
    }
}
