import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAccounts
import MoonraftCommandKit
import MoonraftText
import MoonraftWire
import SwiftProtobuf

/// `auth apply`: makes the users and roles of a cluster those of a file.
struct AuthApplyCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Makes users and roles match a file.",
        discussion: """
            Without --user, the command logs in as the file's root. It can be repeated, also after a failure. A user \
            that the file has created is deleted when it is no longer in the file.

            EXAMPLES:
              # Show what would change
              moonctl auth apply users.toml --dry-run
              # Also delete all other users and roles that the file lacks
              moonctl auth apply users.toml --prune
            """)
    static let isDangerous = true
    static let argumentCountError: String? = "auth apply command requires a file as its argument"

    /// Several runs may race, and a change that timed out may have happened. Each attempt reads the cluster again.
    private static let maxAttempts = 3

    @Argument(help: "A TOML file with [[user]] and [[role]] tables.", completion: .file()) var file: String
    @Flag(help: "Delete users and roles that the file does not declare, except root.") var prune = false
    @Flag(help: "Only show what would change.") var dryRun = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        var wanted: Accounts
        do {
            wanted = try Accounts(file: file, environment: ProcessInfo.processInfo.environment)
        } catch {
            throw .badArguments("\(error)")
        }
        var output = Output()
        for warning in wanted.warnings { output.error("Warning: \(warning)") }
        output.flush()
        if prune, wanted.users.isEmpty, wanted.roles.isEmpty {
            throw .badArguments("\(file) declares no user and no role, so --prune would delete all of them")
        }
        if prune { wanted.prunes = true }
        for _ in 1..<Self.maxAttempts {
            let session = try await logIn(wanted)
            do {
                return try await apply(wanted, session)
            } catch {
                if error.code == .badArguments { throw error }
                session.warn("Warning: \(error.message ?? ""); trying again")
            }
        }
        try await apply(wanted, logIn(wanted))
    }

    /// If the file has a new password for root, a client certificate may still identify the caller.
    private func logIn(_ wanted: Accounts) async throws(CommandError) -> Session {
        let root = wanted.users["root"]?.password?.plain.map { Credentials.password(user: "root", password: $0) }
        let session = try Session(self, printing: nil, user: root)
        do {
            try await session.authenticate()
            return session
        } catch {
            let plain = try Session(self, printing: nil)
            guard plain.options.credentials == nil, error.cause == .unauthenticated else {
                throw error
            }
            guard (try? await status(plain)) != nil else {
                throw .badArguments("root has another password than in \(file); give the present one with --user")
            }
            return plain
        }
    }

    private func apply(_ wanted: Accounts, _ session: Session) async throws(CommandError) {
        let caller: String? = if case .password(let user, _) = session.options.credentials?.kind { user } else { nil }
        let present = try await read(session, verifying: wanted)
        var wanted = wanted
        wanted.leavers = try await leavers(of: wanted, among: present, session)
        let changes = AccountChange.plan(from: present, to: wanted, caller: caller)
        let lastAddition = changes.last { if case .addUser = $0 { true } else { false } }
        var hasChanged = false
        for change in changes {
            if !dryRun, try await !make(change, session) { continue }
            hasChanged = true
            session.line(dryRun ? "would \(change)" : "\(change)")
            // The cluster can now tell the new users from later ones of the same names.
            if change == lastAddition, !dryRun { _ = try await declare(wanted, session) }
        }
        if !hasChanged { session.line("nothing to change") }
        guard !dryRun, wanted.isEnabled ?? present.isEnabled == true else { return }
        // The call succeeds without effect for a user that was created without a password, and etcd names no such user.
        for case .setPassword(.plain(let password), let name) in changes
        where try await !isValid(password, for: name, session) {
            throw Self.cannotGetPassword(name)
        }
    }

    private static func cannotGetPassword(_ name: String) -> CommandError {
        .badArguments("user \(name) was created without a password; delete it, and apply the file again")
    }

    // MARK: Users that have left the file

    private func leavers(
        of wanted: Accounts, among present: Accounts, _ session: Session
    ) async throws(CommandError) -> Set<String> {
        let leavers = try await declare(wanted, session)
        if wanted.prunes { return [] }
        guard let leavers else {
            if present.users.keys.contains(where: { $0 != "root" && wanted.users[$0] == nil }) {
                session.warn(
                    "Warning: users that were removed from \(file) cannot be found; --prune deletes all others")
            }
            return []
        }
        if wanted.users.isEmpty, wanted.roles.isEmpty, !leavers.ofThisFile.isEmpty {
            throw .badArguments("\(file) declares no user and no role, so this would delete all of its users")
        }
        for (name, origin) in leavers.ofNamesakes.sorted(by: { $0.key < $1.key }) {
            session.warn("Warning: user \(name) stays, because it has come from another file, \(origin)")
        }
        return Set(leavers.ofThisFile)
    }

    /// Tells the cluster which users the file has. Nil if it cannot remember that: the file is a pipe or too large, or the
    /// server is etcd or an earlier release.
    private func declare(_ wanted: Accounts, _ session: Session) async throws(CommandError) -> UserOrigins.Leavers? {
        var declaration = UserOrigins.Declaration(wanted, file: file)
        declaration.isDryRun = dryRun || declaration.isOfPipe
        do {
            let request = Google_Protobuf_BytesValue(try JSONEncoder().encode(declaration))
            let response: Google_Protobuf_BytesValue = try await session.call(.declareUsers, request)
            let leavers = try JSONDecoder().decode(UserOrigins.Leavers.self, from: response.value)
            if let name = leavers.userWithoutPassword { throw Self.cannotGetPassword(name) }
            return declaration.isOfPipe ? nil : leavers
        } catch let error as CommandError {
            if error.cause == .unsupported { return nil }
            throw error
        } catch {
            throw CommandError(error)
        }
    }

    // MARK: Reading

    private func status(_ session: Session) async throws(CommandError) -> Accounts {
        let users: Etcdserverpb_AuthUserListResponse = try await session.call(
            .userList, Etcdserverpb_AuthUserListRequest())
        let status: Etcdserverpb_AuthStatusResponse = try await session.call(
            .authStatus, Etcdserverpb_AuthStatusRequest())
        return Accounts(
            isEnabled: status.enabled, users: Dictionary(users.users.map { ($0, .init()) }) { one, _ in one })
    }

    /// Only a login shows whether a password is the wanted one, and only while authentication is enabled.
    private func read(_ session: Session, verifying wanted: Accounts) async throws(CommandError) -> Accounts {
        var present = try await status(session)
        let roles: Etcdserverpb_AuthRoleListResponse = try await session.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        for name in roles.roles {
            let role: Etcdserverpb_AuthRoleGetResponse = try await session.call(
                .roleGet, Etcdserverpb_AuthRoleGetRequest.with { $0.role = name })
            // The role root is reported with a permission that it does not store.
            present.roles[name] = name == "root" ? wanted.roles[name] ?? [] : role.perm
        }
        for (name, user) in wanted.users where present.users[name] != nil {
            let found: Etcdserverpb_AuthUserGetResponse = try await session.call(
                .userGet, Etcdserverpb_AuthUserGetRequest.with { $0.name = name })
            present.users[name]?.roles = Set(found.roles)
            guard present.isEnabled == true, let password = user.password?.plain else { continue }
            if try await isValid(password, for: name, session) { present.users[name]?.password = user.password }
        }
        return present
    }

    private func isValid(_ password: String, for name: String, _ session: Session) async throws(CommandError) -> Bool {
        do throws(CallError) {
            let login = Etcdserverpb_AuthenticateRequest.with {
                $0.name = name
                $0.password = password
            }
            let _: Etcdserverpb_AuthenticateResponse = try await session.channel.call(.authenticate, login)
            return true
        } catch {
            if error.reason == .authenticationFailed { return false }
            throw CommandError(.error, "user \(name): \(error.clientText)")
        }
    }

    // MARK: Writing

    /// - Returns: false if the user had that hash already. A cluster tells no hash, but its auth revision then stays.
    private func make(_ change: AccountChange, _ session: Session) async throws(CommandError) -> Bool {
        let before: UInt64? = if case .setPassword(.hash, _) = change { await authRevision(session) } else { nil }
        let (method, request) = change.call
        // All these responses consist of a header.
        let _: Etcdserverpb_AuthEnableResponse = try await session.call(method, request) { "\(change): \($0)" }
        guard let before else { return true }
        return await authRevision(session) != before
    }

    /// Nil if the call fails, as it does after a change of the caller's own password.
    private func authRevision(_ session: Session) async -> UInt64? {
        let status: Etcdserverpb_AuthStatusResponse? = try? await session.call(
            .authStatus, Etcdserverpb_AuthStatusRequest())
        return status?.authRevision
    }
}
