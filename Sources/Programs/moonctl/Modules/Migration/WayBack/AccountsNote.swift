import FoundationEssentials
import MoonraftAccounts
import MoonraftAdminWire
import MoonraftWire

/// Stores Moonraft's users and roles in etcd as the permissions of one role, because a key would use up a revision.
///
/// Each permission needs a request, so a long note has several parts. The key of a part is its number and its bytes, and the end of
/// its range names the note and the count of its parts. A short note has only a key, which begins with a zero byte.
enum AccountsNote {
    private static let maxPartBytes = 256 << 10
    /// All numbers have as many digits as this first one, so they sort as text.
    private static let firstNumber = 1_000_000

    static func permissions(for accounts: Moonraftpb_ClusterAccounts) throws -> [Authpb_Permission] {
        let bytes: Data = try accounts.serializedBytes()
        guard bytes.count > maxPartBytes else { return [.with { $0.key = Data([0]) + bytes }] }
        let starts = Array(stride(from: 0, to: bytes.count, by: maxPartBytes))
        return zip(firstNumber..., starts).map { number, start in
            .with {
                $0.key = Data("\(number)".utf8) + bytes.dropFirst(start).prefix(maxPartBytes)
                $0.rangeEnd = Data("note \(accounts.revision) \(accounts.isEnabled) \(starts.count)".utf8)
            }
        }
    }

    /// The newest note that is whole. While one is being replaced, there are two.
    static func accounts(in permissions: [Authpb_Permission]) -> Moonraftpb_ClusterAccounts? {
        let notes = Dictionary(grouping: permissions, by: \.rangeEnd).flatMap { name, parts -> [Data] in
            if name.isEmpty { return parts.map { $0.key.dropFirst() } }
            guard String(decoding: name, as: UTF8.self).hasSuffix(" \(parts.count)") else { return [] }
            let keys = parts.map(\.key).sorted { $0.lexicographicallyPrecedes($1) }
            return [keys.reduce(into: Data()) { $0 += $1.dropFirst("\(firstNumber)".count) }]
        }
        return notes.compactMap { try? Moonraftpb_ClusterAccounts(serializedBytes: $0) }.max {
            $0.revision < $1.revision
        }
    }
}

extension Accounts {
    /// The users and roles of Moonraft, without those that have the link's names.
    init(_ cluster: Moonraftpb_ClusterAccounts) {
        self.init(isEnabled: cluster.isEnabled)
        prunes = true
        let reserved = [FollowerFence.role, FollowerFence.switchRole]
        for role in cluster.roles {
            let name = String(decoding: role.name, as: UTF8.self)
            if !reserved.contains(name) { roles[name] = name == "root" ? [] : role.keyPermission }
        }
        for user in cluster.users where !user.name.starts(with: FollowerWriter.userPrefix.utf8) {
            let hash = String(decoding: user.password, as: UTF8.self)
            users[String(decoding: user.name, as: UTF8.self)] = User(
                password: hash.isEmpty ? nil : .hash(hash), roles: Set(user.roles).subtracting(reserved))
        }
    }
}
