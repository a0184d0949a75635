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
