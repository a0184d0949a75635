// What `moonraft plugin pack` and `moonraft plugin draft` exchange with clients, as JSON. Clients have no Lua, so they
// leave all checks of plugins to that program.

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// One version of a plugin: the output of `moonraft plugin pack`.
package struct PluginArchive: Codable, Sendable {
    package struct File: Codable, Sendable {
        /// Below the plugin's directory, with `/` between its parts.
        package var path: String
        package var data: Data

        package init(path: String, data: Data) {
            self.path = path
            self.data = data
        }
    }

    package var name: String
    package var version: String
    package var digest: String
    package var files: [File]

    package init(name: String, version: String, digest: String, files: [File]) {
        self.name = name
        self.version = version
        self.digest = digest
        self.files = files
    }
}

/// The input of `moonraft plugin draft`, which derives a new set from the last one and checks it.
package struct PluginDraftRequest: Codable, Sendable {
    package enum Change: Codable, Sendable {
        case push([PluginArchive], replace: Bool, shadow: Bool)
        /// The id of a shadow, or the name of its package.
        case promote(String)
        case drop(String)
        /// One package, whose bindings all get this mode.
        case apply(PluginArchive, mode: String?)
        case mode(id: String, String)
        /// The id of a binding, or the name of a library.
        case remove(String)
    }

    package var change: Change
    /// An encoded `PluginListResponse`.
    package var state = Data()
    /// The packages of the last set that the new one may keep.
    package var inherited: [PluginArchive] = []
    /// `[[plugin]]` tables that replace those of the last set with the same id, or are added.
    package var bindings = ""
    /// The name of their file, for messages; empty for none.
    package var bindingsFile = ""

    package init(_ change: Change) { self.change = change }
}

/// The output of `moonraft plugin draft`.
package enum PluginDraftResult: Codable, Sendable {
    /// An encoded `PluginSet`, with a line for each of its differences from the active set.
    /// `judgesKeys` says whether an applied plugin can reject a put, so that a scan is worth its backup.
    case set(Data, warnings: [String], changes: [String], judgesKeys: Bool)
    case rejected(message: String, hint: String?)
}
