// Reloads plugins while the node runs.

import FoundationEssentials
import Glibc
import Logging
import MoonraftAPI
import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftSettings
import MoonraftTOML
import MoonraftThreads
import Synchronization

/// Reads the `[[plugin]]` tables of the configuration file again and replaces the set of plugins.
final class Reloader: Sendable {
    private let engine: PolicyEngine
    private let file: String?
    private let logger: Logger
    private let bus: EventBus
    private let reloaded: @Sendable (PluginSet) -> Void
    /// Held from reading the file until its set is in use, so an older version of the file cannot replace a newer one.
    private let turn = Mutex(())
    /// The packages that were last read, even in vain, with the versions of their Kubernetes volumes.
    private let tried: Mutex<[(directory: String, version: String?)]>
    /// The volume of the file, and the bindings in it, at the last check.
    private let checkedFile: Mutex<(volume: ProjectedVolume?, bindings: [TOMLTable])>
    private let secrets = Mutex<FollowedFiles<Void, any Error>?>(nil)

    /// - Parameter reloaded: called with each new set that is in use.
    init(
        _ engine: PolicyEngine, _ loaded: LoadedConfiguration, logger: Logger, bus: EventBus,
        reloaded: @escaping @Sendable (PluginSet) -> Void
    ) {
        self.reloaded = reloaded
        self.engine = engine
        file = loaded.file
        tried = Mutex(engine.ownPackages.map { ($0.directory, $0.volume?.version) })
        checkedFile = Mutex((nil, loaded.configuration.pluginBindings))
        self.logger = logger
        self.bus = bus
    }

    /// Whether this member binds plugins itself, or its file now does.
    var hasBindings: Bool {
        if engine.hasOwnBindings { return true }
        guard let file, let text = try? ConfigurationFile.read(file) else { return false }
        return (try? TOMLDocument.parse(text: text, file: file))?["plugin"] != nil
    }

    /// Nil when the new set is in use; otherwise the reason why the old set stays.
    ///
    /// - Parameter how: "SIGHUP", "HTTP" or "volume", for the audit record.
    func reload(_ how: String, by caller: PluginIdentity = PluginIdentity()) -> String? {
        turn.withLock { _ in
            do {
                guard let file else {
                    throw ConfigurationError(message: "the node was started without a file")
                }
                let text = try ConfigurationFile.read(file)
                let root = try TOMLDocument.parse(text: text, file: file)
                let tables = (root["plugin"]?.array ?? []).compactMap(\.table)
                let bindings = try PluginBinding.parse(tables)
                let directories = bindings.map { $0.directory(in: engine.directory, engine.environment) }
                tried.withLock { $0 = directories.map { ($0, Self.version(of: $0)) } }
                // An editor may have just truncated the file, so only an explicit `plugin = []` removes the last policy.
                guard !bindings.isEmpty || root["plugin"]?.array != nil else {
                    throw ConfigurationError(
                        message: "\(file) binds no plugin; to run without plugins, write plugin = []")
                }
                reloaded(try engine.reload(bindings, for: .reload(how: how, by: caller)))
                bus.report(.pluginsReloaded)
                return nil
            } catch {
                logger.error(
                    "plugins not reloaded; the old set stays", metadata: ["reason": "\(error)"])
                // The plugin thread has recorded a set that it could not start.
                if !(error is PolicyError) { engine.recordFailedReload(how, by: caller, "\(error)") }
                bus.publish([.plugin(.failed)])
                return "\(error)"
            }
        }
    }

    /// Reloads after Kubernetes has updated a package or the bindings. Such an update is atomic, unlike the edits of a
    /// person, and comes without a signal.
    func followVolumes() {
        let hasNewPackage = tried.withLock { tried in
            let current = tried.map { (directory: $0.directory, version: Self.version(of: $0.directory)) }
            return exchange(&tried, with: current).map(\.version) != current.map(\.version)
        }
        if hasNewBindings() || hasNewPackage { _ = reload("volume") }
    }

    /// Follows the files with the secrets of the plugins in use, which another set may have changed.
    func followSecrets() {
        let paths = engine.secretFiles.map(\.path)
        secrets.withLock { secrets in
            guard paths != secrets?.paths ?? [] else { return }
            secrets = FollowedFiles("secrets of plugins", at: paths) { [engine, reloaded] in
                try engine.reloadSecrets(reloaded)
            }
        }
    }

    private static func version(of package: String) -> String? { ProjectedVolume.holding(package)?.volume.version }

    private func hasNewBindings() -> Bool {
        guard let file, let volume = ProjectedVolume(directory: parentDirectory(of: file)) else { return false }
        return checkedFile.withLock { checked in
            guard volume != checked.volume,
                let root = try? TOMLDocument.parse(text: ConfigurationFile.read(file), file: file)
            else { return false }
            let bindings = (root["plugin"]?.array ?? []).compactMap(\.table)
            return exchange(&checked, with: (volume, bindings)).bindings != bindings
        }
    }

    /// The functions for the HTTP endpoint.
    func administration(beside shared: SharedPlugins) -> PluginAdministration {
        PluginAdministration { [engine] in
            guard let problem = shared.problem else { return engine.listJSON }
            throw RPCStatus(.failedPrecondition, "moonraft: the plugins of the cluster cannot be loaded: \(problem)")
        } reload: { [self] in
            reload("HTTP", by: $0)
        }
    }
}

/// Follows the configuration file, so a member can tell what waits for SIGHUP or a restart.
struct ConfigurationWatch {
    private static let interval: Duration = .seconds(1)

    /// The last configuration that was valid.
    private(set) var latest: LoadedConfiguration
    /// Why the file, as it is now, cannot be loaded.
    private(set) var error: (any Error)?
    /// How often the file has been loaded again.
    private(set) var loadCount = 0
    private let flags: CommandLineFlags
    /// The version of the file at the last check; nil before the first.
    private var version: FileStamp?
    private var checkedAt: Instant = .distantPast

    init(_ loaded: LoadedConfiguration, flags: CommandLineFlags) {
        latest = loaded
        self.flags = flags
    }

    /// Looks at the file at most once a second.
    mutating func update() {
        let now = Instant.now
        guard let file = latest.file ?? flags.etcdFile, now - checkedAt >= Self.interval else { return }
        checkedAt = now
        guard let current = FileStamp(file), exchange(&version, with: current) != current else { return }
        reload()
    }

    mutating func reload() {
        if [latest.file, flags.etcdFile].compactMap(\.self).contains(where: Self.isStream) { return }
        loadCount += 1
        error = nil
        do {
            let new = try LoadedConfiguration(flags)
            for module in Program.modules { try module.check(new) { _ in } }
            latest = new
        } catch let failure {
            error = failure
        }
    }

    /// A pipe can be read only once.
    private static func isStream(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT != S_IFREG
    }
}
