import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftText

/// `plugin bound | status | reload`: the plugins of the nodes at `--endpoints`, whether from their files or from the
/// cluster. The other commands are in PluginSetCommands.swift and LocalPluginCommands.swift.
///
/// A node serves these requests over HTTP, and only to administrators.
struct PluginCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plugin", abstract: "Plugin related commands.",
        groupedSubcommands: [
            CommandGroup(name: "Local", subcommands: LocalPluginCommands.all),
            CommandGroup(name: "Cluster", subcommands: PluginSetCommands.all),
            CommandGroup(name: "Member", subcommands: [Bound.self, Status.self, Reload.self]),
        ])

    struct Scope: ParsableArguments {
        @Flag(help: "Use all endpoints from the cluster member list.") var cluster = false
    }

    struct Bound: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "bound", abstract: "Lists the plugins that each node runs, in their order.",
            discussion: """
                EXAMPLES:
                  # What this node runs
                  moonctl plugin bound
                """)

        @OptionGroup var scope: Scope
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            try await show(PluginReport.list, self, scope)
        }
    }

    struct Status: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Prints the decisions, procedures and timers of plugins, and where shadows differ.",
            discussion: """
                EXAMPLES:
                  # What they have decided
                  moonctl plugin status -w table
                  # Where shadows have decided differently, on any member
                  moonctl plugin status --cluster
                """)

        @OptionGroup var scope: Scope
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            try await show(PluginReport.status, self, scope)
        }
    }

    struct Reload: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "reload",
            abstract: "Reloads the plugins of the nodes' own files; keeps the old set if the new one has an error.",
            discussion: """
                EXAMPLES:
                  # After a change of the node's files
                  moonctl plugin reload
                """)
        static let isDangerous = true

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: nil)
            var failures = 0
            for endpoint in session.endpoints {
                do throws(ConnectError) {
                    let response: ReloadResponse = try await ask("POST", "/plugins/reload", endpoint, session)
                    if response.ok {
                        session.line("Reloaded the plugins of \(endpoint)")
                        continue
                    }
                    failures += 1
                    session.warn(
                        "Failed to reload the plugins of \(endpoint) (\(response.error ?? "no reason"))")
                } catch {
                    failures += 1
                    session.warn("Failed to reload the plugins of \(error)")
                }
            }
            if failures > 0 { throw CommandError(.error, nil) }
        }
    }

    private struct ReloadResponse: Decodable {
        let ok: Bool
        let error: String?
    }

    private static func show(
        _ report: ([PluginEntry]) -> PluginReport, _ command: some ClientCommand, _ scope: Scope
    ) async throws(CommandError) {
        let session = try Session(command, printing: PluginReport.self)
        var entries: [PluginEntry] = []
        var isComplete = true
        for endpoint in try await session.endpoints(cluster: scope.cluster) {
            do throws(ConnectError) {
                let plugins: [PluginEntry.Plugin] = try await ask("GET", "/plugins", endpoint, session)
                entries += plugins.map { PluginEntry(endpoint: endpoint.description, plugin: $0) }
            } catch {
                isComplete = false
                session.warn("Failed to get the plugins of \(error)")
            }
        }
        let result = report(entries)
        try session.print(result)
        if [.simple, .table, .columns].contains(session.options.format) {
            for line in result.notes { session.line(line) }
        }
        if !isComplete { throw CommandError(.error, nil) }
    }

    private static func ask<Response: Decodable>(
        _ method: String, _ path: String, _ endpoint: Endpoint, _ session: Session
    ) async throws(ConnectError) -> Response {
        // A token that a plugin has issued is valid on one member only.
        let options = session.options
        let token: String?
        do throws(CallError) {
            token = try await options.channel(to: [endpoint]).token(timeout: options.loginTimeout)
        } catch {
            throw ConnectError(error.clientText).at(endpoint)
        }
        let response = try await HTTPExchange(endpoint, tls: options.tls).send(
            method, path, token: token, timeout: options.commandTimeout)
        do {
            return try JSONDecoder().decode(Response.self, from: Data(response.body))
        } catch {
            let text = SettingText.trimmed(String(decoding: response.body.prefix(200), as: UTF8.self))
            throw ConnectError("\(endpoint): HTTP status \(response.status): \(text)")
        }
    }
}

/// One plugin on one node.
struct PluginEntry: Sendable {
    struct Plugin: Decodable, Sendable {
        let id: String
        let name: String
        let version: String
        let digest: String
        let mode: String
        let hooks: [String]
        let calls: UInt64
        let denies: UInt64
        let errors: UInt64
        /// Nil unless it is a shadow.
        let shadowOf: String?
        let differences: ShadowComparison?
        /// Procedures and timers: `kind`, `name` and `help`; for a timer also `last_run` and `due`, if they are known.
        let scripts: [[String: String]]?

        private enum CodingKeys: String, CodingKey {
            case id, name, version, digest, mode, hooks, calls, denies, errors, differences, scripts
            case shadowOf = "shadow_of"
        }
    }

    let endpoint: String
    let plugin: Plugin

    /// All information from the node. Both commands use it.
    var json: JSONValue {
        var object = JSONObject()
        object.set("endpoint", .string(endpoint))
        object.set("id", .string(plugin.id))
        object.set("name", .string(plugin.name))
        object.set("version", .string(plugin.version))
        object.set("digest", .string(plugin.digest))
        object.set("mode", .string(plugin.mode))
        object.set("hooks", .array(plugin.hooks.map { .string($0) }))
        object.set("calls", .unsigned(plugin.calls))
        object.set("denies", .unsigned(plugin.denies))
        object.set("errors", .unsigned(plugin.errors))
        if let original = plugin.shadowOf { object.set("shadow_of", .string(original)) }
        if let differences = plugin.differences { object.set("differences", differences.json) }
        if let scripts = plugin.scripts { object.set("scripts", .array(scripts.map(JSONValue.init(texts:)))) }
        return .object(object)
    }

    func fields(_ output: inout Output) {
        for (name, text) in [
            ("Endpoint", endpoint), ("ID", plugin.id), ("Name", plugin.name),
            ("Version", plugin.version), ("Digest", plugin.digest), ("Mode", plugin.mode),
        ] { output.line("\"\(name)\" : \(GoText.quote(text))") }
        for hook in plugin.hooks { output.line("\"Hook\" : \(GoText.quote(hook))") }
        for (name, count) in [
            ("Calls", plugin.calls), ("Denies", plugin.denies), ("Errors", plugin.errors),
        ] { output.line("\"\(name)\" : \(count)") }
        if let differences = plugin.differences { output.line("\"Differences\" : \(differences.total)") }
        output.line("")
    }
}

/// The plugins of nodes. The commands differ only in the columns after the endpoint and the id.
struct PluginReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .fields, .json, .table] }

    let entries: [PluginEntry]
    let headings: [String]
    /// Lines for people, after the rows.
    var notes: [String] = []
    let cells: (PluginEntry.Plugin) -> [String]

    func fields(_ output: inout Output) { for entry in entries { entry.fields(&output) } }

    func json(_ style: OutputStyle) -> JSONValue { .array(entries.map(\.json)) }

    func table() -> Table {
        Table(
            headings: ["endpoint", "ID"] + headings,
            rows: entries.map { [$0.endpoint, $0.plugin.id] + cells($0.plugin) })
    }
}

extension PluginReport {
    /// The list of plugins.
    static func list(_ entries: [PluginEntry]) -> PluginReport {
        PluginReport(entries: entries, headings: ["name", "version", "mode", "digest"]) {
            [$0.name, $0.version, $0.mode, $0.digest]
        }
    }

    /// Each procedure and timer, as the first member that has it reports it.
    private static func scriptLines(_ entries: [PluginEntry]) -> [String] {
        var seen: Set<String> = []
        let lines = entries.flatMap { entry in
            (entry.plugin.scripts ?? []).flatMap { script -> [String] in
                let title = "\(script["kind"] ?? "") \(entry.plugin.id)/\(script["name"] ?? "")"
                let details = [
                    script["help"], script["last_run"].map { "Last run \($0)." }, script["due"].map { "Due \($0)." },
                ]
                let text = details.compactMap(\.self).filter { !$0.isEmpty }.joined(separator: " ")
                guard seen.insert(title).inserted else { return [] }
                return TerminalText.wrap(text.isEmpty ? title : "\(title): \(text)", indent: 0, hanging: 2)
            }
        }
        return lines.isEmpty ? [] : [""] + lines
    }

    /// The plugins' counters since they were loaded.
    static func status(_ entries: [PluginEntry]) -> PluginReport {
        PluginReport(
            entries: entries, headings: ["mode", "hooks", "calls", "denies", "errors"],
            notes: scriptLines(entries) + ShadowReport.lines(entries)
        ) {
            [$0.mode, $0.hooks.joined(separator: " "), "\($0.calls)", "\($0.denies)", "\($0.errors)"]
        }
    }
}
