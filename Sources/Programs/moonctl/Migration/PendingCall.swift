import MoonraftRPC
import NIOCore

/// A call whose response has not been read yet.
typealias PendingCall = EventLoopFuture<Result<UnaryReply, RPCStatus>>

extension EventLoopFuture<Result<UnaryReply, RPCStatus>> {
    /// Blocks until the response is there.
    func reply() throws(RPCStatus) -> [UInt8] {
        let result: Result<UnaryReply, RPCStatus>
        do { result = try wait() } catch { throw RPCStatus(.unavailable, "\(error)") }
        return try result.get().message
    }
}
