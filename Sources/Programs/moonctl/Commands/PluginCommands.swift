import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftText
import MoonraftWire
import SwiftProtobuf

/// `plugin bound | status | reload`: the plugins of the nodes at `--endpoints`, whether from their files or from the
/// cluster. The other commands are in PluginApply.swift, PluginSetCommands.swift and LocalPluginCommands.swift.
///
/// A node serves these requests over HTTP, and only to administrators.
struct PluginCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plugin", abstract: "Plugin related commands.",
        groupedSubcommands: [
            CommandGroup(name: "Everyday", subcommands: everyday),
            CommandGroup(name: "Local", subcommands: LocalPluginCommands.all),
            CommandGroup(
                name: "Cluster",
                subcommands: PluginSetCommands.all + [PluginRun.self] + allModules.flatMap(\.clusterPlugin)),
            CommandGroup(name: "Member", subcommands: [Bound.self, Reload.self]),
        ])

    private static var everyday: ModuleCommands.List {
        let first: ModuleCommands.List = [
            LocalPluginCommands.New.self, LocalPluginCommands.Test.self, PluginApply.self, Status.self,
        ]
        let last: ModuleCommands.List = [
            PluginSetMode.self, PluginRemove.self, PluginPull.self, PluginSetCommands.Rollback.self,
        ]
        return first + allModules.flatMap(\.everydayPlugin) + last
    }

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
            abstract: "Prints the decisions, procedures, timers and jobs of plugins, and where shadows differ.",
            discussion: """
                EXAMPLES:
                  # What they have decided, and where shadows differ, on all members together
                  moonctl plugin status --cluster
                  # A row for each member
                  moonctl plugin status --cluster -w table
                """)

        @OptionGroup var scope: Scope
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            try await show({ PluginReport.status($0, isOfCluster: scope.cluster) }, self, scope)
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
        let options = session.options
        let token: String?
        do throws(CallError) {
            let channel = options.channel(to: [endpoint])
            if channel.usesTokenCommand {
                // Only a call replaces a stored token that the cluster rejects.
                do throws(CallError) {
                    let _: Google_Protobuf_Empty = try await channel.call(.whoAmI, Google_Protobuf_Empty())
                } catch {
                    if error.code != .unimplemented { throw error }
                }
            }
            token = try await channel.token(timeout: options.loginTimeout)
        } catch {
            throw ConnectError(error.clientText).at(endpoint)
        }
        let response = try await HTTPExchange(endpoint, tls: options.tls).send(
            method, path, token: token, timeout: options.commandTimeout)
        do {
            return try JSONDecoder().decode(Response.self, from: Data(response.body))
        } catch {
            let text = SettingText.trimmed(String(decoding: response.body.prefix(2000), as: UTF8.self))
            throw ConnectError("\(endpoint): HTTP status \(response.status): \(text)")
        }
    }
}
