import Glibc
import MoonraftDisk
import MoonraftTOML

/// The contexts of this user, and which one is in use: `moonctl/contexts.toml` in XDG_CONFIG_HOME.
struct ContextFile: Equatable, Sendable {
    var current = ""
    private(set) var contexts: [ClusterContext] = []

    subscript(name: String) -> ClusterContext? { contexts.first { $0.name == name } }

    /// Adds a context or replaces the one with the same name.
    mutating func set(_ context: ClusterContext) {
        contexts.removeAll { $0.name == context.name }
        contexts.append(context)
        contexts.sort { $0.name < $1.name }
    }

    mutating func remove(_ name: String) {
        contexts.removeAll { $0.name == name }
        if current == name { current = "" }
    }

    // MARK: Text

    init() {}

    init(text: String, path: String) throws(ConfigurationError) {
        let document = try TOMLDocument.parse(text: text, file: path)
        for key in document.keys where key != "current" && key != "context" {
            throw ConfigurationError(
                location: document.keyLocation(key), message: "expected current or [context.NAME], found \(key)")
        }
        current = document["current"]?.string ?? ""
        guard let tables = document["context"]?.table else { return }
        for name in tables.keys {
            guard let table = tables[name]?.table else {
                throw ConfigurationError(location: tables.keyLocation(name), message: "expected [context.\(name)]")
            }
            set(try ClusterContext(name: name, table))
        }
    }

    var text: String {
        (["current = \(TOMLText.quoted(current))\n"] + contexts.map(\.toml)).joined(separator: "\n")
    }

    // MARK: File

    /// Nil without a home directory.
    static var path: String? {
        if let directory = environment("XDG_CONFIG_HOME"), directory.hasPrefix("/") {
            return directory + "/moonctl/contexts.toml"
        }
        return environment("HOME").map { $0 + "/.config/moonctl/contexts.toml" }
    }

    /// An absent file has no contexts.
    static func read(_ path: String) throws(CommandError) -> ContextFile {
        var status = stat()
        guard stat(path, &status) == 0 else {
            if errno == ENOENT || errno == ENOTDIR { return ContextFile() }
            throw failure(path)
        }
        let file: ContextFile
        do throws(ConfigurationError) {
            file = try ContextFile(text: ConfigurationFile.read(path), path: path)
        } catch {
            throw CommandError(.error, "\(error)")
        }
        if file.contexts.contains(where: \.hasSecrets), status.st_mode & 0o077 != 0 {
            var output = Output()
            output.error("Warning: \(path) has passwords, and other users can read it. Run: chmod 600 \(path)")
            output.flush()
        }
        return file
    }

    /// Makes the directories, and waits until no other command changes the file. The lock lasts until this process
    /// ends.
    static func lock(_ path: String) throws(CommandError) {
        try makeDirectories(for: path)
        let directory = open(parentDirectory(of: path), O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directory >= 0, flock(directory, LOCK_EX) == 0 else { throw failure(path) }
    }

    static func makeDirectories(for path: String) throws(CommandError) {
        var end = path.startIndex
        while let slash = path[path.index(after: end)...].firstIndex(of: "/") {
            if mkdir(String(path[..<slash]), 0o700) != 0, errno != EEXIST { throw failure(path) }
            end = slash
        }
    }

    /// Replaces the file in one step. Only its owner can read it. Call `lock` before you read what you change.
    func write(_ path: String) throws(CommandError) {
        do throws(DiskError) {
            try PosixDisk().replaceFile(path, with: Array(text.utf8), syncing: .file)
        } catch {
            throw CommandError(.error, error.description)
        }
    }

    static func failure(_ path: String) -> CommandError {
        CommandError(.error, "\(path): \(String(cString: strerror(errno)))")
    }
}
