// Reports slow requests, one log line each, without values.

import MoonraftRPC
import MoonraftReplica
import NIOCore

/// Checks the finished calls of one event loop.
final class RequestObserver {
    private let logEvent: LogEventHandler
    private let slow: TimeAmount
    /// Whether to read the clock. The loop's cached time is precise enough unless the limit is very low.
    private let isFine: Bool
    private static let fineTime: Duration = .milliseconds(5)
    private(set) var slowRequests: UInt64 = 0

    /// - Parameter slowTime: requests that take longer are reported; `.never` turns reports off.
    init(report: @escaping LogEventHandler, slowTime: Duration) {
        logEvent = report
        slow = TimeAmount(slowTime)
        isFine = slowTime < Self.fineTime
    }

    /// Called once for each completed unary call, on its loop.
    ///
    /// - Parameter about: describes the request; evaluated only if it was slow.
    func finished(_ call: ServerCall, _ about: @autoclosure () -> SlowRequest = SlowRequest()) {
        let elapsed = (isFine ? NIODeadline.now() : call.loop.now) - call.arrivedAt
        if elapsed > slow { report(call, elapsed, about()) }
    }

    private func report(_ call: ServerCall, _ took: TimeAmount, _ about: SlowRequest) {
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
        request.took = Duration(took)
        logEvent(.slowRequest(request))
    }
}
