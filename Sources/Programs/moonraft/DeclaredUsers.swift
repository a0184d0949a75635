// `auth.users-file`: the members keep the users and roles of the cluster equal to a file.
//
// The members get a changed file at different times, so only the leader applies it. Otherwise they would undo each other's
// work. But a member that must not serve without authentication enables it itself, because the leader may have no file yet.

import FoundationEssentials
import Logging
import MoonraftAPI
import MoonraftAccounts
import MoonraftBase
import MoonraftNode
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTOML
import MoonraftThreads
import MoonraftWire

/// Follows the file. Confined to the main thread.
final class DeclaredUsers {
    private static let interval = Duration.seconds(1)
    /// The pauses after changes were proposed, for as long as the cluster still differs from the file.
    private static let pauses = Backoff(first: .milliseconds(500), max: .seconds(60))
    /// After so many rounds, the changes have not just been slow or met an election.
    private static let maxSilentRounds = 4

    private let file: String
    private let cost: Int
    private let node: Node
    private let logger: Logger
    private let fingerprints: Fingerprints
    /// The last content of the file that was valid.
    private var wanted: Accounts?
    private var problem: String?
    private var readAt = Instant.distantPast
    /// The state of the cluster that was last found to match `wanted`.
    private var matching: AuthState?
    /// For each user, the hash that is known to be that of its wanted password.
    private var verified: [String: String] = [:]
    private var attempts = (rounds: 0, pauses: DeclaredUsers.pauses, next: Instant.distantPast)

    /// Nil without the setting. Call it before the node starts.
    ///
    /// - Throws: if the file is wrong, unless the cluster has its users already. A member that runs serves the quorum.
    init?(_ settings: NodeConfiguration.Auth, _ node: Node, _ fingerprints: Fingerprints, logger: Logger)
        throws(ConfigurationError)
    {
        if settings.usersFile.isEmpty { return nil }
        file = settings.usersFile
        cost = settings.bcryptCost
        self.node = node
        self.fingerprints = fingerprints
        self.logger = logger
        if !node.auth.isEnabled { _ = try Self.read(file) }
        node.status.requiresAuthentication.store(true, ordering: .relaxed)
        readAgain()
    }

    static func read(_ file: String) throws(ConfigurationError) -> Accounts {
        try Accounts(file: file, environment: ProcessInfo.processInfo.environment)
    }

    /// Proposes what is missing, if that is up to this member.
    ///
    /// - Parameter catchUp: waits a moment until this member has applied all that is committed.
    func follow(catchUp: () -> Bool) {
        if Instant.now - readAt >= Self.interval { readAgain() }
        let status = node.status
        let isLeader = status.leader.load(ordering: .relaxed) == node.memberID.rawValue
        // Users are data. A cluster that has data neither waits for more members nor accepts a migration.
        guard let wanted, status.replicaServing == .yes, isLeader || status.serving == .awaitingUsers,
            node.auth != matching, Instant.now >= attempts.next, catchUp()
        else { return }

        let auth = node.auth
        // A follower with an invalid file may never have read what the leader has applied, and must not undo that.
        let hasRoot = auth.sortedUsers.contains { $0.name == AuthState.root && $0.roles.contains(AuthState.root) }
        let onlyEnables = !isLeader && problem != nil && hasRoot
        let changes =
            onlyEnables ? [.enable] : AccountChange.plan(from: accounts(in: auth, verifying: wanted), to: wanted)
        guard let first = changes.first else {
            matching = auth
            attempts = (0, Self.pauses, .distantPast)
            return
        }
        attempts.rounds += 1
        if attempts.rounds > Self.maxSilentRounds {
            logger.warning("the cluster does not take the declared users", metadata: ["change": "\(first)"])
        }
        // The next round finds whatever is lost or rejected.
        for entry in changes.lazy.compactMap(entry) where !node.propose(entry, waiter: nil) { break }
        attempts.next = .now + attempts.pauses.next()
    }

    private func readAgain() {
        readAt = .now
        do {
            let latest = try Self.read(file)
            if problem != nil || latest != wanted { fingerprints.usersLoaded(latest) }
            problem = nil
            guard latest != wanted else { return }
            verified = verified.filter { latest.users[$0.key]?.password == wanted?.users[$0.key]?.password }
            wanted = latest
            matching = nil
            attempts = (0, Self.pauses, .distantPast)
            node.status.requiresAuthentication.store(latest.isEnabled == true, ordering: .relaxed)
        } catch {
            guard "\(error)" != problem else { return }
            problem = "\(error)"
            fingerprints.usersFailed()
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
            guard let password = wanted.users[name]?.password else { continue }
            if !user.hasPassword {
                // As in etcd, root can be deleted only while authentication is off.
                let when = user.name == AuthState.root ? " while authentication is off" : ""
                logger.warning(
                    "a declared user was created without a password; delete it\(when)", metadata: ["user": "\(name)"])
            } else if verified[name] != user.passwordHash, !password.matches(user.passwordHash) {
                continue
            }
            verified[name] = user.passwordHash
            present.users[name]?.password = password
        }
        return present
    }

    /// Nil if a password cannot be hashed, or a permission is malformed. The file's reader has ruled both out.
    private func entry(for change: AccountChange) -> [UInt8]? {
        func hash(_ password: Accounts.Password) -> String? {
            switch password {
            case .plain(let text): Bcrypt.hash(Array(text.utf8), cost: cost)
            case .hash(let hash): hash
            }
        }
        let request: [UInt8]? =
            switch change {
            case .enable: Command.authEnable()
            case .disable: Command.authDisable()
            case .addRole(let name): Command.roleAdd(name)
            case .deleteRole(let name): Command.roleDelete(name)
            case .grant(let permission, let role):
                (try? AuthPermission(proto: permission)).map { Command.roleGrantPermission($0, to: role) }
            case .revoke(let permission, let role):
                Command.roleRevokePermission(
                    key: Array(permission.key), rangeEnd: Array(permission.rangeEnd), from: role)
            case .addUser(let name, nil): Command.userAdd(name, passwordHash: "")
            case .addUser(let name, let password?): hash(password).map { Command.userAdd(name, passwordHash: $0) }
            case .deleteUser(let name): Command.userDelete(name)
            case .setPassword(let password, let name):
                hash(password).map { Command.userChangePassword(name, passwordHash: $0) }
            case .giveRole(let role, let user): Command.userGrantRole(role, to: user)
            case .takeRole(let role, let user): Command.userRevokeRole(role, from: user)
            }
        guard let request, let kind = Command.kind(of: request) else { return nil }
        return Command.encode(kind: kind, origin: .core, body: Command.body(of: request))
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
