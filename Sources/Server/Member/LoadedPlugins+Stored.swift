import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftStateMachine
import MoonraftUpgrade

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
