import ArgumentParser
import CMoonraftBuild
import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftModuleKit
import MoonraftNode
import MoonraftPeering
import MoonraftPluginRuntime
import MoonraftSettings
import MoonraftStateMachine
import MoonraftStorage
import MoonraftTOML
import Synchronization

/// What this program consists of, and how it was started.
enum Program {
    /// ArgumentParser creates commands without arguments, so they find the modules here.
    static var modules: [any Module.Type] { registered.withLock { $0 } }
    static let settings = SettingTable(modules)
    /// ArgumentParser reads it several times at each start.
    static let settingsHelp = settings.help
    static var pluginExtensions: PluginExtensions {
        var extensions = PluginExtensions(of: modules)
        extensions.metricNames = metricNames.withLock { $0 }
        return extensions
    }
    private static let metricNames = Mutex(Set<String>())
    private static let registered = Mutex<[any Module.Type]>([])

    /// The program that the user has typed. `moonctl` passes the plugin commands for local files on to this one.
    static let typedName = getenv("MOONCTL_FORWARDED") == nil ? "moonraft" : "moonctl"

    /// The last component of the path by which the process was started.
    static let invokedName = baseName(of: processArguments().first ?? "")

    /// Called once, before anything reads `modules`.
    static func register(_ modules: [any Module.Type], metricNames names: Set<String>) {
        metricNames.withLock { $0 = names }
        // It belongs to `auth.users-file`, so no program is without it.
        registered.withLock { $0 = modules + [UserOriginService.self] }
    }

    static func processArguments() -> [String] {
        let arguments = moonraft_arguments()
        return (0...).lazy.map { arguments[$0] }.prefix { $0 != nil }.compactMap { $0.map { String(cString: $0) } }
    }
}

/// A command that only holds subcommands. Calling it without one is an error, which scripts can see in the exit code.
package protocol CommandGroup: ParsableCommand {}

extension CommandGroup {
    package func run() throws {
        throw ConfigurationError(
            message: "missing subcommand; see 'moonraft \(Self.configuration.commandName ?? "") --help'")
    }
}

// `moonraft version`: the version, and the formats that decide which releases can read and understand each other.

struct VersionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "version", abstract: "Print the version, the commit and the formats.")

    func run() {
        print(Self.text)
        if let notice = DebugBuild.notice { print(notice) }
    }

    /// etcd's clients use the second version for compatibility checks. Scripts read this line too.
    static var line: String { "moonraft \(ProductVersion.moonraft), etcd API \(ProductVersion.server)" }

    private static var text: String {
        """
        \(line)
        commit            \(String(cString: moonraft_commit()))
        peer protocol     \(PeerTransport.protocolVersion)
        commands          format \(Command.formatVersion)
        feature levels    \(FeatureLevel.oldest) to \(FeatureLevel.newest)
        data directory    log \(WAL.formatVersion), database \(Backend.formatVersions.upperBound)
        snapshots         database \(Backend.formatVersions.upperBound)
        """
    }
}
