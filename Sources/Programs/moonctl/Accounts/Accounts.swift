import FoundationEssentials
import MoonraftTOML
import MoonraftWire

/// Users and roles, as a file declares them or as a cluster has them.
struct Accounts: Equatable {
    struct User: Equatable {
        /// Nil if the file gives none. A cluster never tells it.
        var password: String?
        var roles: Set<String> = []
    }

    /// Nil leaves authentication as it is.
    var isEnabled: Bool?
    var roles: [String: [Authpb_Permission]] = [:]
    var users: [String: User] = [:]
}

extension Accounts {
    /// Reads a file for `auth apply`, and the passwords that it names.
    ///
    /// - Parameter directory: where relative paths of password files start.
    /// - Throws: the first error, with its line and column.
    init(_ table: TOMLTable, directory: String, environment: [String: String]) throws(ConfigurationError) {
        let root = TOMLReader(table, path: "")
        try root.allow(["enabled", "role", "user"])
        isEnabled = try root.boolean("enabled")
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
            try user.allow(["name", "password-file", "password-variable", "roles"])
            let granted = try user.strings("roles") ?? []
            if let unknown = granted.first(where: { $0.text != "root" && roles[$0.text] == nil }) {
                throw ConfigurationError(
                    location: unknown.location, message: "user.roles: the file declares no role \"\(unknown.text)\"")
            }
            users[try user.newName(among: users.keys)] = User(
                password: try user.password(directory: directory, environment), roles: Set(granted.map(\.text)))
        }
        if isEnabled == true, users["root"]?.roles.contains("root") != true {
            throw root.error("enabled", "needs a user \"root\" with the role \"root\"")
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

    fileprivate func password(directory: String, _ environment: [String: String]) throws(ConfigurationError) -> String?
    {
        let (key, text): (String, String)
        switch (try string("password-file"), try string("password-variable")) {
        case (nil, nil): return nil
        case (_?, _?): throw error("password-variable", "give either this or password-file")
        case (nil, let variable?):
            key = "password-variable"
            text = environment[variable] ?? ""
        case (let path?, nil):
            key = "password-file"
            do { text = try ConfigurationFile.read(path.hasPrefix("/") ? path : directory + path) } catch {
                throw self.error(key, error.message)
            }
        }
        // Editors end a file with a line break.
        let password = String(text.last?.isNewline == true ? text.dropLast() : text[...])
        if password.isEmpty { throw error(key, "the password is empty or missing") }
        return password
    }
}

extension Authpb_Permission {
    fileprivate init(_ entry: TOMLReader) throws(ConfigurationError) {
        self.init()
        try entry.allow(["access", "key", "range-end", "prefix"])
        guard let type = try? RoleCommands.permissionType(entry.string("access") ?? "") else {
            throw entry.error("access", "expected \"read\", \"write\" or \"readwrite\"")
        }
        let first = try entry.string("key")
        let end = try entry.string("range-end")
        let prefix = try entry.string("prefix")
        let words = [prefix, first, end].compactMap { $0.map { Array($0.utf8) } }
        guard (first == nil) != (prefix == nil), first != "", end != "",
            let span = try? PermissionSpan(words, prefix: prefix != nil, fromKey: false)
        else { throw entry.error("key", "expected a prefix, or a key with or without range-end") }
        if end != nil, !span.key.lexicographicallyPrecedes(span.end) {
            throw entry.error("range-end", "must come after the key")
        }
        permType = type
        key = span.key
        rangeEnd = span.end
    }

    func hasSameKeys(as other: Authpb_Permission) -> Bool { key == other.key && rangeEnd == other.rangeEnd }
}
