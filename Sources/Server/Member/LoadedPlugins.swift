// Loads and checks the plugins that a configuration binds.

import FoundationEssentials
import Glibc
import MoonraftDisk
import MoonraftLogging
import MoonraftNode
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTOML
import MoonraftUpgrade

/// A checked set of plugins, with its directory and environment.
struct LoadedPlugins {
    let set: PluginSet
    let directory: String
    let environment: PluginEnvironment

    init(
        _ loaded: LoadedConfiguration, log: @escaping @Sendable (PluginLogEntry) -> Void
    ) throws {
        let settings = loaded.configuration
        let base = loaded.file.map(parentDirectory(of:)) ?? "."
        var environment = PluginEnvironment(
            configurationDirectory: base,
            sinkDirectory: settings.member.dataDirectory + "/sinks", extensions: Program.pluginExtensions)
        environment.log = log
        environment.keepsState = true
        environment.auditRule = settings.plugins.auditRule
        environment.auditTimeout = settings.plugins.auditTimeout
        for prefix in settings.plugins.secretPrefixes {
            if let problem = PrefixText.problem(Array(prefix.utf8)) {
                throw loaded.failure("plugins.secret-prefixes", problem)
            }
        }
        environment.secrets = SecretPrefixes(settings.plugins.secretPrefixes)
        environment.idPrefix = PluginEnvironment.idPrefix(ofMember: settings.member.name)
        environment.openSinksOfAllKinds()
        environment.bundledDirectory = Self.bundledDirectory(settings)
        directory = Self.directory(settings.plugins.directory, base: base)
        self.environment = environment
        let bindings = try PluginBinding.parse(settings.pluginBindings)
        if bindings.isEmpty && environment.auditRule == .any {
            throw PluginError(message: PluginEnvironment.noRequiredAudit)
        }
        set =
            bindings.isEmpty
            ? PluginSet(environment: environment)
            : try PluginSet(bindings: bindings, directory: directory, environment: environment)
    }

    /// The mistakes that stop the start. A member that has data, or joins a cluster, may have these plugins in force already.
    func mistakesOfNewCluster(_ settings: NodeConfiguration) -> [BindingMistake] {
        let hasData = DataDirectory.hasData(settings.member.dataDirectory, disk: PosixDisk())
        if hasData || NodeOptions(settings).joinsExisting { return [] }
        let file = settings.auth.usersFile
        return set.mistakes(hasUsers: !file.isEmpty && (try? DeclaredUsers.read(file))?.isEnabled == true)
    }

    /// Looks for a relative directory next to the configuration file, then above it, then in the working directory.
    static func directory(_ directory: String, base: String) -> String {
        if directory.hasPrefix("/") { return directory }
        let candidates = ["\(base)/\(directory)", "\(base)/../\(directory)", directory]
        return candidates.first { FileManager.default.fileExists(atPath: $0) } ?? directory
    }

    /// Nil if the settings name a directory of their own, which must then have all plugins.
    static func bundledDirectory(_ settings: NodeConfiguration) -> String? {
        guard settings.plugins.directory == NodeConfiguration().plugins.directory else { return nil }
        return bundledDirectories.first { FileManager.default.fileExists(atPath: $0) }
    }

    /// Where the bundled plugins are in a build of SwiftPM, in an installation, in an archive or a checkout, and in an
    /// image. No path of the build is among them, because anybody might create it on the machine that runs the program.
    private static var bundledDirectories: [String] {
        let program = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        let bin = parentDirectory(of: program ?? "/usr/bin/moonraft")
        let prefix = parentDirectory(of: bin)
        return [
            "\(bin)/moonraft_CMoonraftBuild.resources/plugins", "\(prefix)/share/moonraft/plugins",
            "\(prefix)/plugins", "/usr/share/moonraft/plugins",
        ]
    }

    /// Whether a value in a binding's configuration must not be printed.
    func isSecret(_ table: TOMLTable, _ path: [String]) -> Bool {
        let name = table["id"]?.string ?? table["name"]?.string ?? ""
        guard let plugin = set.plugins.first(where: { $0.id == name }) else { return true }
        guard let first = path.first,
            let schema = plugin.manifest.config.first(where: { $0.name == first })?.schema
        else { return true }
        return schema.isSecret(at: path.dropFirst())
    }
}

extension LoadedPlugins {
    /// Why a member would not load the shared set that is active in its data directory, and what to do; nil if it would.
    /// The directory may be in use, also by an earlier release.
    ///
    /// - Throws: if the database cannot be read.
    func problemOfStoredSet(in dataDirectory: String) throws -> String? {
        var cluster = PluginState()
        // A damaged package shows as one that cannot be unpacked.
        try StoredDatabase.read([.plugins], ofDataDirectory: dataDirectory) { _, key, value in
            _ = cluster.read(key, value)
        }
        let problems = SharedBindings.problems(
            ofActiveSet: cluster, beside: set.own.map(\.binding), directory: directory, environment: environment)
        if problems.isEmpty { return nil }
        return """
            the active set \(cluster.active) of shared plugins does not load, so the member would start but reject all requests:
            \(problems.map { "  \($0)" }.joined(separator: "\n"))
            Correct a file that is named here, or replace these plugins with `moonctl plugin push` and `moonctl plugin activate`. \
            If the new versions need this release, set clients.admin-socket, start the members, and run both commands through \
            that socket.
            """
    }
}
