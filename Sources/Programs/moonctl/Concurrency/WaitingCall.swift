import MoonraftRPC
import SwiftProtobuf

/// A call that may wait for others for any length of time. It is retried after a lost connection: the server knows the
/// caller's position in the queue by the lease.
struct WaitingCall {
    private static let pause = Duration.milliseconds(100)

    let session: Session
    let lease: SessionLease

    func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message
    ) async throws(CommandError) -> Response {
        do throws(RPCStatus) {
            let bytes = try ClusterClient.encode(request)
            while true {
                let stream = try await session.client.stream(method)
                stream.send(bytes)
                stream.closeSend()
                if let response = try await receive(stream) { return try ClusterClient.decode(response) }
                session.client.drop()
                try? await Task.sleep(for: Self.pause)
            }
        } catch {
            throw CommandError(.error, error.clientText)
        }
    }

    /// Nil if the connection was lost.
    private func receive(_ stream: BlockingStream) async throws(RPCStatus) -> [UInt8]? {
        while true {
            switch stream.receive(timeout: Self.pause.timeAmount) {
            case .message(let bytes): return bytes
            case .closed(let status, _):
                session.client.moveOn(ifTurnedAwayWith: status)
                if status.code == .unavailable || session.client.forgetToken(rejectedWith: status.message) {
                    return nil
                }
                throw status.code == .ok ? RPCStatus(.internal, "the server ended the call without a response") : status
            case .timedOut:
                if Interruption.hasCome {
                    stream.cancel()
                    throw RPCStatus(.cancelled, "context canceled")
                }
                if lease.isLost { throw RPCStatus(.notFound, "session expired") }
                // On a machine with one core, the renewal of the lease waits for this thread.
                await Task.yield()
            }
        }
    }
}
