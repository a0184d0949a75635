import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftInspectionMessages
import MoonraftKVCodec
import MoonraftProgress
import MoonraftText

/// `plugin scan --live`. `CommandLineAdapter` chooses between this command and the scan of a local file.
struct PluginLiveScan: LiveCommand {
    static let configuration = CommandConfiguration(
        commandName: "scan-live", abstract: "Shows which keys of a running cluster a policy would reject.",
        usage: "moonctl plugin scan --live [<options>] [<plugin>]",
        discussion: """
            EXAMPLES:
              # What the plugins of the cluster would reject, in whatever mode they run
              moonctl plugin scan --live

              # A plugin that is not pushed yet. This downloads a backup into a temporary file.
              moonctl plugin scan --live plugins/unique-email
            """, shouldDisplay: false)
    static let localName = "scan"

    @Argument(
        help: "The id of a binding, or the file or directory of a plugin. (default: all bindings)", completion: .file())
    var plugin: String?
    @Flag(help: "Scan the cluster at --endpoints.") var live = false
    @Option(help: "Only the keys with this prefix; not with a file or directory.") var prefix: RawArgument?
    @Option(help: ArgumentHelp("With a file or directory: the file that binds the plugin.", valueName: "file"))
    var config: String?
    @Option(help: ArgumentHelp("Evaluate the keys as this user.", valueName: "name")) var asUser: String?
    @Option(help: ArgumentHelp("The roles of that user, separated by commas.", valueName: "roles")) var asRoles: String?
    @Option(help: ArgumentHelp("The number of findings to print; 0 prints all.", valueName: "count")) var show: UInt32 =
        20
    @Flag(help: "Print JSON lines.") var json = false
    @Flag(help: "Exit with 2 if there are findings.") var exitCode = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        // No id has a slash, and one that is also a directory here means that directory.
        if let plugin, plugin.contains("/") || PluginPath.holdsPlugin(plugin) {
            guard prefix == nil else {
                throw .badArguments("--prefix needs the id of a binding; use match.prefixes in --config")
            }
            return try await scanBackup(with: plugin, session)
        }
        guard config == nil else {
            let mistake = plugin.map { ", but there is no \($0)/plugin.toml" } ?? ""
            throw .badArguments("--config needs the file or directory of a plugin\(mistake)")
        }
        if try await scanCluster(session) > 0, exitCode { Glibc.exit(2) }
    }

    /// The members evaluate their own plugins, page by page. Returns the number of findings.
    private func scanCluster(_ session: Session) async throws(CommandError) -> Int {
        let keys = KeyInterval(prefix: prefix?.bytes ?? [])
        var request = Moonraftpb_ScanRequest()
        request.key = Data(keys.from)
        request.rangeEnd = Data(keys.rangeEnd)
        request.plugin = plugin ?? ""
        request.user = asUser ?? ""
        request.roles = SettingText.list(asRoles ?? "")
        let bar = ProgressBar("Scanning", in: .count("keys"))
        defer { bar.erase() }
        var scanned: Int64 = 0
        var unknown: Int64 = 0
        var found = 0
        repeat {
            let page: Moonraftpb_ScanResponse = try await session.call(.scan, request)
            for finding in page.findings {
                found += 1
                guard show == 0 || found <= show else { continue }
                bar.erase()
                print(finding)
            }
            scanned += page.scanned
            unknown += page.unknown
            bar.move(to: UInt64(clamping: scanned), of: UInt64(clamping: scanned + page.remaining))
            request.key = page.next
        } while !request.key.isEmpty
        bar.erase()
        printTotals(scanned: scanned, unknown: unknown, found: found)
        return found
    }

    private func print(_ finding: Moonraftpb_ScanFinding) {
        let verdict = finding.failed ? "failed" : "refused"
        var output = Output()
        if json {
            let key = String(decoding: finding.key, as: UTF8.self)
            output.line(
                JSONOutput(texts: ["key": key, "plugin": finding.plugin, "verdict": verdict, "text": finding.text]).text
            )
        } else {
            output.line(
                Columns.line("put \(GoText.quote(finding.key)): \(verdict) by \(finding.plugin): \(finding.text)"))
        }
        output.flush()
    }

    private func printTotals(scanned: Int64, unknown: Int64, found: Int) {
        var output = Output()
        if json {
            output.line(
                JSONOutput(sorted: [
                    "keys": .integer(scanned), "findings": .integer(Int64(found)), "unknown": .integer(unknown),
                ]).text)
        } else {
            if show != 0, found > show { output.line("(\(found - Int(show)) more; --show=0 prints all)") }
            output.line(
                "\(counted(scanned, "key")): \(counted(found, "finding"))"
            )
            if unknown > 0 {
                output.line(
                    "\(unknown) could not be evaluated: their plugins ask a provider, or for the time of a lease")
            }
        }
        output.flush()
    }

    /// A plugin that the cluster does not have runs here, on a backup.
    private func scanBackup(with path: String, _ session: Session) async throws(CommandError) {
        let failure = try await SnapshotDownload.withBackup(session, timeout: global.commandTimeout) { backup in
            let options = [("config", config), ("as-user", asUser), ("as-roles", asRoles), ("show", "\(show)")]
                .compactMap { name, value in value.map { "--\(name)=\($0)" } }
            let flags = (json ? ["--json"] : []) + (exitCode ? ["--exit-code"] : [])
            return try await ServerProgram.wait(
                for: ["plugin", "scan"] + options + flags + [path, backup], of: "plugin scan")
        }
        if let failure { Glibc.exit(failure.code) }
    }
}
