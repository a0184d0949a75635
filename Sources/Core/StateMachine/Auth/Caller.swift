// The caller of a command. While authentication is on, the member that proposes a client's command writes the user into
// the log entry, with the auth revision at which it checked the user's permissions. If users and roles are still the
// same when the entry is applied, that check counts; otherwise every member checks again.
//
//   varint   the auth revision
//   varint   the length of the rest
//   bytes    only for an external user: its `ExternalRoles`
//   bytes    the name of the user

import MoonraftKVCodec

/// The user who issues a command.
package struct Caller: Hashable, Sendable {
    package var user: AuthName
    /// The auth revision at which the user's permissions were checked.
    package var revision: UInt64
    /// Nil for a user of the cluster.
    package var externalRoles: ExternalRoles?

    package init(user: AuthName, revision: UInt64, externalRoles: ExternalRoles? = nil) {
        self.user = user
        self.revision = revision
        self.externalRoles = externalRoles
    }

    package var principal: Principal { Principal(name: user, externalRoles: externalRoles) }

    private var length: Int { (externalRoles?.encoded.count ?? 0) + user.text.utf8.count }

    var encodedSize: Int { varintSize(revision) + varintSize(UInt64(length)) + length }

    func write(to entry: inout RawCursor) {
        entry.varint(revision)
        entry.varint(UInt64(length))
        if let externalRoles {
            for byte in externalRoles.encoded { entry.byte(byte) }
        }
        for byte in user.text.utf8 { entry.byte(byte) }
    }

    /// The size of the caller at the start of `bytes`.
    ///
    /// - Throws: `unknownCommand` when it is incomplete.
    static func size(in bytes: UnsafeRawBufferPointer) throws(ApplyError) -> Int {
        var reader = ProtoReader(bytes)
        do throws(DecodeError) {
            _ = try reader.varint()
            let name = try reader.slice(ProtoTag(field: 0, wireType: 2))
            guard let end = name.baseAddress, let start = bytes.baseAddress else { throw .truncated }
            return end - start + name.count
        } catch {
            throw .unknownCommand
        }
    }

    /// Reads a caller.
    ///
    /// - Throws: `unknownCommand`.
    package init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        var reader = ProtoReader(bytes)
        do throws(DecodeError) {
            revision = try reader.varint()
            let tag = ProtoTag(field: 0, wireType: 2)
            var ahead = reader
            let rest = try ahead.slice(tag)
            if rest.first == ExternalRoles.separator, let end = rest.lastIndex(of: ExternalRoles.separator) {
                externalRoles = ExternalRoles(encoded: UnsafeRawBufferPointer(rebasing: rest[...end]))
                user = AuthName(String(decoding: UnsafeRawBufferPointer(rebasing: rest[(end + 1)...]), as: UTF8.self))
            } else {
                user = AuthName(try reader.text(tag))
            }
        } catch {
            throw .unknownCommand
        }
    }
}

/// The name of a user or role. As in etcd, two names are equal only if their bytes are. Strings in Swift are also equal
/// if they encode the same character in two ways, and so one user could impersonate another.
package struct AuthName: Hashable, Comparable, Sendable, ExpressibleByStringLiteral, CustomStringConvertible {
    package let text: String

    package init(_ text: String) { self.text = text }
    package init(stringLiteral text: String) { self.text = text }

    package var isEmpty: Bool { text.isEmpty }
    package var description: String { text }

    package static func == (left: Self, right: Self) -> Bool {
        var left = left.text
        var right = right.text
        return left.withUTF8 { left in right.withUTF8 { left.elementsEqual($0) } }
    }

    package static func < (left: Self, right: Self) -> Bool {
        left.text.utf8.lexicographicallyPrecedes(right.text.utf8)
    }

    package func hash(into hasher: inout Hasher) {
        var text = text
        text.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
    }
}

/// Somebody who has permissions: a user of the cluster, or an external user, of whom the cluster has no record.
package struct Principal: Hashable, Sendable, ExpressibleByStringLiteral {
    package let name: AuthName
    /// Nil for a user of the cluster.
    package let externalRoles: ExternalRoles?

    package init(name: AuthName, externalRoles: ExternalRoles? = nil) {
        self.name = name
        self.externalRoles = externalRoles
    }

    package init(stringLiteral name: String) { self.init(name: AuthName(name)) }

    /// Nil for an external user. The cluster does not learn when it loses a role, so could not take its leases away.
    var leaseOwner: AuthName? { externalRoles == nil ? name : nil }
}

/// The roles of the cluster that a plugin has given to an external user. They stay encoded, because apply seldom needs them.
package struct ExternalRoles: Hashable, Sendable {
    /// No UTF-8 text has this byte.
    static let separator: UInt8 = 0xFF

    /// A separator, and then each name with a separator after it.
    let encoded: [UInt8]

    package init(_ names: [String]) { encoded = [Self.separator] + names.flatMap { Array($0.utf8) + [Self.separator] } }
    init(encoded: UnsafeRawBufferPointer) { self.encoded = Array(encoded) }

    package var names: [AuthName] {
        encoded.split(separator: Self.separator).map { AuthName(String(decoding: $0, as: UTF8.self)) }
    }
}
