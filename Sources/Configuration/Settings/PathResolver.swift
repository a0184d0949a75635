import Glibc
import MoonraftDisk
import MoonraftTOML

/// Lets the relative paths of the TOML file start at that file. Those of flags, variables and etcd's own file start at the
/// working directory, as in etcd.
package struct PathResolver {
    /// What a member does with a path.
    private enum PathUse { case read, create, socket, data }

    static let maxSocketPathBytes = MemoryLayout.size(ofValue: sockaddr_un().sun_path) - 1
    private static let logStreams: Set<String> = ["default", "stderr", "stdout", "systemd/journal"]

    private(set) var warnings: [String] = []

    /// - Parameter locations: where the file sets each key whose value is in use.
    mutating func resolve(_ configuration: inout NodeConfiguration, _ locations: [String: TOMLLocation])
        throws(ConfigurationError)
    {
        for setting in Setting.all {
            guard let location = locations[setting.key],
                let value = try resolvingPaths(in: setting.read(configuration), of: setting.key, at: location)
            else { continue }
            setting.write(&configuration, value)
        }
        // A binding resolves its own path, at each reload. Only the warnings come from here.
        for value in configuration.plugins.bindings.compactMap({ $0["path"] }) {
            _ = try resolve(value.string ?? "", .read, of: "plugin.path", at: value.location)
        }
    }

    /// Nil if the value has no path.
    private mutating func resolvingPaths(
        in value: Setting.Value, of key: String, at location: TOMLLocation
    ) throws(ConfigurationError) -> Setting.Value? {
        switch (key, value) {
        case ("member.data-dir", .string(let path)):
            return .string(try resolve(path, .data, of: key, at: location))
        case ("clients.admin-socket", .string(let path)) where !path.hasPrefix("unix:"):
            return .string(try resolve(path, .socket, of: key, at: location))
        case ("backup.folder", .string(let path)) where !Self.resemblesURL(path):
            return .string(try resolve(path, .create, of: key, at: location))
        case (_, .string(let path)) where key.hasSuffix("-file") || key.hasSuffix("-dir"):
            return .string(try resolve(path, .read, of: key, at: location))
        case ("log.outputs", .strings(var outputs)):
            for index in outputs.indices where !Self.logStreams.contains(outputs[index]) {
                outputs[index] = try resolve(outputs[index], .create, of: key, at: location)
            }
            return .strings(outputs)
        case ("auth.token", .string(let text)):
            var options = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
            for (index, option) in options.enumerated() {
                guard let name = ["priv-key=", "pub-key="].first(where: { option.hasPrefix($0) }) else { continue }
                options[index] = try name + resolve(String(option.dropFirst(name.count)), .read, of: key, at: location)
            }
            return .string(options.joined(separator: ","))
        default:
            return nil
        }
    }

    /// Whether the place of an archive was meant as a URL, even if it is a wrong one.
    package static func resemblesURL(_ text: String) -> Bool {
        text.lowercased().hasPrefix("s3:") || text.contains("://")
    }

    private mutating func resolve(
        _ text: String, _ use: PathUse, of key: String, at location: TOMLLocation
    ) throws(ConfigurationError) -> String {
        guard let path = RelativePath(text, in: location.file) else { return text }
        let subject = "\(key): \"\(text)\""
        guard let chosen = Self.choose(path, use) else {
            throw ConfigurationError(
                location: location,
                message: "\(subject) has data both beside this file and in the working directory, where it started "
                    + "up to 0.6; write the absolute path of this member's data")
        }
        if chosen == path.fromWorkingDirectory {
            warnings.append(
                "\(location): \(subject) is taken from the working directory, although relative paths start at this "
                    + "file; write an absolute path")
        } else if path.isAmbiguous {
            warnings.append("\(location): \(subject) means \(chosen), and not the one in the working directory")
        }
        return chosen
    }

    /// Nil if a wrong choice could start the member on data that is not its own.
    private static func choose(_ path: RelativePath, _ use: PathUse) -> String? {
        if use == .data, path.isAmbiguous, DataDirectory.hasData(path.fromWorkingDirectory, disk: PosixDisk()) {
            return DataDirectory.hasData(path.fromFile, disk: PosixDisk()) ? nil : path.fromWorkingDirectory
        }
        if use == .socket, path.fromFile.utf8.count > maxSocketPathBytes { return path.fromWorkingDirectory }
        if use == .read || path.existsFromFile || path.existsFromWorkingDirectory { return path.resolved }
        // A service often may not write beside its file.
        let usable = [path.fromFile, path.fromWorkingDirectory].first { canCreate($0, withParents: use == .data) }
        return usable ?? path.fromFile
    }

    private static func canCreate(_ path: String, withParents: Bool) -> Bool {
        let parent = parentDirectory(of: path.hasSuffix("/") ? String(path.dropLast()) : path)
        if access(parent, W_OK) == 0 { return true }
        return errno == ENOENT && withParents && parent != path && canCreate(parent, withParents: true)
    }
}
