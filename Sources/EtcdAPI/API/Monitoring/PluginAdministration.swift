// What the Plugins service needs from the server program.

import MoonraftPluginRuntime

/// Lists and reloads the plugins of this member.
package struct PluginAdministration: Sendable {
    /// The loaded plugins as a JSON array. It throws if those of the cluster do not load.
    package let list: @Sendable () throws -> String
    /// Reloads the plugins. Returns nil, or an error if the old set stays. It blocks, so it must not run on an event
    /// loop.
    package let reload: @Sendable (_ caller: PluginIdentity) -> String?

    package init(
        list: @escaping @Sendable () throws -> String, reload: @escaping @Sendable (PluginIdentity) -> String?
    ) {
        self.list = list
        self.reload = reload
    }
}
