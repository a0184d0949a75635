// The user behind a call.

import Glibc
import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine

/// A user with the permissions that it has at one revision of the users and roles. Shared by its requests on one event
/// loop.
package final class SignedInUser {
    package let name: AuthName
    package let nameText: String
    package let roles: [AuthName]
    package let roleNames: [String]
    package let permissions: UserPermissions
    /// Sessions that began at an earlier revision are invalid.
    let sessionsSince: UInt64
    /// A request of an earlier revision came from another user of this name.
    let createdAt: UInt64
    /// For log entries: members check the permissions again only if users or roles have changed since.
    package let caller: Caller
    /// What an `authn` hook has returned for the caller; nil if the cluster has identified it.
    let pluginIdentity: PluginIdentity?

    /// That caller as other hooks see it. A rule may name a role from the hook or one of the cluster's user, so it has both.
    /// Only `permissions` says what the cluster allows.
    package private(set) lazy var policyIdentity = pluginIdentity.map { found in
        PluginIdentity(
            user: found.user, roles: found.roles + roleNames.filter { !found.roles.contains($0) }, peer: found.peer,
            source: .plugin, expires: found.expires, claims: found.claims)
    }

    /// Nil if there is no such user.
    init?(_ principal: Principal, _ auth: AuthState) {
        guard let permissions = auth.permissions(for: principal) else { return nil }
        let name = principal.name
        let user = auth.users[name] ?? AuthUser(name: name, roles: principal.externalRoles?.names ?? [])
        self.name = name
        nameText = name.text
        self.permissions = permissions
        roles = user.roles
        roleNames = user.roles.map(\.text)
        sessionsSince = user.sessionsSince
        createdAt = user.createdAt
        caller = Caller(user: name, revision: auth.revision, externalRoles: principal.externalRoles)
        pluginIdentity = nil
    }

    /// A copy for one credential, because callers with other credentials share `user`.
    init(_ user: SignedInUser, identifiedAs identity: PluginIdentity) {
        name = user.name
        nameText = user.nameText
        roles = user.roles
        roleNames = user.roleNames
        permissions = user.permissions
        sessionsSince = user.sessionsSince
        createdAt = user.createdAt
        caller = user.caller
        pluginIdentity = identity
    }
}

/// The last credential of a connection that the plugins have checked. Most clients use one for all their requests.
final class KnownCredential {
    /// Empty for the certificate of the connection.
    let token: [UInt8]
    let identity: PluginIdentity
    /// Seconds since 1970.
    let until: Double
    /// How often the plugins and their keys had changed before the check.
    let epoch: UInt64
    /// Whether a member has issued the token.
    let isLogin: Bool
    /// Its user while authentication is on.
    var user: SignedInUser? { didSet { userIdentity = nil } }
    /// That user as hooks see it, if no plugin knows the certificate.
    var userIdentity: PluginIdentity?

    init(_ token: [UInt8], _ identity: PluginIdentity, until: Double, epoch: UInt64, isLogin: Bool) {
        self.token = token
        self.identity = identity
        self.until = until
        self.epoch = epoch
        self.isLogin = isLogin
    }

    /// A token can have kilobytes, so it is neither copied nor hashed.
    func isPresented(by call: ServerCall) -> Bool {
        let presented = call.bearerToken
        guard let start = presented?.baseAddress else { return token.isEmpty && call.workload != nil }
        return !token.isEmpty && presented?.count == token.count && memcmp(start, token, token.count) == 0
    }
}

extension ServerCall {
    /// The user that the connection authenticates: root on the admin socket, or the common name of a verified
    /// certificate. A gateway uses its own certificate for all its clients, so its name is ignored.
    var connectionUser: AuthName? {
        if peer.isAdminSocket { return AuthState.root }
        guard let name = certificateName, !name.isEmpty, !metadata.contains("grpcgateway-accept") else { return nil }
        return AuthName(name)
    }

    var isRootByConnection: Bool { connectionUser == AuthState.root }

    /// The header `token`, or else `authorization` without a leading "Bearer ". It is valid until the call closes.
    var bearerToken: UnsafeRawBufferPointer? {
        if let token = metadata.withValue("token", { $0 }), !token.isEmpty { return token }
        guard let value = metadata.withValue("authorization", { $0 }), !value.isEmpty else { return nil }
        let scheme = "Bearer ".utf8
        return value.starts(with: scheme) ? UnsafeRawBufferPointer(rebasing: value.dropFirst(scheme.count)) : value
    }

    /// A gateway uses its own certificate for all its clients, so that is ignored.
    var workload: WorkloadCertificate? {
        peer.workload.flatMap { metadata.contains("grpcgateway-accept") ? nil : $0 }
    }
}
