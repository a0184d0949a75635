// Users and roles, and their encodings in the backend and in commands.
//
// The encoders are written by hand, because members compare a hash of their bytes (StateHash.swift), and a library does not
// promise the same bytes in every version.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftWire

/// A user. It is stored as a `User` of proto/formats/state.proto.
package struct AuthUser: Hashable, Sendable {
    package var name: AuthName
    /// The bcrypt hash as text; empty for a user who cannot log in with a password.
    package var passwordHash: String
    /// Sorted. May contain `root`, which needs no record of its own.
    package var roles: [AuthName]
    /// The auth revision at which the user was created or got its present password. Sessions that began earlier have
    /// ended.
    package internal(set) var sessionsSince: UInt64 = 0
    /// The auth revision at which the user was created; 0 for a user from etcd.
    package internal(set) var createdAt: UInt64 = 0

    package init(name: AuthName, passwordHash: String = "", roles: [AuthName] = []) {
        self.name = name
        self.passwordHash = passwordHash
        self.roles = roles
    }

    package var hasPassword: Bool { !passwordHash.isEmpty }
    package var isRoot: Bool { roles.contains(AuthRole.root) }

    /// - Throws: `malformed` also for text that is not UTF-8.
    package init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        let user: Format_User = try decodeProto(bytes)
        self.init(name: AuthName(user.name), passwordHash: user.password, roles: user.roles.map { AuthName($0) })
        sessionsSince = user.sessionsSince
        createdAt = sessionsSince - min(user.createdBefore, sessionsSince)
    }

    package func encode(into writer: inout ByteWriter) {
        writer.string(1, name.text)
        writer.string(2, passwordHash)
        for role in roles { writer.string(3, role.text) }
        if !hasPassword { writer.nested(4) { $0.bool(1, true) } }
        writer.uint64(5, sessionsSince)
        writer.uint64(6, sessionsSince - min(createdAt, sessionsSince))
    }
}

/// A role. It is stored as an authpb.Role.
package struct AuthRole: Hashable, Sendable {
    /// The role that allows everything, and the user who must have it while authentication is on.
    package static let root: AuthName = "root"

    package var name: AuthName
    /// Sorted by key, then by range end. No two have the same range.
    package var permissions: [AuthPermission]

    package init(name: AuthName, permissions: [AuthPermission] = []) {
        self.name = name
        self.permissions = permissions
    }

    /// - Throws: `malformed` also for text that is not UTF-8.
    package init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        let role: Authpb_Role = try decodeProto(bytes)
        guard let name = String(validating: role.name, as: UTF8.self) else { throw .malformed }
        self.init(name: AuthName(name), permissions: try role.keyPermission.map(AuthPermission.init(proto:)))
    }

    package func encode(into writer: inout ByteWriter) {
        writer.string(1, name.text)
        for permission in permissions { writer.nested(2) { permission.encode(into: &$0) } }
    }

    /// Where the permissions for the same range are, or would be. A role from etcd can have several.
    func positions(of permission: AuthPermission) -> Range<Int> {
        let start = permissions.partitionPoint { $0.precedes(permission) }
        return start..<permissions.partitionPoint { !permission.precedes($0) }
    }
}

/// A permission. The range has the form of a request's range.
package struct AuthPermission: Hashable, Sendable, ProtobufRepresentable {
    /// The numbers are etcd's.
    package enum Kind: Int32, CaseIterable, Sendable {
        case read = 0
        case write = 1
        case readWrite = 2
    }

    package var kind: Kind
    package var key: [UInt8]
    package var rangeEnd: [UInt8]

    package init(_ kind: Kind, key: [UInt8], rangeEnd: [UInt8] = []) {
        self.kind = kind
        self.key = key
        self.rangeEnd = rangeEnd
    }

    /// - Throws: `malformed` for an unknown type.
    package init(proto: Authpb_Permission) throws(ApplyError) {
        guard let kind = Kind(rawValue: Int32(truncatingIfNeeded: proto.permType.rawValue)) else { throw .malformed }
        self.init(kind, key: Array(proto.key), rangeEnd: Array(proto.rangeEnd))
    }

    package var proto: Authpb_Permission {
        .with {
            $0.permType = .init(rawValue: Int(kind.rawValue)) ?? .read
            $0.key = .init(key)
            $0.rangeEnd = .init(rangeEnd)
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.int64(1, Int64(kind.rawValue))
        writer.data(2, key)
        writer.data(3, rangeEnd)
    }

    package func allows(_ access: Access) -> Bool {
        switch kind {
        case .read: access == .read
        case .write: access == .write
        case .readWrite: true
        }
    }

    /// Whether the range selects anything, apart from whether such keys exist (etcd: isValidPermissionRange).
    var isValid: Bool {
        if key.isEmpty { return false }
        return rangeEnd.isEmpty || rangeEnd == [0] || key.lexicographicallyPrecedes(rangeEnd)
    }

    func precedes(_ other: AuthPermission) -> Bool {
        key == other.key ? rangeEnd.precedes(other.rangeEnd) : key.precedes(other.key)
    }
}

/// What a request does with keys.
package enum Access: CaseIterable, Sendable { case read, write }
