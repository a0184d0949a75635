import Glibc
import MoonraftDisk
import MoonraftTOML

/// Lets the relative paths of the TOML file start at that file. Those of flags, variables and etcd's own file start at the
/// working directory, as in etcd.
package enum PathResolver {
    static let maxSocketPathBytes = MemoryLayout.size(ofValue: sockaddr_un().sun_path) - 1

    /// - Parameter locations: where the file sets each key whose value is in use.
    static func resolve(_ configuration: inout NodeConfiguration, _ locations: [String: TOMLLocation])
        throws(ConfigurationError)
    {
        let written = configuration.member.dataDirectory
        for setting in configuration.table.all {
            guard let mapPaths = setting.mapPaths else { continue }
            let location = locations[setting.key]
            var unexpanded: String?
            let value = mapPaths(setting.read(configuration)) { path in
                let resolved = location.map { resolvePath(path, relativeTo: $0.file) } ?? path
                if isMeantForShell(path, resolved: resolved) { unexpanded = path }
                return resolved
            }
            if let unexpanded {
                throw ConfigurationError(
                    location: location,
                    message:
                        "\(setting.key): ~ and variables are not expanded in \"\(unexpanded)\"; write the full path")
            }
            if location != nil { setting.write(&configuration, value) }
        }
        // The member would otherwise start empty, although its operator has probably meant that data.
        let resolved = configuration.member.dataDirectory
        if resolved != written, DataDirectory.hasData(written, disk: PosixDisk()),
            !DataDirectory.hasData(resolved, disk: PosixDisk())
        {
            throw ConfigurationError(
                location: locations["member.data-dir"],
                message:
                    "member.data-dir: \"\(written)\" starts at this file and has no data there, but it has data in "
                    + "the working directory; write the absolute path of this member's data")
        }
    }

    /// Whether a path has a name such as `~` or `$HOME`, and no file really has that name.
    private static func isMeantForShell(_ path: String, resolved: String) -> Bool {
        let names = path.split(separator: "/")
        guard let name = path.hasPrefix("~") ? names.first : names.first(where: { $0.hasPrefix("$") }) else {
            return false
        }
        return access(String(resolved.dropLast(path[name.endIndex...].count)), F_OK) != 0
    }

    /// The same text for paths that differ only in dots and slashes.
    package static func normalized(_ path: String) -> String {
        var path = path.replacing("/./", with: "/")
        while path.count > 1, path.last == "/" { path.removeLast() }
        return String(path.trimmingPrefix("./"))
    }

    /// Whether a place was meant as a URL, even if it is a wrong one.
    package static func resemblesURL(_ text: String) -> Bool {
        text.lowercased().hasPrefix("s3:") || text.contains("://")
    }
}
