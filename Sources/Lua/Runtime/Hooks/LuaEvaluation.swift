import CMoonraftLua
import MoonraftLogging
import MoonraftTOML
import Synchronization

/// A few lines of Lua that an administrator runs against the store (`moonctl plugin eval`).
///
/// They run as a plugin of their own whose only capability is `kv.read`. So the sandbox has no function that writes, and none
/// that reaches a sink, a secret or the state of another plugin.
package struct LuaEvaluation: Sendable {
    /// Even with every byte escaped, this fits into an audit record of the default size.
    package static let maxSourceBytes = 8 << 10
    /// For what the code prints, and again for what it returns.
    package static let maxOutputBytes = 1 << 20
    private static let maxMemory = 64 << 20

    /// What the code has printed and logged, with a newline after each line.
    package private(set) var output = ""
    /// The text of what it has returned; nil if it has returned nothing.
    package private(set) var result: String?
    /// Why it has not run to its end.
    package private(set) var error: String?
    package private(set) var isTruncated = false

    /// Runs `source` with the largest budget that a plugin can have, so do not call this on an event loop.
    ///
    /// - Parameter set: the member's plugins, for their limits, the secret prefixes and `kv.state`.
    package init(_ source: String, on store: any PluginStoreView, beside set: PluginSet) throws {
        let printed = Printed()
        var environment = set.environment
        environment.log = { printed.add($0) }
        // Each line has at least one byte.
        environment.limits.logLinesPerSecond = Self.maxOutputBytes
        environment.limits.logTextBytes = Self.maxOutputBytes
        let plugin = try Self.plugin(environment)
        plugin.findDerivedPrefixes(among: set.plugins)
        let scope = HookScope(environment: environment, storeView: store)
        // This pins all reads to one revision. The plugin is not enforced, so they are not recorded, and have no limit.
        scope.tracksReads = true
        // VMs with this role do not get the values below secret prefixes.
        let vm = PluginVM(plugin, role: .events, scope: scope, minimumMemory: Self.maxMemory)
        let budget = moonraft_budget(
            instructions: environment.limits.maxInstructions, nanoseconds: environment.limits.maxNanoseconds)
        do {
            let text = try vm.evaluate(Array(source.utf8), budget: budget)
            result = text.map { LogFunctions.printable($0.prefix(Self.maxOutputBytes)).cut(to: Self.maxOutputBytes) }
        } catch {
            let isCompacted = scope.state.reads.map { $0.revision < store.compactRevision } ?? false
            self.error =
                isCompacted
                ? "its revision was compacted meanwhile; try again"
                : LogFunctions.printable(Array(error.message.utf8)[...])
        }
        output = printed.text.withLock { $0 }
        isTruncated = max(output.utf8.count, result?.utf8.count ?? 0) >= Self.maxOutputBytes
    }

    private static func plugin(_ environment: PluginEnvironment) throws -> LoadedPlugin {
        let manifest = """
            name = "eval"
            version = "1"
            api = "1"
            hooks = ["health"]
            capabilities = ["kv.read"]
            """
        let package = try PluginPackage(
            name: "eval",
            files: [(PluginManifest.fileName, Array(manifest.utf8)), ("init.lua", Array("return {}".utf8))])
        let binding = try PluginBinding(try TOMLDocument.parse(text: "name = \"eval\"\nmode = \"audit\"", file: "eval"))
        return try LoadedPlugin(
            binding, package: package, manifest: try PluginManifest(package), environment: environment, previous: nil)
    }

    private final class Printed: Sendable {
        let text = Mutex("")

        func add(_ entry: PluginLogEntry) {
            text.withLock { $0 += (entry.line + "\n").cut(to: max(0, maxOutputBytes - $0.utf8.count)) }
        }
    }
}
