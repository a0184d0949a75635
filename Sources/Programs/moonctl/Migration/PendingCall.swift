import MoonraftRPC
import NIOCore

/// A call whose response has not been read yet.
typealias PendingCall = EventLoopFuture<Result<UnaryResponse, RPCStatus>>

extension EventLoopFuture<Result<UnaryResponse, RPCStatus>> {
    /// Blocks until the response is there.
    func response() throws(RPCStatus) -> [UInt8] {
        let result: Result<UnaryResponse, RPCStatus>
        do { result = try wait() } catch { throw RPCStatus(.unavailable, "\(error)") }
        return try result.get().message
    }
}
