// etcdserverpb.Auth: logins, whether authentication is on, and then users and roles.

import MoonraftBase
import MoonraftNode
import MoonraftPluginHost
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText
import MoonraftWire
import SwiftProtobuf

/// The Auth service of one event loop.
final class AuthService {
    let context: LoopContext
    let passwords: PasswordThread
    private let path: RequestPath
    private let gate: PolicyGate?

    /// The maximum number of login attempts if the password changes while it is checked.
    private static let maxAttempts = 5

    init(_ path: RequestPath, _ passwords: PasswordThread) {
        self.path = path
        self.passwords = passwords
        context = path.context
        gate = path.gate
    }

    // MARK: On and off

    func status(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_AuthStatusRequest = try decodeMessage(message)
        request.admit(.authStatus, message) { [context] request, _ in
            request.whenReadable(serializable: false) {
                let auth = context.node.auth
                var response = Etcdserverpb_AuthStatusResponse()
                response.header = context.generatedHeader()
                response.enabled = auth.isEnabled
                response.authRevision = auth.revision
                request.respond(response.encoded)
            }
        }
    }

    func enable(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_AuthEnableRequest = try decodeMessage(message)
        request.admit(.authEnable, message) { request, _ in
            request.propose(Command.authEnable(caller: request.caller), requester: request.requester)
        }
    }

    func disable(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_AuthDisableRequest = try decodeMessage(message)
        request.admit(.authDisable, message) { request, _ in
            request.propose(Command.authDisable(caller: request.caller), requester: request.requester)
        }
    }

    // MARK: Logins

    /// Checks a password against the cluster's users. A user whom the cluster does not know is left to the plugins, as
    /// are all logins while authentication is off.
    func authenticate(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let login: Etcdserverpb_AuthenticateRequest = try decodeMessage(message)
        var request = request
        request.trail = gate?.trail(request.call, .authenticate, message)
        request.whenReadable(serializable: false) { [self] in
            guard context.node.auth.isEnabled else { return try askPlugins(request, login, else: .authNotEnabled) }
            logIn(request, login, attempts: Self.maxAttempts)
        }
    }

    private func logIn(_ request: Request, _ login: Etcdserverpb_AuthenticateRequest, attempts: Int) {
        let auth = context.node.auth
        let name = AuthName(login.name)
        // Another name could be a password in the wrong field.
        if auth.users[name] != nil { request.call.userState = LoginAttempt(user: login.name) }
        passwords.check(login.password, of: name, in: auth, for: request.call) { [self] result in
            do {
                if try result.get() { return signIn(request, login, auth.revision, attempts: attempts) }
                if auth.users[name]?.hasPassword == true {
                    reportFailure(request, login.name)
                    throw RPCStatus.authenticationFailed
                }
                try askPlugins(request, login, else: .authenticationFailed)
            } catch {
                request.reject(RPCStatus(error))
            }
        }

    }

    private func reportFailure(_ request: Request, _ user: String) {
        let rejection = RejectedRequest(
            method: Method.authenticate.path, user: user, key: [], rangeEnd: [], rule: "the password is wrong",
            client: "\(request.call.peer)")
        context.node.report(.requestRejected(rejection))
    }

    /// Issues a token: a signed one, or one that all members learn from the log.
    private func signIn(
        _ request: Request, _ login: Etcdserverpb_AuthenticateRequest, _ revision: UInt64, attempts: Int
    ) {
        if let signed = context.options.signedTokens {
            guard let token = signed.sign(login.name, revision) else {
                return request.reject(RPCStatus(.unknown, "moonraft: this member has no key to sign tokens with"))
            }
            return respond(request, token)
        }
        let token = SimpleToken.make()
        path.propose(Command.authenticate(login.name, token: token, revision: revision)) { [self] failure in
            guard let failure else { return respond(request, token) }
            guard failure == RPCStatus(ApplyError.authRevisionOld), attempts > 1 else { return request.reject(failure) }
            logIn(request, login, attempts: attempts - 1)
        }
    }

    private func askPlugins(
        _ request: Request, _ login: Etcdserverpb_AuthenticateRequest, else status: RPCStatus
    ) throws {
        guard let gate, gate.checksCredentials else { throw status }
        gate.authenticate(request.call, user: login.name, password: login.password, trail: request.trail) {
            [self] result in
            switch result {
            case .success(let accepted): issueToken(for: accepted, request)
            case .failure(let status): request.reject(status)
            }
        }
    }

    /// All members learn the token from the log. If the plugins have been replaced since they checked the password, the first
    /// use of the token finds that out.
    private func issueToken(for accepted: PluginLogin, _ request: Request) {
        // A password that is a token needs no login. It keeps its own expiry, and ends with its key.
        guard accepted.token.isEmpty else { return respond(request, accepted.token) }
        var login = accepted
        login.token = SimpleToken.make()
        path.propose(Command.pluginLogin(login)) { [self, token = login.token] failure in
            if let failure { request.reject(failure) } else { respond(request, token) }
        }
    }

    private func respond(_ request: Request, _ token: String) {
        request.call.trustConnection()
        var response = Etcdserverpb_AuthenticateResponse()
        response.header = context.generatedHeader()
        response.token = token
        request.respond(response.encoded)
    }
}

// etcdserverpb.Auth: users, roles and permissions. The state machine decides whether a change is valid.

extension AuthService {
    // MARK: Users

    func userAdd(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let add: Etcdserverpb_AuthUserAddRequest = try decodeMessage(message)
        if add.name.isEmpty { throw ApplyError.userNameEmpty }
        request.admit(.userAdd, message) { [self] request, _ in
            func propose(_ hash: String) {
                request.propose(
                    Command.userAdd(add.name, passwordHash: hash, caller: request.caller), requester: request.requester)
            }
            if add.options.noPassword { return propose("") }
            hash(add.password, add.hashedPassword, request, propose)
        }
    }

    func userChangePassword(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let change: Etcdserverpb_AuthUserChangePasswordRequest = try decodeMessage(message)
        request.admit(.userChangePassword, message) { [self] request, _ in
            hash(change.password, change.hashedPassword, request) { hash in
                request.propose(
                    Command.userChangePassword(change.name, passwordHash: hash, caller: request.caller),
                    requester: request.requester)
            }
        }
    }

    /// Hashes a password before it is proposed, so that it never reaches the log.
    ///
    /// - Parameter hashed: a hash that the client has made itself, in Base64; used if there is no password.
    private func hash(
        _ password: String, _ hashed: String, _ request: Request, _ propose: @escaping (String) -> Void
    ) {
        if password.isEmpty && !hashed.isEmpty {
            guard
                let hash = Base64.decode(hashed.utf8).flatMap({
                    String(validating: $0, as: UTF8.self)
                }),
                Bcrypt.isHash(hash)
            else {
                return request.reject(RPCStatus(.invalidArgument, "moonraft: the hashed password is not a bcrypt hash"))
            }
            return propose(hash)
        }
        let bytes = [UInt8](password.utf8)
        if bytes.count > Bcrypt.maxPasswordBytes || bytes.contains(0) {
            return request.reject(.unusablePassword)
        }
        let loop = context.loop
        let back = LoopContinuation(on: context.loop) { (result: Result<String, RPCStatus>) in
            switch result {
            case .success(let hash): propose(hash)
            case .failure(let status): request.reject(status)
            }
        }
        passwords.hash(bytes, for: request.call) { result in
            loop.eventLoop.execute { loop.batch { back.body(result) } }
        }
    }

    func userDelete(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let delete: Etcdserverpb_AuthUserDeleteRequest = try decodeMessage(message)
        change(request, .userDelete, message) { Command.userDelete(delete.name, caller: $0) }
    }

    func userGrantRole(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let grant: Etcdserverpb_AuthUserGrantRoleRequest = try decodeMessage(message)
        change(request, .userGrantRole, message) { Command.userGrantRole(grant.role, to: grant.user, caller: $0) }
    }

    func userRevokeRole(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let revoke: Etcdserverpb_AuthUserRevokeRoleRequest = try decodeMessage(message)
        change(request, .userRevokeRole, message) { Command.userRevokeRole(revoke.role, from: revoke.name, caller: $0) }
    }

    func userGet(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let get: Etcdserverpb_AuthUserGetRequest = try decodeMessage(message)
        read(request, .userGet, message) { [context] auth in
            guard let user = auth.users[AuthName(get.name)] else { throw ApplyError.userNotFound }
            var response = Etcdserverpb_AuthUserGetResponse()
            response.header = context.generatedHeader()
            response.roles = user.roles.map(\.text)
            return response.encoded
        }
    }

    func userList(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_AuthUserListRequest = try decodeMessage(message)
        read(request, .userList, message) { [context] auth in
            var response = Etcdserverpb_AuthUserListResponse()
            response.header = context.generatedHeader()
            response.users = auth.sortedUsers.map(\.name.text)
            return response.encoded
        }
    }

    // MARK: Roles

    func roleAdd(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let add: Etcdserverpb_AuthRoleAddRequest = try decodeMessage(message)
        change(request, .roleAdd, message) { Command.roleAdd(add.name, caller: $0) }
    }

    func roleDelete(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let delete: Etcdserverpb_AuthRoleDeleteRequest = try decodeMessage(message)
        change(request, .roleDelete, message) { Command.roleDelete(delete.role, caller: $0) }
    }

    func roleGrantPermission(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let grant: Etcdserverpb_AuthRoleGrantPermissionRequest = try decodeMessage(message)
        guard grant.hasPerm, let kind = AuthPermission.Kind(rawValue: Int32(grant.perm.permType.rawValue)) else {
            throw ApplyError.permissionNotGiven
        }
        let permission = AuthPermission(kind, key: [UInt8](grant.perm.key), rangeEnd: [UInt8](grant.perm.rangeEnd))
        change(request, .roleGrantPermission, message) {
            Command.roleGrantPermission(permission, to: grant.name, caller: $0)
        }
    }

    func roleRevokePermission(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let revoke: Etcdserverpb_AuthRoleRevokePermissionRequest = try decodeMessage(message)
        change(request, .roleRevokePermission, message) {
            Command.roleRevokePermission(
                key: [UInt8](revoke.key), rangeEnd: [UInt8](revoke.rangeEnd), from: revoke.role, caller: $0)
        }
    }

    func roleGet(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let get: Etcdserverpb_AuthRoleGetRequest = try decodeMessage(message)
        read(request, .roleGet, message) { [context] auth in
            guard let permissions = auth.permissions(ofRole: AuthName(get.role)) else { throw ApplyError.roleNotFound }
            var response = Etcdserverpb_AuthRoleGetResponse()
            response.header = context.generatedHeader()
            response.perm = permissions.map { permission in
                var perm = Authpb_Permission()
                perm.permType = .init(rawValue: Int(permission.kind.rawValue)) ?? .read
                perm.key = .init(permission.key)
                perm.rangeEnd = .init(permission.rangeEnd)
                return perm
            }
            return response.encoded
        }
    }

    func roleList(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Etcdserverpb_AuthRoleListRequest = try decodeMessage(message)
        read(request, .roleList, message) { [context] auth in
            var response = Etcdserverpb_AuthRoleListResponse()
            response.header = context.generatedHeader()
            response.roles = auth.sortedRoles.map(\.name.text)
            return response.encoded
        }
    }

    // MARK: Both

    private func change(
        _ request: Request, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ command: @escaping (Caller?) -> [UInt8]
    ) {
        request.admit(method, message) { request, _ in
            request.propose(command(request.caller), requester: request.requester)
        }
    }

    private func read(
        _ request: Request, _ method: Method, _ message: UnsafeRawBufferPointer,
        _ response: @escaping (AuthState) throws -> [UInt8]
    ) {
        request.admit(method, message) { [context] request, _ in
            request.whenReadable(serializable: false) { request.respond(try response(context.node.auth)) }
        }
    }
}

extension RPCStatus {
    static let unusablePassword = RPCStatus(
        .invalidArgument,
        "moonraft: a password has at most \(Bcrypt.maxPasswordBytes) bytes, and none of them is zero")
}
