import FoundationEssentials

/// A plugin on this machine is one Lua file, or a directory with a manifest.
package enum PluginPath {
    package static func holdsPlugin(_ path: String) -> Bool {
        FileManager.default.fileExists(atPath: name(ofFile: path) == nil ? path + "/plugin.toml" : path)
    }

    /// `guard` for `plugins/guard.lua`; nil for a directory.
    package static func name(ofFile path: String) -> String? {
        path.hasSuffix(".lua") ? path.split(separator: "/").last.map { String($0.dropLast(4)) } : nil
    }
}
