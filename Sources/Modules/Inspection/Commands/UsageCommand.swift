import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftInspectionMessages
import MoonraftProgress

/// `usage`: what fills the database.
struct UsageCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "usage", abstract: "Shows keys, live bytes and history by prefix, and the keys that change most.",
        discussion: """
            EXAMPLES:
              # What fills the database?
              moonctl usage
              # The 30 largest parts of one prefix
              moonctl usage /registry/events/ --depth=1 --limit=30
              # Keys such as user.42.name
              moonctl usage --separator=.
            """)

    @Argument(help: "Only keys with this prefix.") var prefix: RawArgument?
    @Option(help: "Levels below the prefix.") var depth: UInt32 = 2
    @Option(help: "The largest parts of each prefix.") var limit: UInt32 = 10
    @Option(help: "The character that ends a level. (default: / and, in keys without a leading slash, :)")
    var separator: String?
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard depth > 0, limit > 0 else { throw .badArguments("--depth and --limit must be positive") }
        let session = try Session(self, printing: Moonraftpb_UsageResponse.self)
        let request = Moonraftpb_UsageRequest.with {
            $0.prefix = Data(prefix?.bytes ?? [])
            $0.separator = Data((separator ?? "").utf8)
            $0.depth = depth
            $0.limit = limit
        }
        try session.print(try await session.call(.usage, request) as Moonraftpb_UsageResponse)
    }
}

extension Moonraftpb_UsageResponse: Report {
    private static let barWidth = 12

    package static var formats: Set<OutputFormat> { [.simple, .json, .protobuf, .table] }

    package func simple(_ output: inout Output, _ style: OutputStyle) {
        let quota = dbSizeQuota > 0 ? " of a quota of \(Self.size(dbSizeQuota))" : ""
        output.line("The database uses \(Self.size(dbSizeInUse))\(quota). Its file has \(Self.size(dbSize)).")
        output.line("")
        output.line(Palette.output.paint(Self.line(["KEYS", "LIVE", "HISTORY"], "█ live ░ old", "PREFIX"), .bold))
        write(root, indent: "", &output)
        if !hottest.isEmpty {
            let since = compactRevision > 0 ? "revision \(compactRevision)" : "the start"
            output.line("")
            output.line(
                Palette.output.paint(Self.line(["CHANGES", "LIVE", "HISTORY"], nil, "KEY, since \(since)"), .bold))
            for key in hottest { output.line(Self.line(["\(key.changes)"] + key.sizes, nil, key.title)) }
        }
        if root.historyBytes > root.liveBytes {
            output.line("")
            output.line("Most of this is history. `\(Program.name) compaction \(header.revision)` removes all history.")
        }
    }

    private func write(_ node: Moonraftpb_UsageNode, indent: String, _ output: inout Output) {
        output.line(Self.line(["\(node.keys)"] + node.sizes, bar(node), indent + node.title))
        for child in node.children { write(child, indent: indent + "  ", &output) }
        guard node.moreChildren > 0 else { return }
        var rest = node
        for child in node.children {
            rest.keys &-= child.keys
            rest.liveBytes &-= child.liveBytes
            rest.historyBytes &-= child.historyBytes
        }
        output.line(Self.line(["\(rest.keys)"] + rest.sizes, bar(rest), "\(indent)  (\(node.moreChildren) more)"))
    }

    private func bar(_ node: Moonraftpb_UsageNode) -> String {
        let whole = max(1, Double(root.liveBytes) + Double(root.historyBytes))
        func cells(_ bytes: Double) -> Int { Int((min(max(bytes / whole, 0), 1) * Double(Self.barWidth)).rounded()) }
        let live = cells(Double(node.liveBytes))
        let old = max(0, cells(Double(node.liveBytes) + Double(node.historyBytes)) - live)
        return String(repeating: "█", count: live) + String(repeating: "░", count: old)
    }

    private static func line(_ numbers: [String], _ bar: String?, _ name: String) -> String {
        let cells = numbers.map { String(repeating: " ", count: max(0, 8 - $0.count)) + $0 }
        let bars = bar.map { [$0 + String(repeating: " ", count: barWidth - $0.count)] } ?? []
        return (cells + bars + [name]).joined(separator: "  ")
    }

    fileprivate static func size(_ bytes: Int64) -> String { ByteSize.text(UInt64(clamping: bytes)) }

    package func table() -> Table {
        func rows(_ node: Moonraftpb_UsageNode) -> [[String]] {
            [[node.title, "\(node.keys)", "\(node.liveBytes)", "\(node.historyBytes)", "\(node.changes)"]]
                + node.children.flatMap(rows)
        }
        return Table(headings: ["prefix", "keys", "live bytes", "history bytes", "changes"], rows: rows(root))
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.set("db_size", .integer(dbSize))
        object.set("db_size_in_use", .integer(dbSizeInUse))
        object.set("db_size_quota", .integer(dbSizeQuota))
        object.set("compact_revision", .integer(compactRevision))
        object.set("root", root.json)
        object.set("hottest", .array(hottest.map(\.json)))
        return .object(object)
    }
}

extension Moonraftpb_UsageNode {
    fileprivate var title: String {
        if name.isEmpty { return "(all keys)" }
        return TerminalText.escaped(name) + (object.isEmpty ? "" : "  (\(Columns.line(object)))")
    }

    fileprivate var sizes: [String] { [liveBytes, historyBytes].map(Moonraftpb_UsageResponse.size) }

    fileprivate var json: JSONOutput {
        var fields = JSONObject()
        fields.set(isKey ? "key" : "prefix", .bytes(name))
        if !object.isEmpty { fields.set("object", .string(object)) }
        fields.set("keys", .integer(keys))
        fields.set("live_bytes", .integer(liveBytes))
        fields.set("history_bytes", .integer(historyBytes))
        fields.set("changes", .integer(changes))
        if isKey { return .object(fields) }
        fields.unlessEmpty("children", children.map(\.json))
        fields.unlessZero("more_children", moreChildren)
        return .object(fields)
    }
}
