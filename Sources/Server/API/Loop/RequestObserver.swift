// Reports slow requests, one log line each, without values.

import MoonraftRPC
import MoonraftReplica
import NIOCore

/// Checks the finished calls of one event loop.
final class RequestObserver {
    private let logEvent: LogEventHandler
    private let slow: UInt64
    /// Whether to read the clock. The loop's cached time is precise enough unless the limit is very low.
    private let isFine: Bool
    private static let fineNanoseconds: UInt64 = 5_000_000
    private(set) var slowRequests: UInt64 = 0

    /// - Parameter slowNanoseconds: requests that take longer are reported; `.max` turns reports off.
    init(report: @escaping LogEventHandler, slowNanoseconds: UInt64) {
        logEvent = report
        slow = slowNanoseconds
        isFine = slowNanoseconds < Self.fineNanoseconds
    }

    /// Called once for each completed unary call, on its loop.
    ///
    /// - Parameter about: describes the request; evaluated only if it was slow.
    func finished(_ call: ServerCall, _ about: @autoclosure () -> SlowRequest = SlowRequest()) {
        let now = (isFine ? NIODeadline.now() : call.loop.now).uptimeNanoseconds
        let arrived = call.arrivedAt.uptimeNanoseconds
        let elapsed = now > arrived ? now - arrived : 0
        if elapsed > slow { report(call, elapsed, about()) }
    }

    private func report(_ call: ServerCall, _ nanoseconds: UInt64, _ about: SlowRequest) {
        guard let method = Method(call), method.flow == .unary, !method.waitsForOthers, !method.searchesAudit,
            !method.hashesPassword
        else {
            return
        }
        slowRequests &+= 1
        var request = about
        request.method = method.path
        request.client = call.peer.description
        request.status = "\(call.code)"
        request.took = nanoseconds
        logEvent(.slowRequest(request))
    }
}
