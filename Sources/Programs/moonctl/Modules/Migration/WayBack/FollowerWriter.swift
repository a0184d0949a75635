import Moonraft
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
