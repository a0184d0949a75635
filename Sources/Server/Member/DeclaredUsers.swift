// `auth.users-file`: the first users and roles of a cluster.
//
// From then on the log is their only source, and the file is input to `moonctl auth apply`. Members can have files of any age,
// so they only report how theirs differs. The exception is `enabled = true`, which can open nothing: it is a member's condition
// for serving clients.

import FoundationEssentials
import Logging
import MoonraftAPI
import MoonraftAccounts
import MoonraftBase
import MoonraftModuleKit
import MoonraftNode
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTOML
import MoonraftThreads
import MoonraftWire
import SwiftProtobuf

/// Confined to the main thread.
final class DeclaredUsers {
    private static let interval = Duration.seconds(1)
    /// The pauses after a proposal, for as long as it has had no effect.
    private static let pauses = Backoff(first: .milliseconds(500), max: .seconds(10))
    private static let maxNamedChanges = 3

    private let file: String
    private let cost: Int
    private let maxEntryBytes: Int
    private let node: Node
    private let logger: Logger
    /// The last content of the file that was valid.
    private var wanted: Accounts?
    private var fileProblem: String?
    private var readAt = Instant.distantPast
    /// The state of the cluster that `wanted` was last compared with, and what `auth apply` would change in it.
    private var comparison: (auth: AuthState, changes: [AccountChange])?
    /// For each user, whether a hash is that of its wanted password. Checking it takes as long as a login.
    private var verified: [String: (hash: String, matches: Bool)] = [:]
    private var attempts = (pauses: DeclaredUsers.pauses, next: Instant.distantPast)

    /// Nil without the setting. Call it before the node starts.
    ///
    /// - Throws: if the file is wrong, unless the cluster has its users already. A member that runs serves the quorum.
    init?(_ settings: NodeConfiguration, _ node: Node, logger: Logger) throws(ConfigurationError) {
        if settings.auth.usersFile.isEmpty { return nil }
        file = settings.auth.usersFile
        cost = settings.auth.bcryptCost
        maxEntryBytes = settings.limits.maxRequestBytes
        self.node = node
        self.logger = logger
        if !node.auth.isEnabled { _ = try Self.read(file) }
        node.status.requiresAuthentication.store(true, ordering: .relaxed)
        readAgain()
    }

    static func read(_ file: String) throws(ConfigurationError) -> Accounts {
        try Accounts(file: file, environment: ProcessInfo.processInfo.environment)
    }

    /// For `moonctl doctor`: how the file differs from the cluster's users; nil if it does not.
    var difference: String? {
        if let fileProblem { return "The file of users is invalid: \(fileProblem)." }
        guard let changes = comparison?.changes, !changes.isEmpty else { return nil }
        let more = changes.count - Self.maxNamedChanges
        let names = changes.prefix(Self.maxNamedChanges).map(\.description) + (more > 0 ? ["and \(more) more"] : [])
        return "The file of users differs from the cluster. Applying it would \(names.joined(separator: ", "))."
    }

    /// Compares the file with the cluster, and proposes what is up to a member.
    ///
    /// - Parameter catchUp: waits a moment until this member has applied all that is committed.
    func follow(catchUp: () -> Bool) {
        if Instant.now - readAt >= Self.interval { readAgain() }
        // Users are data. A cluster that has data neither waits for more members nor accepts a migration.
        guard let wanted, node.status.replicaServing == .yes else { return }
        if isDue(wanted), Instant.now >= attempts.next, catchUp(), isDue(wanted) {
            do {
                for entry in try node.auth.isUnused ? firstEntries(wanted) : [enablingEntry()] {
                    _ = node.propose(entry, waiter: nil)
                }
            } catch {
                logger.warning("the cluster does not take the declared users", metadata: ["reason": "\(error)"])
            }
            attempts.next = .now + attempts.pauses.next()
        }
        let auth = node.auth
        guard auth != comparison?.auth else { return }
        var target = wanted
        target.leavers = leavers(of: wanted, in: auth)
        comparison = (auth, AccountChange.plan(from: accounts(in: auth, verifying: wanted), to: target))
        attempts.pauses = Self.pauses
    }

    private func leavers(of wanted: Accounts, in auth: AuthState) -> Set<String> {
        let declaration = UserOrigins.Declaration(wanted, file: file)
        if declaration.isOfPipe { return [] }
        let origins = UserOrigins(record: node.record(UserOrigins.recordName).value)
        return Set(origins.leavers(of: declaration, present: auth.creations).ofThisFile)
    }

    private func isDue(_ wanted: Accounts) -> Bool {
        let auth = node.auth
        if auth.isUnused { return !wanted.users.isEmpty || !wanted.roles.isEmpty }
        return wanted.isEnabled == true && !auth.isEnabled
    }

    /// The origins of the users, and then the users.
    private func firstEntries(_ wanted: Accounts) throws -> [[UInt8]] {
        let changes = AccountChange.plan(from: Accounts(isEnabled: false), to: wanted)
        let entry = Command.initialUsers(
            try changes.map { change in
                guard let command = command(for: change) else { throw ConfigurationError(message: "cannot \(change)") }
                return command
            })
        guard entry.count <= maxEntryBytes else {
            throw ConfigurationError(message: "they take \(entry.count) bytes, more than limits.max-request-bytes")
        }
        // Nobody waits for the entry, so only this trial can tell why it would be rejected.
        var trial = node.auth
        _ = try Array(Command.body(of: entry)).withUnsafeBytes { try trial.initialize($0) }
        let declaration = UserOrigins.Declaration(wanted, file: file)
        if declaration.isOfPipe { return [entry] }
        let origins = UserOrigins(record: []).adding(declaration, present: [:])
            .adding(declaration, present: trial.creations)
        let record = node.record(UserOrigins.recordName)
        return [Command.record(replacing: record, with: try UserOriginService.value(of: origins)), entry]
    }

    private func enablingEntry() throws -> [UInt8] {
        guard node.auth.permissions(of: AuthState.root)?.isRoot == true else {
            throw ConfigurationError(
                message: "it has had other users, and lacks root; run `moonctl auth apply` on the admin socket")
        }
        return Command.encode(kind: .authEnable, origin: .core, body: [])
    }

    private func readAgain() {
        readAt = .now
        do {
            let latest = try Self.read(file)
            fileProblem = nil
            guard latest != wanted else { return }
            for warning in latest.warnings {
                logger.warning("a password may not be the intended one", metadata: ["reason": "\(warning)"])
            }
            verified = verified.filter { latest.users[$0.key]?.password == wanted?.users[$0.key]?.password }
            wanted = latest
            comparison = nil
            attempts = (Self.pauses, .distantPast)
            node.status.requiresAuthentication.store(latest.isEnabled == true, ordering: .relaxed)
        } catch {
            guard "\(error)" != fileProblem else { return }
            fileProblem = "\(error)"
            logger.warning("the file of users is wrong; its last valid content stays", metadata: ["reason": "\(error)"])
        }
    }

    /// The users and roles of the cluster. A user has a password only if that is the wanted one.
    private func accounts(in auth: AuthState, verifying wanted: Accounts) -> Accounts {
        var present = Accounts(isEnabled: auth.isEnabled)
        for role in auth.sortedRoles { present.roles[role.name.text] = role.permissions.map(\.proto) }
        for user in auth.sortedUsers {
            let name = user.name.text
            present.users[name] = Accounts.User(roles: Set(user.roles.map(\.text)))
            guard let password = wanted.users[name]?.password, user.hasPassword else { continue }
            if verified[name]?.hash != user.passwordHash {
                verified[name] = (user.passwordHash, password.matches(user.passwordHash))
            }
            if verified[name]?.matches == true { present.users[name]?.password = password }
        }
        return present
    }

    /// Nil if a password cannot be hashed or a permission is malformed, and for a change that needs existing users.
    private func command(for change: AccountChange) -> [UInt8]? {
        func hash(_ password: Accounts.Password) -> String? {
            switch password {
            case .plain(let text): Bcrypt.hash(Array(text.utf8), cost: cost)
            case .hash(let hash): hash
            }
        }
        return switch change {
        case .enable: Command.authEnable()
        case .addRole(let name): Command.roleAdd(name)
        case .grant(let permission, let role):
            (try? AuthPermission(proto: permission)).map { Command.roleGrantPermission($0, to: role) }
        case .addUser(let name, nil): Command.userAdd(name, passwordHash: "")
        case .addUser(let name, let password?): hash(password).map { Command.userAdd(name, passwordHash: $0) }
        case .giveRole(let role, let user): Command.userGrantRole(role, to: user)
        case .disable, .deleteRole, .revoke, .deleteUser, .setPassword, .takeRole: nil
        }
    }
}

extension Accounts.Password {
    fileprivate func matches(_ stored: String) -> Bool {
        switch self {
        case .plain(let text): Bcrypt.isCorrect(Array(text.utf8), stored)
        case .hash(let hash): hash == stored
        }
    }
}

// moonraftpb.Accounts/Declare: remembers which file a user has come from, for `moonctl auth apply`. Both messages are JSON in
// a BytesValue, as the record is.

final class UserOriginService: Module {
    private static let method = Method(
        MethodDefinition(
            "moonraftpb.Accounts", "Declare", callers: .root, traits: .isServedWithoutData, auditKind: .userList))
    /// Room for the name and the version of the record.
    private static let maxRecordBytes = NamedRecords.maxCommandBytes - 64

    private let member: MemberHandle

    init(_ member: MemberHandle) { self.member = member }

    var routes: [MethodRoute] { [.unary(Self.method) { [self] in try serve($0, $1) }] }

    /// Plugins evaluate it like a list of the users.
    private func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let json: Google_Protobuf_BytesValue = try decodeMessage(message)
        guard let declaration = try? JSONDecoder().decode(UserOrigins.Declaration.self, from: json.value) else {
            throw RPCStatus(.invalidArgument, "moonraft: the declaration of users is malformed")
        }
        request.admit(.userList, UnsafeRawBufferPointer(start: nil, count: 0)) { [self] request, _ in
            request.whenReadable(serializable: false) { [self] in try store(declaration, request) }
        }
    }

    /// After a race with another call, `moonctl` begins again.
    private func store(_ declaration: UserOrigins.Declaration, _ request: Request) throws {
        let record = member.records[UserOrigins.recordName]
        let origins = UserOrigins(record: record.value)
        let auth = member.store.auth
        let present = auth.creations
        var leavers = origins.leavers(of: declaration, present: present)
        leavers.userWithoutPassword = declaration.withPassword?.sorted().first {
            auth.users[AuthName($0)]?.hasPassword == false
        }
        let response = Google_Protobuf_BytesValue(try JSONEncoder().encode(leavers)).encoded
        let next = origins.adding(declaration, present: present)
        // A read-only copy, and a cluster that waits for an import, take no users.
        let isKept = !declaration.isDryRun && leavers.userWithoutPassword == nil && member.status.replicaServing == .yes
        if !isKept || next == origins { return request.respond(response) }
        member.records.compareAndSwap(record, to: try Self.value(of: next), for: request) { error in
            if let error { throw error }
            request.respond(response)
        }
    }

    static func value(of origins: UserOrigins) throws -> [UInt8] {
        let value = Array(try JSONEncoder().encode(origins))
        guard value.count <= maxRecordBytes else {
            throw RPCStatus(.unimplemented, "moonraft: the cluster cannot remember the files of so many users")
        }
        return value
    }
}

extension AuthState {
    var creations: UserOrigins.Creations {
        Dictionary(sortedUsers.map { ($0.name.text, $0.createdAt) }) { first, _ in first }
    }
}
