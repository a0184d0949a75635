import FoundationEssentials

/// Which file each user has come from, so that a user leaves the cluster when it leaves that file. Users that were made by
/// hand have no origin. A cluster keeps this as JSON in a named record.
package struct UserOrigins: Codable, Equatable, Sendable {
    /// What `moonctl auth apply` tells the cluster about a file.
    package struct Declaration: Codable, Sendable {
        package let file: String
        package let users: Set<String>
        /// Those to which the file gives a password.
        package let withPassword: Set<String>?
        package var isDryRun = false

        package init(_ accounts: Accounts, file: String) {
            self.file = URL(filePath: file).absoluteURL.standardized.path
            users = Set(accounts.users.keys)
            withPassword = users.filter { accounts.users[$0]?.password != nil }
        }

        /// The name of a pipe does not tell one file from another, so it is no origin.
        package var isOfPipe: Bool { ["/dev/stdin", "/dev/fd/", "/proc/"].contains(where: file.hasPrefix) }
    }

    /// The response to a declaration: the users that have come from a file like that one, but are no longer in it.
    package struct Leavers: Codable, Sendable {
        package var ofThisFile: [String] = []
        /// With the path of a file that has the same name. That may be an earlier copy, or somebody else's file.
        package var ofNamesakes: [String: String] = [:]
        /// A user that cannot get its password, because it was created without one. The cluster has then ignored the file.
        package var userWithoutPassword: String?

        package init() {}
    }

    /// The auth revision at which each user of a cluster was created. It tells a user from a later one of the same name.
    package typealias Creations = [String: UInt64]

    package static let recordName = "user-origins"
    /// In place of the creation of a user that its file is about to add.
    private static let pending: UInt64 = 0

    private var byFile: [String: Creations] = [:]

    /// A record that cannot be read names no user, so nobody is deleted.
    package init(record: [UInt8]) {
        byFile = (try? JSONDecoder().decode(Self.self, from: Data(record)))?.byFile ?? [:]
    }

    /// The origins after a file has been declared. It gets the users that it will add, and those of its users that have come from
    /// another file, so a file can be moved, and a user can move to another file.
    package func adding(_ declaration: Declaration, present: Creations) -> UserOrigins {
        var next = UserOrigins(record: [])
        for (file, users) in byFile {
            for (name, creation) in users {
                guard let actual = present[name], creation == actual || creation == Self.pending else { continue }
                next.byFile[declaration.users.contains(name) ? declaration.file : file, default: [:]][name] = actual
            }
        }
        for name in declaration.users where present[name] == nil {
            next.byFile[declaration.file, default: [:]][name] = Self.pending
        }
        return next
    }

    /// Root never leaves.
    package func leavers(of declaration: Declaration, present: Creations) -> Leavers {
        var leavers = Leavers()
        let name = declaration.file.split(separator: "/").last
        for (file, users) in adding(declaration, present: present).byFile where file.split(separator: "/").last == name
        {
            let gone = users.keys.filter { $0 != "root" && !declaration.users.contains($0) }
            if file == declaration.file {
                leavers.ofThisFile = gone.sorted()
            } else {
                for user in gone { leavers.ofNamesakes[user] = file }
            }
        }
        return leavers
    }
}
