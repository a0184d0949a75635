import Moonraft
import MoonraftAccounts
import MoonraftText
import MoonraftWire
import SwiftProtobuf

extension AccountChange {
    package var call: (Method, any SwiftProtobuf.Message) {
        switch self {
        case .enable: (.authEnable, Etcdserverpb_AuthEnableRequest())
        case .disable: (.authDisable, Etcdserverpb_AuthDisableRequest())
        case .addRole(let name): (.roleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = name })
        case .deleteRole(let name): (.roleDelete, Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name })
        case .grant(let permission, let role):
            (
                .roleGrantPermission,
                Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                    $0.name = role
                    $0.perm = permission
                }
            )
        case .revoke(let permission, let role):
            (
                .roleRevokePermission,
                Etcdserverpb_AuthRoleRevokePermissionRequest.with {
                    $0.role = role
                    $0.key = permission.key
                    $0.rangeEnd = permission.rangeEnd
                }
            )
        case .addUser(let name, let password):
            (
                .userAdd,
                Etcdserverpb_AuthUserAddRequest.with {
                    $0.name = name
                    $0.password = password?.plain ?? ""
                    $0.hashedPassword = password?.encodedHash ?? ""
                    $0.options.noPassword = password == nil
                }
            )
        case .deleteUser(let name): (.userDelete, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name })
        case .setPassword(let password, let name):
            (
                .userChangePassword,
                Etcdserverpb_AuthUserChangePasswordRequest.with {
                    $0.name = name
                    $0.password = password.plain ?? ""
                    $0.hashedPassword = password.encodedHash ?? ""
                }
            )
        case .giveRole(let role, let user):
            (
                .userGrantRole,
                Etcdserverpb_AuthUserGrantRoleRequest.with {
                    $0.user = user
                    $0.role = role
                }
            )
        case .takeRole(let role, let user):
            (
                .userRevokeRole,
                Etcdserverpb_AuthUserRevokeRoleRequest.with {
                    $0.name = user
                    $0.role = role
                }
            )
        }
    }
}

extension Accounts.Password {
    package var plain: String? { if case .plain(let text) = self { text } else { nil } }

    /// As etcd's requests carry it.
    fileprivate var encodedHash: String? {
        if case .hash(let hash) = self { Base64.encode(Array(hash.utf8)) } else { nil }
    }
}
