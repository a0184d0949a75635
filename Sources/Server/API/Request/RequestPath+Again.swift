// Requests that arrive, or are applied, while the cluster changes its plugins.

import KVCodec
import NIOCore
import RPC

extension RequestPath {
    /// How long a request waits for the cluster's plugins on this member.
    private static let longestWait: UInt64 = 10_000_000_000
    private static let pause = TimeAmount.milliseconds(5)

    /// Calls `body` as soon as this member has the plugins that are in force. `body` gets an error if that takes too
    /// long.
    func whenCurrent(
        _ message: UnsafeRawBufferPointer, _ body: @escaping (RPCStatus?, UnsafeRawBufferPointer) -> Void
    ) {
        guard let gate, gate.isOutdated else { return body(nil, message) }
        if gate.engine.loadFailure.load(ordering: .relaxed) != .none { return body(.pluginsMissing, message) }
        let kept = message.array
        if context.heldBytes + kept.count > LoopContext.maximumHeldBytes { return body(.tooManyRequests, message) }
        context.heldBytes += kept.count
        wait(until: context.loop.now.uptimeNanoseconds &+ Self.longestWait) { [context] status in
            context.heldBytes -= kept.count
            kept.withUnsafeBytes { body(status, $0) }
        }
    }

    private func wait(until deadline: UInt64, _ body: @escaping (RPCStatus?) -> Void) {
        let loop = context.loop
        let again = LoopReturn { [self] (_: Void) in
            guard let gate, gate.isOutdated else { return body(nil) }
            if gate.engine.loadFailure.load(ordering: .relaxed) != .none || loop.now.uptimeNanoseconds > deadline {
                return body(.pluginsMissing)
            }
            wait(until: deadline, body)
        }
        loop.eventLoop.scheduleTask(in: Self.pause) { loop.batch { again.body(()) } }
    }

    /// Serves a unary request from its beginning, as soon as this member has the plugins that are in force.
    func serveAgain(_ call: ServerCall, _ message: UnsafeRawBufferPointer) {
        whenCurrent(message) { [self] status, message in
            guard call.isOpen else { return }
            if let status { return call.finish(status) }
            guard let method = Method(call), case .unary(let handler) = handlers[method.rawValue] else {
                preconditionFailure("a call that is not unary was to be served again")
            }
            handler(call, message)
        }
    }
}

extension RPCStatus {
    static let pluginsMissing = RPCStatus(
        .unavailable, "moonraft: this member has not loaded the plugins of the cluster; see its log")
}
