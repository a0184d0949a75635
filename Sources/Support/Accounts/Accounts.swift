import FoundationEssentials
import MoonraftTOML
import MoonraftText
import MoonraftWire

/// Users and roles, as a file declares them or as a cluster has them.
package struct Accounts: Equatable, Sendable {
    package enum Password: Equatable, Sendable {
        case plain(String)
        /// A bcrypt hash, with which nobody can log in.
        case hash(String)
    }

    package struct User: Equatable, Sendable {
        /// Nil if the file gives none. A cluster never tells it.
        package var password: Password?
        package var roles: Set<String>

        package init(password: Password? = nil, roles: Set<String> = []) {
            self.password = password
            self.roles = roles
        }
    }

    /// bcrypt ignores further bytes.
    static let maxPasswordBytes = 72
    static let hashBytes = 60

    /// Nil leaves authentication as it is.
    package var isEnabled: Bool?
    package var roles: [String: [Authpb_Permission]] = [:]
    package var users: [String: User]
    /// Whether the users and roles that are not listed must be deleted. Root stays.
    package var prunes = false
    /// The users that must be deleted even without that, because they have come from this file and are no longer in it.
    package var leavers: Set<String> = []
    /// Passwords that are probably not what their author meant.
    package private(set) var warnings: [String] = []

    package init(isEnabled: Bool?, users: [String: User] = [:]) {
        self.isEnabled = isEnabled
        self.users = users
    }
}

extension Accounts {
    /// Reads a file of users and roles, and the passwords that it names.
    ///
    /// - Throws: the first error, with its line and column.
    package init(file: String, environment: [String: String]) throws(ConfigurationError) {
        let root = TOMLReader(try TOMLDocument.parse(text: ConfigurationFile.read(file), file: file), path: "")
        let directory = file.lastIndex(of: "/").map { String(file[...$0]) } ?? ""
        try root.allow(["enabled", "prune", "role", "user"])
        self.init(isEnabled: try root.boolean("enabled"))
        prunes = try root.boolean("prune") ?? false
        for role in try root.tables("role") {
            try role.allow(["name", "permissions"])
            var permissions: [Authpb_Permission] = []
            for entry in try role.tables("permissions") {
                let permission = try Authpb_Permission(entry)
                guard !permissions.contains(where: permission.hasSameKeys) else {
                    throw entry.error("access", "the role has another permission for the same keys")
                }
                permissions.append(permission)
            }
            roles[try role.newName(among: roles.keys)] = permissions
        }
        for user in try root.tables("user") {
            try user.allow(["name", "password-file", "password-hash", "password-variable", "roles"])
            let granted = try user.strings("roles") ?? []
            if let unknown = granted.first(where: { $0.text != "root" && roles[$0.text] == nil }) {
                throw ConfigurationError(
                    location: unknown.location, message: "user.roles: the file declares no role \"\(unknown.text)\"")
            }
            let name = try user.newName(among: users.keys)
            let password = try user.password(directory: directory, environment)
            users[name] = User(password: password, roles: Set(granted.map(\.text)))
            if case .plain(let text) = password,
                let doubt = text.contains(where: \.isNewline)
                    ? "has several lines" : SavedSecret.doubt(about: Array(text.utf8))
            {
                warnings.append("\(file): the password of \"\(name)\" \(doubt)")
            }
        }
        if isEnabled == true, users["root"]?.roles.contains("root") != true {
            throw root.error("enabled", "needs a user \"root\" with the role \"root\"")
        }
        if prunes, users.isEmpty, roles.isEmpty {
            throw root.error("prune", "the file declares no user and no role, so this would delete all of them")
        }
    }
}

extension TOMLReader {
    fileprivate func tables(_ key: String) throws(ConfigurationError) -> [TOMLReader] {
        var readers: [TOMLReader] = []
        for element in try array(key) ?? [] {
            guard let table = element.table else { throw error(key, "expected tables, found \(element.typeName)") }
            readers.append(TOMLReader(table, path: name(key)))
        }
        return readers
    }

    fileprivate func newName(among taken: some Collection<String>) throws(ConfigurationError) -> String {
        let name = try requiredString("name")
        if name.isEmpty { throw error("name", "must not be empty") }
        if taken.contains(name) { throw error("name", "\"\(name)\" is listed twice") }
        return name
    }

    fileprivate func password(directory: String, _ environment: [String: String]) throws(ConfigurationError)
        -> Accounts.Password?
    {
        if let hash = try string("password-hash") {
            guard table["password-file"] == nil, table["password-variable"] == nil else {
                throw error("password-hash", "give either this or the password")
            }
            guard hash.utf8.count == Accounts.hashBytes, ["$2a$", "$2b$", "$2y$"].contains(where: hash.hasPrefix) else {
                throw error("password-hash", "expected a bcrypt hash")
            }
            return .hash(hash)
        }
        let (key, text): (String, String)
        switch (try string("password-file"), try string("password-variable")) {
        case (nil, nil): return nil
        case (_?, _?): throw error("password-variable", "give either this or password-file")
        case (nil, let variable?):
            key = "password-variable"
            text = environment[variable] ?? ""
        case (let path?, nil):
            key = "password-file"
            let full = path.hasPrefix("/") ? path : directory + path
            do { text = try TextFile.read(full) } catch { throw self.error(key, "cannot read \(full): \(error)") }
        }
        let password = String(decoding: SavedSecret.bytes(in: Array(text.utf8)), as: UTF8.self)
        if password.isEmpty { throw error(key, "the password is empty or missing") }
        guard password.utf8.count <= Accounts.maxPasswordBytes, !password.utf8.contains(0) else {
            throw error(key, "a password has at most \(Accounts.maxPasswordBytes) bytes, and none of them is zero")
        }
        return .plain(password)
    }
}

extension Authpb_Permission {
    fileprivate init(_ entry: TOMLReader) throws(ConfigurationError) {
        self.init()
        try entry.allow(["access", "key", "range-end", "prefix"])
        let access = try entry.string("access")?.lowercased()
        guard let type = TypeEnum.allCases.first(where: { "\($0)" == access }) else {
            throw entry.error("access", "expected \"read\", \"write\" or \"readwrite\"")
        }
        let first = try entry.string("key")
        let end = try entry.string("range-end")
        let prefix = try entry.string("prefix")
        guard (first == nil) != (prefix == nil), first != "", end != "", prefix == nil || end == nil else {
            throw entry.error("key", "expected a prefix, or a key with or without range-end")
        }
        permType = type
        key = Data((first ?? prefix ?? "").utf8)
        rangeEnd = Data((end ?? "").utf8)
        if end != nil, !key.lexicographicallyPrecedes(rangeEnd) {
            throw entry.error("range-end", "must come after the key")
        }
        guard prefix != nil else { return }
        // UTF-8 has no byte 0xFF, so nothing overflows. A zero byte is the first key, and as an end it means no end.
        rangeEnd = key.last.map { key.dropLast() + [$0 + 1] } ?? Data([0])
        if key.isEmpty { key = Data([0]) }
    }

    func hasSameKeys(as other: Authpb_Permission) -> Bool { key == other.key && rangeEnd == other.rangeEnd }
}
