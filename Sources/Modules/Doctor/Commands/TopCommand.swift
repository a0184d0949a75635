import ArgumentParser
import CMoonraftTerminal
import Glibc
import Moonraft
import MoonraftAdminWire
import MoonraftBase
import MoonraftCommandKit
import MoonraftProgress

/// `top`: what the cluster is doing now. A live view on a terminal, a single snapshot otherwise.
struct TopCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Shows members, requests, space, lag and who causes the load, and keeps the view up to date.",
        discussion: """
            EXAMPLES:
              # Watch the cluster; q ends it
              moonctl top
              # Who has moved the most bytes in the last hour?
              moonctl top --once --hour --by bytes
              # One view, for a log or a script
              moonctl top --once
              moonctl top --once -o json
            """)

    private static let shortestInterval = Duration.milliseconds(200)

    @Flag(help: "Print one view and exit, as without a terminal.") var once = false
    @Option(help: "Time between two updates of the live view. (default: 2s)", transform: GoDuration.parse)
    var interval = Duration.seconds(2)
    @Option(help: "What ranks users, addresses, prefixes and plugins.") var by = LoadReport.Measure.requests
    @Flag(help: "Show the load of the last hour, instead of the last ten seconds.") var hour = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: TopReport.self)
        let interval = max(Self.shortestInterval, interval)
        let client = DiagnosisClient(session.options, endpoints: session.endpoints)
        let first: Moonraftpb_DiagnoseResponse
        do { first = try await client.diagnose(.init()) } catch { throw CommandError(.error, Self.explain(error)) }
        guard !once, session.options.format == .simple, Screen.isPossible else {
            return try session.print(TopReport(first, measure: by, isOfHour: hour))
        }
        let probe = DiagnosisProbe(first)
        probe.follow(client, interval: interval)
        await watch(probe, session, interval)
    }

    private static func explain(_ error: CallError) -> String {
        if error.mayLackQuorum { return "no member responds: \(error.clientText)" }
        guard error.code == .unimplemented || error.code == .permissionDenied else { return error.clientText }
        return
            "\(error.clientText). top is for the administrators of a Moonraft cluster; try `moonctl endpoint status --cluster`"
    }

    private func watch(_ probe: DiagnosisProbe, _ session: Session, _ interval: Duration) async {
        guard let screen = Screen() else { return }
        let context = session.options.context.map { "   context \($0.name)" } ?? ""
        var shown = ContinuousClock.now - interval
        var size = screen.size
        var measure = by
        var isOfHour = hour
        while true {
            let now = ContinuousClock.now
            let isResized = screen.size != size
            if now - shown >= interval || isResized {
                shown = now
                size = screen.size
                var lines: [String] =
                    switch probe.latest {
                    case .success(let diagnosis):
                        TopReport(diagnosis, measure: measure, isOfHour: isOfHour).lines(.output)
                    case .failure(let error): [Palette.output.paint(Columns.line(Self.explain(error)), .red)]
                    }
                lines.insert(
                    Palette.output.paint("moonctl top\(context)   q: quit   b: rank by   h: now or last hour", .faint),
                    at: 0)
                if size.rows > 1, lines.count > size.rows {
                    let hidden = lines.count - Int(size.rows) + 1
                    lines =
                        lines.dropLast(hidden) + [
                            Palette.output.paint("\(hidden) more lines: moonctl top --once", .faint)
                        ]
                }
                screen.draw(lines)
            }
            switch await screen.key(within: .milliseconds(100)) {
            case "q", "Q", "\u{4}": return
            case "b": measure = measure.next
            case "h": isOfHour.toggle()
            default: continue
            }
            shown -= interval
        }
    }
}

/// The whole terminal, until this value ends.
final class Screen {
    struct Size: Equatable {
        var columns: Int32 = 80
        var rows: Int32 = 24
    }

    static var isPossible: Bool {
        isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1 && environment("TERM") != "dumb"
    }

    init?() { if moonraft_screen_take() != 0 { return nil } }

    deinit { moonraft_screen_release() }

    var size: Size {
        var size = Size()
        _ = moonraft_terminal_size(STDOUT_FILENO, &size.columns, &size.rows)
        return size
    }

    /// Replaces everything on the screen, without a moment in which it is empty. Cuts what does not fit.
    func draw(_ lines: [String]) {
        let size = size
        var text = Palette.output.code("H")
        for (row, line) in lines.prefix(Int(size.rows)).enumerated() {
            // Erased first: after a full line, some terminals would erase its last character.
            text += (row > 0 ? "\n" : "") + Palette.output.code("K") + Self.cut(line, to: Int(size.columns))
        }
        var output = Output()
        output.text(text + Palette.output.code("J"))
        output.flush()
    }

    /// The beginning of a line that has colours. Their codes take no room.
    static func cut(_ line: String, to width: Int) -> String {
        var result = ""
        var room = width
        var isCode = false
        for character in line {
            if character == "\u{1B}" { isCode = true }
            if isCode {
                result.append(character)
                if character.isLetter { isCode = false }
            } else if room > 0 {
                result.append(character)
                room -= 1
            }
        }
        return result
    }

    /// The next key, or nil if none was pressed within this time.
    func key(within timeout: Duration) async -> Character? {
        var descriptor = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        if poll(&descriptor, 1, 0) == 0 {
            try? await Task.sleep(for: timeout)
            if poll(&descriptor, 1, 0) <= 0 { return nil }
        }
        var byte: UInt8 = 0
        // A terminal that is gone counts as quitting.
        return read(STDIN_FILENO, &byte, 1) == 1 ? Character(Unicode.Scalar(byte)) : "q"
    }
}

/// The overview as text: for the live view, for a single snapshot, and for programs.
struct TopReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .table] }

    private let overview: ClusterOverview
    private let load: LoadReport

    init(_ diagnosis: Moonraftpb_DiagnoseResponse, measure: LoadReport.Measure = .requests, isOfHour: Bool = false) {
        overview = ClusterOverview(diagnosis)
        load = LoadReport(diagnosis: diagnosis, measure: measure, isOfHour: isOfHour)
    }

    func simple(_ output: inout Output, _ style: OutputStyle) {
        for line in lines(.output) { output.line(line) }
    }

    // MARK: Lines

    private static let shownFindings = 3

    func lines(_ palette: Palette) -> [String] {
        let members = overview.members
        let up = members.count { $0.role != .down }
        let leader = members.first { $0.role == .leader }
        var lines = [
            "Cluster \(overview.clusterID.hexadecimal)   revision \(overview.revision)   keys \(overview.keys)"
        ]
        let count = "\(up) of \(members.count) members respond"
        let noLeader: String = palette.paint("no leader", .red)
        lines.append(
            (up < members.count ? palette.paint(count, .red) : count) + "   "
                + (leader.map { "leader \($0.name), term \(overview.term)" } ?? noLeader))
        if overview.isReadOnly { lines.append(palette.paint("This cluster is a read-only copy of etcd.", .bold)) }
        for alarm in overview.alarms { lines.append(palette.paint("Alarm: \(alarm)", .red)) }
        if let backups = overview.backups { lines.append(Self.line(backups, palette)) }
        let findings = load.diagnosis.findings
        lines += findings.prefix(Self.shownFindings).map { $0.headline(palette) }
        if !findings.isEmpty {
            lines.append(palette.paint("`moonctl doctor` lists all findings, and says what to do", .faint))
        }
        lines.append("")
        lines += Self.grid(
            [
                "MEMBER", "ROLE", "REQ/S", "DB", "IN USE", "QUOTA", "LAG", "CLIENTS", "WATCHERS", "BEHIND", "CPU",
                "MEMORY", "SYNC",
            ],
            members.map { Self.row($0, palette) }, palette)
        if !overview.calls.isEmpty {
            lines.append("")
            lines += Self.grid(
                ["CALL", "PER S", "MEAN", "99 %", "FAIL/S", "BUSY"], overview.calls.map(Self.row), palette)
        }
        return lines + load.lines(palette)
    }

    private static func row(_ work: ClusterOverview.Work) -> [Cell] {
        [
            Cell(work.name), Cell(Quantity.number(work.perSecond)), Cell(Quantity.latency(work.meanSeconds)),
            Cell(Quantity.latency(work.slowSeconds)),
            Cell(Quantity.number(work.failuresPerSecond), work.failuresPerSecond > 0 ? .yellow : nil),
            Cell(Quantity.percent(work.load)),
        ]
    }

    private static func line(_ backups: ClusterOverview.Backups, _ palette: Palette) -> String {
        func text(_ seconds: Double) -> String { Quantity.period(max(0, seconds)) }
        var line = "Backups: "
        line += backups.ageSeconds.map { "the newest restorable point is \(text($0)) old" } ?? "nothing can be restored"
        if let start = backups.windowStartAgeSeconds {
            line += ", the oldest \(text(start)); "
            line += backups.proofAgeSeconds.map { "proven \(text($0)) ago" } ?? "not proven"
        }
        if !backups.failing.isEmpty { line += "; they fail on \(backups.failing.joined(separator: ", ")), see its log" }
        return backups.isLate || !backups.failing.isEmpty ? palette.paint(line, .red) : line
    }

    private struct Cell {
        let text: String
        let color: Palette.Color?

        init(_ text: String?, _ color: Palette.Color? = nil) {
            self.text = text ?? "-"
            self.color = color
        }
    }

    private static func row(_ member: ClusterOverview.Member, _ palette: Palette) -> [Cell] {
        let name = Cell(member.name)
        if member.role == .down { return [name, Cell("down: " + member.failure, .red)] }
        if member.role == .up { return [name, Cell("up, but reports nothing: " + member.failure, .yellow)] }
        let share = member.quotaBytes > 0 ? Double(member.usedBytes) / Double(member.quotaBytes) : nil
        let lag = member.lagEntries.map { entries in
            "\(entries)" + (member.lagSeconds.map { $0 >= 0.1 ? " (\(Quantity.latency($0)))" : "" } ?? "")
        }
        let behind = member.slowWatchers.map { slow in
            slow > 0 || (member.pendingEvents ?? 0) > 0 ? "\(slow) (\(member.pendingEvents ?? 0) events)" : "0"
        }
        return [
            name, Cell(member.role.rawValue, member.role == .leader ? .bold : nil),
            Cell(member.requestsPerSecond.map(Quantity.number)), Cell(ByteSize.text(member.fileBytes)),
            Cell(ByteSize.text(member.usedBytes)),
            Cell(share.map(Quantity.percent), member.isNearQuota ? .red : nil),
            Cell(lag, member.isBehind ? .yellow : nil), Cell(member.connections.map { "\($0)" }),
            Cell(member.watchers.map { "\($0)" }), Cell(behind, (member.slowWatchers ?? 0) > 0 ? .yellow : nil),
            Cell(member.processor.map(Quantity.percent)),
            Cell(member.memoryBytes.map(ByteSize.text)),
            Cell(member.syncSeconds.map(Quantity.latency)),
        ]
    }

    /// Aligns the cells. The first two columns are on the left, numbers on the right. A short row ends with a text of any
    /// length.
    private static func grid(_ headings: [String], _ rows: [[Cell]], _ palette: Palette) -> [String] {
        let widths = headings.indices.map { column in
            max(
                headings[column].count,
                rows.filter { $0.count == headings.count }.map { $0[column].text.count }.max() ?? 0)
        }
        let firstWidth = max(widths[0], rows.map { $0[0].text.count }.max() ?? 0)
        func line(_ cells: [Cell]) -> String {
            cells.enumerated().map { column, cell in
                let width = column == 0 ? firstWidth : widths[column]
                let gap = String(repeating: " ", count: max(0, width - cell.text.count))
                let text = cell.color.map { palette.paint(cell.text, $0) } ?? cell.text
                let isLeft = column == 0 || column == 1 && headings[1] == "ROLE"
                if column == cells.count - 1, isLeft { return text }
                return isLeft ? text + gap : gap + text
            }.joined(separator: "  ")
        }
        return [palette.paint(line(headings.map { Cell($0) }), .bold)] + rows.map(line)
    }

    // MARK: For programs

    func table() -> Table {
        Table(
            headings: ["member", "role", "requests/s", "db", "in use", "lag", "watchers", "error"],
            rows: overview.members.map { member in
                [
                    member.name, member.role.rawValue,
                    member.requestsPerSecond.map(Quantity.number) ?? "", ByteSize.text(member.fileBytes),
                    ByteSize.text(member.usedBytes), member.lagEntries.map { "\($0)" } ?? "",
                    member.watchers.map { "\($0)" } ?? "", member.failure,
                ]
            })
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("cluster_id", .id(overview.clusterID))
        object.set("revision", .integer(overview.revision))
        object.set("raft_term", .unsigned(overview.term))
        object.set("keys", .unsigned(overview.keys))
        object.ifTrue("read_only", overview.isReadOnly)
        object.set("alarms", .array(overview.alarms.map { .string($0) }))
        if let backups = overview.backups {
            var fields = JSONObject()
            fields.set("age_seconds", backups.ageSeconds.map { .decimal($0) } ?? .null)
            fields.set("window_start_age_seconds", backups.windowStartAgeSeconds.map { .decimal($0) } ?? .null)
            fields.set("proof_age_seconds", backups.proofAgeSeconds.map { .decimal($0) } ?? .null)
            fields.ifTrue("late", backups.isLate)
            fields.set("failing", .array(backups.failing.map { .string($0) }))
            object.set("backups", .object(fields))
        }
        object.set("members", .array(overview.members.map(Self.json)))
        object.set("calls", .array(overview.calls.map(Self.json)))
        object.set("findings", .array(load.diagnosis.findings.map(\.json)))
        object.set("load", load.json)
        return .object(object)
    }

    private static func json(_ work: ClusterOverview.Work) -> JSONOutput {
        var object = JSONObject()
        object.set("name", .string(work.name))
        object.set("per_second", .decimal(work.perSecond))
        object.set("mean_seconds", .decimal(work.meanSeconds))
        object.set("p99_seconds", work.slowSeconds.isFinite ? .decimal(work.slowSeconds) : .null)
        object.set("failures_per_second", .decimal(work.failuresPerSecond))
        return .object(object)
    }

    private static func json(_ member: ClusterOverview.Member) -> JSONOutput {
        func number(_ value: UInt64?) -> JSONOutput { value.map { .unsigned($0) } ?? .null }
        func decimal(_ value: Double?) -> JSONOutput { value.map { .decimal($0) } ?? .null }
        var object = JSONObject()
        object.set("ID", .id(member.id))
        object.set("name", .string(member.name))
        object.set("role", .string(member.role.rawValue))
        object.set("error", .string(member.failure))
        object.set("version", .string(member.version))
        object.set("dbSize", .unsigned(member.fileBytes))
        object.set("dbSizeInUse", .unsigned(member.usedBytes))
        object.set("dbSizeQuota", .unsigned(member.quotaBytes))
        object.set("lag_entries", member.lagEntries.map { .unsigned($0) } ?? .null)
        object.set("lag_seconds", decimal(member.lagSeconds))
        object.set("requests_per_second", decimal(member.requestsPerSecond))
        object.set("connections", number(member.connections))
        object.set("watchers", number(member.watchers))
        object.set("slow_watchers", number(member.slowWatchers))
        object.set("pending_events", number(member.pendingEvents))
        object.set("cpu_cores", decimal(member.processor))
        object.set("memory_bytes", member.memoryBytes.map { .unsigned($0) } ?? .null)
        object.set("log_sync_p99_seconds", decimal(member.syncSeconds))
        return .object(object)
    }
}
