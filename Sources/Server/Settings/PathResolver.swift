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

/// `{name}` and `{index}` in the values of a file, with which all members can share it.
package struct Placeholders {
    package let name: String

    package init(name: String) { self.name = name }

    /// The number at the end of the name, as it is written.
    package var digits: Substring { name.suffix(name.reversed().prefix { $0.isASCII && $0.isNumber }.count) }

    package static func occur(in text: String) -> Bool { text.contains("{name}") || text.contains("{index}") }

    package static func occur(in value: TOMLValue) -> Bool {
        (value.array ?? [value]).contains { $0.string.map(occur) == true }
    }

    /// The placeholders of the member with another index. `node08` is followed by `node09` and `node10`.
    package func sibling(_ index: Int) -> Placeholders {
        let number = String(index)
        let zeros = digits.count > 1 && digits.first == "0" ? max(0, digits.count - number.count) : 0
        return Placeholders(name: name.dropLast(digits.count) + String(repeating: "0", count: zeros) + number)
    }

    package func fill(_ text: String) -> String {
        text.replacing("{index}", with: digits).replacing("{name}", with: name)
    }

    /// Fills a string, or the strings of an array.
    package func fill(_ value: TOMLValue) throws(ConfigurationError) -> TOMLValue {
        if let elements = value.array {
            var filled: [TOMLValue] = []
            for element in elements { filled.append(element.array == nil ? try fill(element) : element) }
            return TOMLValue(.array(filled), location: value.location)
        }
        guard let text = value.string else { return value }
        if digits.isEmpty, text.contains("{index}") {
            throw ConfigurationError(
                location: value.location, message: "{index} needs a name that ends with a number, found \"\(name)\"")
        }
        return TOMLValue(.string(fill(text)), location: value.location)
    }
}
