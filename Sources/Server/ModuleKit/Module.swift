import ArgumentParser
import Logging
import MoonraftAPI
import MoonraftPluginRuntime
import MoonraftSettings

/// A feature of the server that the core does not know. CONTRIBUTING.md shows a small one.
///
/// Several threads call it, so it is `Sendable`. Everything but the initializer has a default. A module also inherits:
///
/// - from `APIExtension`: the `routes` of its methods, its web `pages`, and `attach(to:)` for each event loop;
/// - from `StatusSource`: `writeMetrics(to:)`, `addStatistics(to:)` and `readinessProblem`.
///
/// A module never changes how the log is applied, because members with different modules would diverge. It keeps replicated
/// state in named records.
package protocol Module: AnyObject, APIExtension {
    /// Its settings. Flags, variables, help and the reference page follow from them.
    static var settings: [any SettingsSection] { get }

    /// Subcommands of `moonraft`, which work without a running member.
    static var commands: [any ParsableCommand.Type] { get }

    /// Its options of `moonraft init`, and what it adds to the files of a new cluster.
    static var initPart: (any InitPart.Type)? { get }

    /// What `moonctl doctor` and the alerts look for.
    static var checks: [Topic] { get }

    /// Adds to the Lua library. Plugins are loaded before the member opens its data, and also by tools.
    static func extendPlugins(_ extensions: inout PluginExtensions)

    /// Checks the module's settings for `moonraft check`, at the start, and when the file changes. It must have no effect.
    static func check(_ settings: LoadedConfiguration, warn: (String) -> Void) throws

    /// Called on the main thread before the member opens its data directory, which it may change. An error ends the process.
    static func prepareData(_ settings: LoadedConfiguration, _ logger: Logger) throws

    /// Called on the main thread when the member has opened its data, before it runs. An error ends the process.
    init(_ member: MemberHandle) throws

    /// How it responds to the same module on other members. They may still ask after `stop`.
    var queries: [QueryHandler] { get }

    /// Called when the member runs. It may have no leader yet.
    func start()

    /// Called when it listens for clients. It has caught up by then, unless its cluster has no leader.
    func startServing()

    /// Called when the last client has gone, while the member still runs. Its subscriptions have ended by then.
    func stop()

    /// Called at each step of the end, on any thread, after `start`. It may wait a second, or a moment after a fatal error.
    func processEnds(_ ending: ProcessEnding)

    /// The same if the process fails after it has opened its data, but before `start`. The module may not exist then.
    static func startFailed(because reason: String, _ member: MemberStatus, _ logger: Logger)
}

package protocol InitPart: ParsableArguments, Sendable {
    func add(to plan: inout ClusterPlan) throws
}

package enum ProcessEnding: Sendable {
    /// An orderly shutdown begins. The member still serves, and is still in its cluster unless it `isEvicted`.
    case shutdownBegins(cause: String, isEvicted: Bool)
    /// Everything that the member has applied is durable.
    case shutDown
    /// The process exits next. A fatal error has left no safe way to continue; any other has ended the start.
    case failure(String, isFatal: Bool)
}

extension Module {
    package static var settings: [any SettingsSection] { [] }
    package static var commands: [any ParsableCommand.Type] { [] }
    package static var initPart: (any InitPart.Type)? { nil }
    package static var checks: [Topic] { [] }
    package static func extendPlugins(_ extensions: inout PluginExtensions) {}
    package static func check(_ settings: LoadedConfiguration, warn: (String) -> Void) throws {}
    package static func prepareData(_ settings: LoadedConfiguration, _ logger: Logger) throws {}
    package var queries: [QueryHandler] { [] }
    package func start() {}
    package func startServing() {}
    package func stop() {}
    package func processEnds(_ ending: ProcessEnding) {}
    package static func startFailed(because reason: String, _ member: MemberStatus, _ logger: Logger) {}
}

extension SettingTable {
    package convenience init(_ modules: [any Module.Type]) { self.init(adding: modules.flatMap { $0.settings }) }
}
