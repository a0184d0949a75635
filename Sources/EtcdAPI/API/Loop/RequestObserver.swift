// Reports slow requests, without values: one log line each.

import MoonraftBase
import MoonraftMVCC
import MoonraftRPC
import MoonraftReplica
import MoonraftThreads
import NIOCore

/// A request that is examined for repetition. Its bytes are valid only during the call that passes it.
package enum RequestSample {
    case read(UnsafeRawBufferPointer)
    case write(EventBatch)
    /// A transaction that has written nothing, because its comparisons did not hold.
    case failedTxn([UInt8])
    case watch(key: [UInt8])
}

/// Learns of the failed and the slow calls of one event loop. Of the quick, successful ones it gets only a sample.
package protocol TroubleObserver: OutcomeObserver {
    /// A request has failed while its stream stays open.
    func failed(_ call: ServerCall, _ status: RPCStatus)
    /// A unary call has taken longer than ``RequestObserver/floor``.
    func exceededFloor(_ call: ServerCall, took: TimeAmount, key: [UInt8])
    /// A plugin has warned the client in a trailer.
    func warned(_ call: ServerCall, _ warning: String)
    /// The client has renewed a lease that had ended.
    func renewedTooLate(_ call: ServerCall, lease: Int64)
    /// Called while ``RequestObserver/sampleBudget`` lasts.
    func examine(_ sample: RequestSample, of call: ServerCall)
}

/// The ``ServerCall/userState`` of a login. A wrong password counts for this user, and not for the connection.
package final class LoginAttempt {
    package let user: String

    init(user: String) { self.user = user }
}

/// Checks the finished calls of one event loop.
package final class RequestObserver {
    /// The loop owns it.
    package weak var trouble: (any TroubleObserver)?
    /// `trouble` learns of the calls that take longer.
    package var floor = TimeAmount.nanoseconds(.max)
    /// `trouble` grants and spends it, so the cost of sampling does not grow with the load.
    package var sampleBudget = 0
    /// The requests that were not examined for lack of budget.
    package var skippedSamples = 0
    private let logEvent: LogEventHandler
    private let slow: TimeAmount
    /// Whether to read the clock. The loop's cached time is precise enough unless the limit is very low.
    private let isFine: Bool
    private static let fineTime: Duration = .milliseconds(5)
    private(set) var slowRequests: UInt64 = 0

    /// Reports show this much of a key.
    package static let maxKeyBytes = 256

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
        guard elapsed > min(slow, floor) else { return }
        let method = Method(call)
        guard method.flow == .unary, !method.waitsForOthers, !method.asksAllMembers, !method.hashesPassword
        else { return }
        let about = about()
        if elapsed > slow { report(call, method, elapsed, about) }
        if elapsed > floor { trouble?.exceededFloor(call, took: elapsed, key: about.key) }
    }

    func offer(_ sample: @autoclosure () -> RequestSample, of call: ServerCall) {
        if sampleBudget > 0 { trouble?.examine(sample(), of: call) } else { skippedSamples &+= 1 }
    }

    /// Sends the warnings of plugins to the client.
    func warn(_ call: ServerCall, _ warnings: [String]) {
        guard let first = warnings.first else { return }
        call.addTrailers(warnings.map { (Trailer.warning, $0) })
        trouble?.warned(call, first)
    }

    /// Whether a call that ends now would be among the slowest.
    func isAmongSlowest(_ call: ServerCall) -> Bool { call.loop.now - call.arrivedAt > floor }

    private func report(_ call: ServerCall, _ method: Method, _ took: TimeAmount, _ about: SlowRequest) {
        slowRequests &+= 1
        var request = about
        request.method = method.path
        request.client = call.peer.description
        request.status = "\(call.code)"
        request.took = Duration(took)
        logEvent(.slowRequest(request))
    }
}

/// Decides which calls of an event loop are traced. Confined to that loop.
package protocol CallTracer: AnyObject {
    /// - Returns: nil unless the call is sampled.
    func beginTrace(of call: ServerCall, _ method: Method) -> (any CallTrace)?
}

/// Collects the spans of a sampled call. No span names a key, a value or the message of an error, which may quote them.
package protocol CallTrace: CallObserver {
    /// The id in hexadecimal digits.
    var id: String { get }
    /// When the latest step has ended, or the call has arrived.
    var lastEnd: Instant { get }

    func addSpan(_ name: String, from start: Instant, to end: Instant, _ attributes: [(String, String)])
    /// Adds an attribute to the span of the whole call.
    func note(_ name: String, _ number: Int64)
}

extension ServerCall {
    /// Nil unless the call is sampled.
    var trace: (any CallTrace)? { observer.flatMap { $0 as? any CallTrace } }

    /// Counts a step for the list of the slowest calls, and makes it a span if the call is sampled.
    func spent(_ step: CallStep, from start: Instant, to end: Instant) {
        steps.add(step, nanoseconds: Int64(truncatingIfNeeded: end.nanoseconds &- start.nanoseconds))
        trace?.addSpan(step.name, from: start, to: end, [])
    }

    /// The time of the loop's current event. It needs no clock unless the call is sampled.
    var now: Instant { observer == nil ? Instant(loop.now) : .now }
}
