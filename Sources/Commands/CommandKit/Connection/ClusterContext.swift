import Glibc
import Moonraft
import MoonraftDisk
import MoonraftGoText
import MoonraftTOML
import MoonraftText

/// How to reach one cluster: some of the global flags, under a name.
package struct ClusterContext: Equatable, Sendable {
    /// Flags that belong together. If the command line or the environment has one of a group, none of the group comes
    /// from a context: a name with another user's password, or a certificate with another certificate's key, would be
    /// of no use.
    package static let groups: [[String]] = [
        ["endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery"],
        ["user", "password", "auth-jwt-token", "token-command"],
        ["cert", "key"],
        ["cacert", "insecure-skip-tls-verify"],
        ["insecure-transport"],
    ]

    /// The flags that name files.
    package static let files = ["cacert", "cert", "key"]

    private static let secrets: Set<String> = ["password", "auth-jwt-token"]

    package let name: String
    /// Values of flags, as they would be on the command line.
    package private(set) var values: [String: String]

    package init(name: String, values: [String: String]) {
        self.name = name
        self.values = values
    }

    // MARK: Parts of it

    package var endpoints: [String] { SettingText.list(values["endpoints"] ?? "") }

    /// The cluster's address, for display. As among flags, a domain overrides the endpoints.
    package var place: String {
        if let domain = values["discovery-srv"], !domain.isEmpty { return "SRV records of \(domain)" }
        return values["endpoints"] ?? ""
    }

    /// The user without the password.
    package var user: String { values["user"]?.split(separator: ":").first.map(String.init) ?? "" }

    package var tokenCommand: String { values["token-command"] ?? "" }

    var hasSecrets: Bool { !Self.secrets.isDisjoint(with: values.keys) || values["user"]?.contains(":") == true }

    // MARK: Use

    /// Fills in the flags that have no value yet.
    package func apply(to flags: inout GlobalFlags) throws(CommandError) {
        let given = Set(flags.values.keys)
        let open = Self.groups.filter { given.isDisjoint(with: $0) }.joined()
        for field in GlobalFlags.fields where open.contains(field.name) {
            guard let text = values[field.name] else { continue }
            do {
                try field.set(&flags, text)
            } catch {
                throw CommandError(.error, "context \(GoText.quote(name)): \(field.name): \(error)")
            }
        }
    }

    /// Whether all these endpoints are in the context. Its user and certificates are not meant for other servers.
    package func covers(_ endpoints: [String]) -> Bool {
        let own = Set(self.endpoints.map(Endpoint.place))
        return endpoints.allSatisfy { own.contains(Endpoint.place($0)) }
    }

    /// Another spelling of an endpoint, such as one without `https://`, must not send credentials in plain text.
    func requireTLS(of given: [String], hasOptions: Bool) throws(CommandError) {
        func usesTLS(_ text: String) -> Bool? { (try? Endpoint(text))?.usesTLS(hasOptions: hasOptions) }
        for text in given where usesTLS(text) == false && !endpoints.contains(text) {
            let place = Endpoint.place(text)
            if let own = endpoints.first(where: { Endpoint.place($0) == place && usesTLS($0) == true }) {
                throw .badArguments("\(text) would get credentials without TLS; the context \(name) has \(own)")
            }
        }
    }

    // MARK: TOML

    package init(name: String, _ table: TOMLTable) throws(ConfigurationError) {
        let known = Set(Self.groups.joined())
        var values: [String: String] = [:]
        for key in table.keys {
            guard let value = table[key] else { continue }
            guard known.contains(key) else {
                throw ConfigurationError(location: table.keyLocation(key), message: "a context has no \(key)")
            }
            switch value.content {
            case .string(let path) where Self.files.contains(key):
                values[key] = resolvePath(path, relativeTo: value.location.file)
            case .string(let text): values[key] = text
            case .boolean(let truth): values[key] = "\(truth)"
            case .array(let items):
                let texts = items.compactMap(\.string)
                guard texts.count == items.count else { fallthrough }
                values[key] =
                    key == "token-command"
                    ? texts.map(ShellWord.quoted).joined(separator: " ") : texts.joined(separator: ",")
            default:
                throw ConfigurationError(location: value.location, message: "\(key) cannot be \(value.typeName)")
            }
        }
        self.init(name: name, values: values)
    }

    /// The table for the file, with the fields in a fixed order.
    package var toml: String {
        var text = "[context.\(TOMLText.key(name))]\n"
        for key in Self.groups.joined() {
            guard let value = values[key] else { continue }
            let shown =
                switch key {
                case "endpoints": "[" + endpoints.map(TOMLText.quoted).joined(separator: ", ") + "]"
                // Any other text could add lines to the file.
                case _ where key.hasPrefix("insecure") && ["true", "false"].contains(value): value
                default: TOMLText.quoted(value)
                }
            text += "\(key) = \(shown)\n"
        }
        return text
    }
}

/// Which context a command uses.
package enum ContextChoice {
    package static let variable = "MOONCTL_CONTEXT"

    /// Applies the chosen context to the flags that have no value yet, neither from the command line nor from the
    /// environment.
    ///
    /// A context that the user names always applies. The one in use does not if the user names endpoints that are not in
    /// it: its password must not go to another server.
    /// - Returns: the context that was applied.
    package static func apply(to flags: inout GlobalFlags) throws(CommandError) -> ClusterContext? {
        let name = flags.context ?? ""
        guard let path = ContextFile.path else {
            if name.isEmpty { return nil }
            throw CommandError(.error, "without HOME there are no contexts")
        }
        let file = try ContextFile.read(path)
        let context: ClusterContext
        if name.isEmpty {
            if file.current.isEmpty { return nil }
            guard let current = file[file.current] else { throw unknown(file.current, file) }
            if flags.discoverySrv != nil { return nil }
            if let endpoints = flags.endpoints, !current.covers(endpoints) { return nil }
            context = current
        } else {
            guard let named = file[name] else { throw unknown(name, file) }
            context = named
        }
        try context.apply(to: &flags)
        return context
    }

    package static func unknown(_ name: String, _ file: ContextFile) -> CommandError {
        let names = file.contexts.map(\.name)
        let hint =
            names.isEmpty
            ? "Add one: moonctl context add \(name) --endpoints=HOST:PORT"
            : "There are: \(names.joined(separator: ", "))"
        return CommandError(.error, "there is no context \(GoText.quote(name))", hint: hint)
    }
}

/// The contexts of this user, and which one is in use: `moonctl/contexts.toml` in XDG_CONFIG_HOME.
package struct ContextFile: Equatable, Sendable {
    package var current = ""
    package private(set) var contexts: [ClusterContext] = []

    package subscript(name: String) -> ClusterContext? { contexts.first { $0.name == name } }

    /// Adds a context or replaces the one with the same name.
    package mutating func set(_ context: ClusterContext) {
        contexts.removeAll { $0.name == context.name }
        contexts.append(context)
        contexts.sort { $0.name < $1.name }
    }

    package mutating func remove(_ name: String) {
        contexts.removeAll { $0.name == name }
        if current == name { current = "" }
    }

    // MARK: Text

    package init() {}

    package init(text: String, path: String) throws(ConfigurationError) {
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

    package var text: String {
        (["current = \(TOMLText.quoted(current))\n"] + contexts.map(\.toml)).joined(separator: "\n")
    }

    // MARK: File

    /// Nil without a home directory.
    package static var path: String? {
        if let directory = environment("XDG_CONFIG_HOME"), directory.hasPrefix("/") {
            return directory + "/moonctl/contexts.toml"
        }
        return environment("HOME").map { $0 + "/.config/moonctl/contexts.toml" }
    }

    /// An absent file has no contexts.
    package static func read(_ path: String) throws(CommandError) -> ContextFile {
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
    package static func lock(_ path: String) throws(CommandError) {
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
    package func write(_ path: String) throws(CommandError) {
        do throws(DiskError) {
            try PosixDisk().replaceFile(path, with: Array(text.utf8), syncing: .file)
        } catch {
            throw CommandError(.error, error.description)
        }
    }

    package static func failure(_ path: String) -> CommandError {
        CommandError(.error, "\(path): \(String(cString: strerror(errno)))")
    }
}
