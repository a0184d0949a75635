import FoundationEssentials
import Moonraft
import MoonraftAccounts
import MoonraftMigrationMessages
import MoonraftWire
import NIOCore
import SwiftProtobuf
import Synchronization

/// Sends the requests with which one attempt of the link changes etcd.
///
/// A request without a response may wait in a member that hangs, and reach etcd's log at any later time. So no request is
/// repeated, and a failure ends the attempt. Each attempt has a user of its own, and begins by deleting those of the earlier ones.
/// etcd checks the user when it applies a request, so it then rejects all that they have left behind. If a switch turns
/// authentication off, ``HistoryPin`` takes over.
final class FollowerWriter: Sendable {
    /// How the names of these users begin.
    static let userPrefix = "moonraft-link/"
    static let timeout = Duration.seconds(10)

    private let channel: ClusterChannel
    private let status: LinkStatus
    private let alarm = Mutex<UInt64?>(nil)

    /// - Parameter channel: has the credentials of the attempt's user.
    init(_ channel: ClusterChannel, _ status: LinkStatus) {
        self.channel = channel
        self.status = status
    }

    /// Changes keys, leases or the history.
    func write<Response: SwiftProtobuf.Message>(_ method: Method, _ request: ByteBuffer) async throws
        -> Response
    {
        try await clearAlarm()
        return try await call(method, request)
    }

    /// Changes users or roles, which works during an alarm too.
    func call<Response: SwiftProtobuf.Message>(_ method: Method, _ request: ByteBuffer) async throws
        -> Response
    {
        try await status.confirm()
        do throws(CallError) {
            return try Response(decoding: await channel.call(method, request, .once(Self.timeout)).response)
        } catch {
            guard error.isTooLarge else { throw error }
            // The link waits, because it must go on renewing the leases while the operator changes etcd.
            throw Link.Wait(
                "etcd rejects a request: \(error.clientText). Restart etcd with --max-request-bytes=\(request.readableBytes * 2)"
            )
        }
    }

    /// Makes etcd reject the writes of all clients until the link itself has to write.
    func raiseAlarm() async throws {
        let id = alarm.withLock { $0 } ?? EtcdSource.newAlarm()
        alarm.withLock { $0 = id }
        try await status.confirm()
        try await EtcdSource(channel).raise(alarm: id)
    }

    func clearAlarm() async throws(CallError) {
        guard let id = alarm.withLock({ $0 }) else { return }
        try await EtcdSource(channel).clear(alarms: [id])
        alarm.withLock { $0 = nil }
    }
}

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
