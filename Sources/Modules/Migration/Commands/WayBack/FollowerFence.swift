import FoundationEssentials
import Moonraft
import MoonraftAccounts
import MoonraftCommandKit
import MoonraftMigrationMessages
import MoonraftWire
import SwiftProtobuf

/// Keeps clients away from an etcd that follows, by means of etcd's own authentication. An alarm would block the link too.
///
/// etcd has Moonraft's users and roles, but no user has a role, and root has no password. Only the link's users can read and write.
/// etcd also holds a note of the real users and roles, so that it can be opened when Moonraft is gone.
final class FollowerFence {
    enum State {
        case open
        case closed
        /// A switch has been decided, and clients may have written since. etcd must never be closed again.
        case opening
        /// etcd was opened while Moonraft could still accept writes.
        case forcedOpen
    }

    static let user = "moonraft-link"
    /// Its permissions are the ``AccountsNote``.
    static let role = "moonraft-follower"
    /// It exists from the decision to open etcd until Moonraft is known to reject writes and etcd is open.
    static let switchRole = "moonraft-switched-back"
    /// Without users on either side, the fence only guards against accidents, so this is no secret.
    static let defaultPassword = "moonraft-link"
    /// No password matches it.
    private static let noHash = Accounts.Password.hash("!")
    /// etcd reads all users and their permissions again for each role that it gives to one. This many such reads take a few tenths
    /// of a second.
    private static let maxReadsInPause = 50_000

    /// As the link's user, who exists while etcd is closed.
    let channel: ClusterChannel
    private let session: Session
    private let status: LinkStatus
    private let password: String
    /// As somebody who may manage etcd's users now.
    private(set) var administrator: ClusterChannel
    /// Of the present attempt, once that has closed etcd.
    private var writer: FollowerWriter?
    /// Whether the users have their roles already, for a switch that is about to begin.
    private var isAjar = false
    /// What etcd has, with the passwords. Nil unless this process has set it, and all calls have succeeded.
    private var known: Accounts?
    /// The version that etcd's users and roles had when this process last closed it.
    private var closedVersion: SourceAccounts.Version?

    /// - Parameters:
    ///   - session: has the operator's credentials for etcd.
    ///   - password: for the link's user; nil for ``defaultPassword``.
    init(_ session: Session, _ status: LinkStatus, password: String?) {
        self.session = session
        self.status = status
        self.password = password ?? Self.defaultPassword
        channel = Self.channel(like: session.channel, password: self.password)
        administrator = channel
    }

    private static func channel(like other: ClusterChannel, user: String = user, password: String) -> ClusterChannel {
        var configuration = other.configuration
        // The member that has just responded comes first.
        if let index = configuration.endpoints.firstIndex(where: { $0 == other.currentEndpoint }) {
            configuration.endpoints.swapAt(0, index)
        }
        configuration.credentials = .password(user: user, password: password)
        return ClusterChannel(configuration, logger: other.logger)
    }

    /// Begins an attempt, and finds credentials that etcd accepts now.
    func logIn() async throws -> State {
        writer = nil
        isAjar = false
        let former = Self.channel(like: channel, password: Self.defaultPassword)
        for candidate in [channel, session.channel, former] {
            administrator = candidate
            do throws(CallError) {
                try await renewLogin()
                return try await state()
            } catch {
                guard [.unauthenticated, .permissionDenied].contains(error.publicCode(isWrite: false)) else {
                    throw error
                }
            }
        }
        throw LinkStop(
            "etcd rejects these credentials. Name a user with the role root by --to-user. If this etcd already follows, give the "
                + "password with which the link was first started")
    }

    /// A channel that has found authentication off sends no token. Once it is on, etcd takes the name in the certificate for the
    /// user. Only a read reports an unknown name as a denial, after which the channel logs in.
    private func renewLogin() async throws(CallError) { _ = try await EtcdSource(administrator).place() }

    func state() async throws(CallError) -> State {
        let list: Etcdserverpb_AuthRoleListResponse = try await administrator.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        return switch (list.roles.contains(Self.role), list.roles.contains(Self.switchRole)) {
        case (false, false): .open
        case (true, false): .closed
        case (true, true): .opening
        case (false, true): .forcedOpen
        }
    }

    /// Whether etcd's users and roles are as this process has left them.
    func isIntact() async throws(CallError) -> Bool {
        try await EtcdSource(administrator).accountsVersion() == closedVersion
    }

    // MARK: Closing

    /// Closes etcd, or gives a closed one the present users and roles of Moonraft.
    ///
    /// - Parameter prepare: called as soon as ``channel`` works, because many users take longer than a short lease lasts.
    /// - Returns: the writer of the present attempt. No request of an earlier one can change etcd any more.
    @discardableResult
    func close(holding accounts: Moonraftpb_ClusterAccounts, prepare: () async throws -> Void = {}) async throws
        -> FollowerWriter
    {
        var earlier = known.take()
        if earlier != nil, try await !isIntact() { earlier = nil }
        var wanted = Accounts(accounts)
        if !isAjar { for name in wanted.users.keys { wanted.users[name]?.roles = [] } }
        wanted.users["root"] = .init(password: Self.noHash, roles: ["root"])
        wanted.users[Self.user] = .init(password: .plain(password), roles: ["root"])
        wanted.roles[Self.role] = try AccountsNote.permissions(for: accounts)
        wanted.isEnabled = true
        let before = if let earlier { earlier } else { try await read() }
        if before.roles[Self.switchRole] != nil { throw LinkStop("another moonctl is opening etcd") }
        let isProtected = accounts.isEnabled || before.isEnabled == true && before.roles[Self.role] == nil
        if isProtected, password == Self.defaultPassword {
            throw LinkStop(
                "the link needs a user of its own in etcd. Choose a password for it with --to-password")
        }
        let note = Self.note(in: before)
        // Then nobody has changed a user since the cut-over, or since the snapshot.
        let isCopy =
            note == nil ? try await EtcdSource(administrator).accountsVersion()?.revision == accounts.revision : false
        if earlier == nil { try await addLinkUser(of: wanted, to: before) }
        try await prepare()
        let writer = if let writer { writer } else { try await replaceWriters() }
        var present = if let earlier { earlier } else { try await read() }
        if !isCopy {
            try await matchLogins(of: &present, to: Accounts(accounts), noted: note.map(Accounts.init), by: writer)
        }
        try await change(present, to: wanted, by: writer)
        closedVersion = try await EtcdSource(administrator).accountsVersion()
        return writer
    }

    /// The operator's user is about to lose its roles.
    private func addLinkUser(of closed: Accounts, to present: Accounts) async throws {
        var wanted = Accounts(isEnabled: true)
        wanted.roles[Self.role] = Self.note(in: present) == nil ? closed.roles[Self.role] : present.roles[Self.role]
        wanted.users[Self.user] = closed.users[Self.user]
        wanted.users["root"] =
            present.users["root"].map { .init(roles: $0.roles.union(["root"])) } ?? closed.users["root"]
        try await status.confirm()
        try await make(AccountChange.plan(from: present, to: wanted, caller: Self.user))
        administrator = channel
        try await renewLogin()
    }

    private func replaceWriters() async throws -> FollowerWriter {
        let earlier = try await writerNames()
        // Otherwise the list might have the user of a later process.
        try await status.confirm()
        let name = FollowerWriter.userPrefix + String(UInt64.random(in: 0 ... .max), radix: 16)
        let secret = UUID().uuidString
        try await make(
            earlier.map(AccountChange.deleteUser) + [
                .addUser(name, password: .plain(secret)), .giveRole("root", to: name),
            ])
        let new = FollowerWriter(Self.channel(like: channel, user: name, password: secret), status)
        writer = new
        return new
    }

    /// etcd can neither give a password to a user that was added without one, nor take it away, so such a user is added again.
    ///
    /// - Parameter noted: the users that an earlier call has matched.
    private func matchLogins(
        of present: inout Accounts, to wanted: Accounts, noted: Accounts?, by writer: FollowerWriter
    ) async throws {
        for (name, user) in wanted.users where present.users[name] != nil && name != Self.user {
            let needsPassword = user.password != nil
            if noted?.users[name].map({ ($0.password != nil) == needsPassword }) == true { continue }
            present.users[name]?.password = nil
            if needsPassword, try await canHavePassword(name, by: writer) { continue }
            if name != "root" {
                try await make([.deleteUser(name)], by: writer)
                present.users[name] = nil
            } else if needsPassword {
                // root can be deleted only while authentication is off, so an alarm keeps the clients from writing.
                try await writer.raiseAlarm()
                let root: [AccountChange] = [.addUser(name, password: Self.noHash), .giveRole("root", to: name)]
                try await make([.disable, .deleteUser(name)] + root + [.enable], by: writer)
                try await writer.clearAlarm()
                present.users[name]?.roles = ["root"]
            }
        }
    }

    /// Only the error of a login tells. It takes the user's password away, because etcd is slow to compare one with a real hash.
    private func canHavePassword(_ name: String, by writer: FollowerWriter) async throws -> Bool {
        try await make([.setPassword(Self.noHash, of: name)], by: writer)
        do throws(CallError) {
            let login = Etcdserverpb_AuthenticateRequest.with {
                $0.name = name
                $0.password = "any"
            }
            let _: Etcdserverpb_AuthenticateResponse = try await channel.call(.authenticate, login)
            return true
        } catch {
            if error.isTransient { throw error }
            return !error.message.hasSuffix("no password user")
        }
    }

    // MARK: Opening

    /// Gives the users their roles now if that would take too long while writes wait. etcd has no other way to let in the link
    /// alone, so from here on only an alarm keeps them from writing, and only until the link itself has to write.
    func prepareToOpen() async throws {
        guard let writer, let accounts = known.flatMap(Self.note), accounts.isEnabled else { return }
        let grants = accounts.users.reduce(0) { $0 + $1.roles.count }
        let permissions = accounts.roles.reduce(0) { $0 + $1.keyPermission.count }
        guard grants * (accounts.users.count + permissions) > Self.maxReadsInPause else { return }
        try await writer.raiseAlarm()
        isAjar = true
        try await close(holding: accounts)
    }

    /// From here on, Moonraft must not accept writes again.
    func decideToOpen() async throws { try await make([.addRole(Self.switchRole)]) }

    /// Only for the process that has decided, before it has opened anything, or once etcd has been fenced again.
    func revokeDecision() async throws { try await make([.deleteRole(Self.switchRole)]) }

    /// Makes etcd reject whatever any attempt has sent as its own user, as long as authentication is on.
    func dismissWriters() async throws {
        writer = nil
        try await make(writerNames().map(AccountChange.deleteUser))
    }

    /// Gives etcd's clients the users and roles of the note.
    ///
    /// - Returns: since when they can write.
    @discardableResult
    func open() async throws -> ContinuousClock.Instant {
        var present = if let earlier = known.take() { earlier } else { try await read() }
        guard let accounts = Self.note(in: present) else { return .now }
        var disabledAt: ContinuousClock.Instant?
        if !accounts.isEnabled {
            try await make([.disable])
            present.isEnabled = false
            disabledAt = .now
        }
        var wanted = Accounts(accounts)
        let hasRoot = wanted.users["root"] != nil
        wanted.users[Self.user] = .init(roles: ["root"])
        wanted.roles[Self.role] = present.roles[Self.role]
        wanted.roles[Self.switchRole] = []
        try await change(present, to: wanted)
        // These can only be missing while authentication is off.
        if !hasRoot { try await make([.deleteUser("root")]) }
        if !accounts.roles.contains(where: { $0.name == Data("root".utf8) }), !accounts.isEnabled {
            try await make([.deleteRole("root")])
        }
        return disabledAt ?? .now
    }

    /// Removes what the link has added to an etcd that is open.
    func cleanUp(isForced: Bool) async throws {
        try await make(
            [.deleteRole(Self.role)] + (isForced ? [] : [.deleteRole(Self.switchRole)]) + [.deleteUser(Self.user)])
    }

    // MARK: etcd's users and roles

    private static func note(in accounts: Accounts) -> Moonraftpb_ClusterAccounts? {
        accounts.roles[role].flatMap(AccountsNote.accounts)
    }

    private func userNames() async throws(CallError) -> [String] {
        let list: Etcdserverpb_AuthUserListResponse = try await administrator.call(
            .userList, Etcdserverpb_AuthUserListRequest())
        return list.users
    }

    private func writerNames() async throws(CallError) -> [String] {
        try await userNames().filter { $0.hasPrefix(FollowerWriter.userPrefix) }
    }

    /// Leaves out the users of writers.
    private func read() async throws -> Accounts {
        let etcd = administrator
        let status: Etcdserverpb_AuthStatusResponse = try await etcd.call(.authStatus, Etcdserverpb_AuthStatusRequest())
        let users = try await userNames().filter { !$0.hasPrefix(FollowerWriter.userPrefix) }
        let roles: Etcdserverpb_AuthRoleListResponse = try await etcd.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        var present = Accounts(isEnabled: status.enabled)
        let granted = try await users.concurrentMap { name in
            let request = Etcdserverpb_AuthUserGetRequest.with { $0.name = name }
            return (name, try await (etcd.call(.userGet, request) as Etcdserverpb_AuthUserGetResponse).roles)
        }
        for (name, roles) in granted { present.users[name] = .init(roles: Set(roles)) }
        let permissions = try await roles.roles.concurrentMap { name in
            let request = Etcdserverpb_AuthRoleGetRequest.with { $0.role = name }
            return (name, try await (etcd.call(.roleGet, request) as Etcdserverpb_AuthRoleGetResponse).perm)
        }
        // The role root is reported with a permission that it does not store.
        for (name, permissions) in permissions { present.roles[name] = name == "root" ? [] : permissions }
        return present
    }

    private func change(_ present: Accounts, to wanted: Accounts, by writer: FollowerWriter? = nil) async throws {
        var present = present
        present.users[Self.user]?.password = wanted.users[Self.user]?.password
        // etcd replaces only a role's first permission with a given start key. Any other would stay beside the new one.
        for (role, permissions) in wanted.roles where role != Self.role && present.roles[role] != permissions {
            while let old = present.roles[role]?.first(where: { !permissions.contains($0) }) {
                try await make([.revoke(old, from: role)], by: writer)
                present.roles[role]?.removeAll { $0.key == old.key && $0.rangeEnd == old.rangeEnd }
            }
        }
        try await make(AccountChange.plan(from: present, to: wanted), by: writer)
        known = wanted
        if wanted.users.values.contains(where: { $0.roles.contains("root") }) { known?.roles["root"] = [] }
    }

    /// - Parameter writer: nil for the few changes that come before it or after it.
    private func make(_ changes: [AccountChange], by writer: FollowerWriter? = nil) async throws {
        for change in changes {
            // Only a change of the password accepts a hash.
            if case .addUser(let name, .hash(let hash)) = change {
                try await make(
                    [
                        .addUser(name, password: .plain(UUID().uuidString)), .setPassword(.hash(hash), of: name),
                    ], by: writer)
                continue
            }
            let (method, request) = change.call
            do {
                // All these responses consist of a header.
                let _: Etcdserverpb_AuthEnableResponse =
                    if let writer { try await writer.call(method, request.encoded()) } else {
                        try await administrator.call(method, request)
                    }
            } catch let error as CallError {
                switch (change, error.reason) {
                case (.addRole, .alreadyExists), (.deleteRole, .notFound), (.deleteUser, .notFound): continue
                default: throw error
                }
            }
        }
    }
}

extension EtcdSource {
    /// Whether this etcd follows a Moonraft cluster. Only a user with role root may ask.
    func isFollower() async throws(CallError) -> Bool {
        let response: Etcdserverpb_AuthRoleListResponse = try await call(.roleList, Etcdserverpb_AuthRoleListRequest())
        return response.roles.contains(FollowerFence.role)
    }
}
