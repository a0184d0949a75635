// Reloads plugins while the node runs.

import FoundationEssentials
import Glibc
import Logging
import MoonraftAPI
import MoonraftNode
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftSettings
import Synchronization

/// Reads the `[[plugin]]` tables of the configuration file again and replaces the set of plugins.
final class Reloader: Sendable {
    private let engine: PolicyEngine
    private let file: String?
    private let logger: Logger
    private let bus: EventBus
    private let reloaded: @Sendable (PluginSet) -> Void
    /// Serializes reloads.
    private let turn = Mutex(())

    /// - Parameter reloaded: called with each new set that is in use.
    init(
        _ engine: PolicyEngine, file: String?, logger: Logger, bus: EventBus,
        reloaded: @escaping @Sendable (PluginSet) -> Void
    ) {
        self.reloaded = reloaded
        self.engine = engine
        self.file = file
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
    /// - Parameter how: "SIGHUP" or "HTTP", for the audit record.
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
                // An editor may have just truncated the file, so only an explicit `plugin = []` removes the last policy.
                guard !bindings.isEmpty || root["plugin"]?.array != nil else {
                    throw ConfigurationError(
                        message: "\(file) binds no plugin; to run without plugins, write plugin = []")
                }
                reloaded(try engine.reload(bindings, for: .reload(how: how, by: caller)))
                bus.publish([.plugin(PluginEvent(kind: .loaded, id: ""))])
                return nil
            } catch {
                logger.error(
                    "plugins not reloaded; the old set stays", metadata: ["reason": "\(error)"])
                // The plugin thread has recorded a set that it could not start.
                if !(error is PolicyError) { engine.recordFailedReload(how, by: caller, "\(error)") }
                bus.publish([.plugin(PluginEvent(kind: .failed, id: ""))])
                return "\(error)"
            }
        }
    }

    /// The functions for the HTTP endpoint.
    var administration: PluginAdministration {
        PluginAdministration(
            list: { [engine] in engine.listJSON }, reload: { [self] in reload("HTTP", by: $0) })
    }
}
