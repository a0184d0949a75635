import DequeModule
import NIOConcurrencyHelpers
import NIOCore

/// An open stream for code that may block, such as a command line tool or a test.
///
/// Messages that have not been received count towards the stream's flow control window, so the server stops sending
/// when it is full. Any thread may use it, and commands take effect in order.
package final class BlockingStream: Sendable {
    package enum Received: Sendable {
        case message([UInt8])
        /// The stream has ended. Every later call returns this again.
        case closed(RPCStatus, trailers: [(name: String, value: String)])
        /// Nothing arrived before the timeout.
        case timedOut
    }

    private final class Inbox: @unchecked Sendable {
        // Unchecked: `lock` guards `events`. Its value says whether there is something to receive.
        private let lock = ConditionLock(value: false)
        private var events: Deque<ClientStreamEvent> = []

        func add(_ event: ClientStreamEvent) {
            lock.lock()
            events.append(event)
            lock.unlock(withValue: true)
        }

        func take(timeout: TimeAmount) -> Received {
            guard lock.lock(whenValue: true, timeoutSeconds: Double(timeout.nanoseconds) / 1e9) else {
                return .timedOut
            }
            defer { lock.unlock(withValue: !events.isEmpty) }
            switch events[0] {
            case .message(let message):
                events.removeFirst()
                return .message(message)
            case .closed(let status, let trailers): return .closed(status, trailers: trailers)
            }
        }
    }

    private let inbox = Inbox()
    private let connection: ClientConnection
    private let call: NIOLoopBound<ClientCall>

    /// Opens the stream. Call it on the connection's event loop.
    init(_ connection: ClientConnection, path: String, metadata: [(String, String)], timeout: TimeAmount?) {
        self.connection = connection
        call = NIOLoopBound(ClientCall(consumesAtOnce: false, event: inbox.add), eventLoop: connection.eventLoop)
        connection.open(call.value, path: path, metadata: metadata, timeout: timeout)
    }

    /// Waits for the next message or the end of the stream, at most for `timeout`.
    package func receive(timeout: TimeAmount = .hours(24)) -> Received {
        let received = inbox.take(timeout: timeout)
        if case .message(let message) = received {
            let bytes = message.count + 5
            connection.eventLoop.execute { [self] in connection.consumed(call.value, bytes) }
        }
        return received
    }

    /// Queues one message.
    package func send(_ message: [UInt8]) {
        connection.eventLoop.execute { [self] in connection.send(call.value, message) }
    }

    /// Tells the server that no more messages follow.
    package func closeSend() {
        connection.eventLoop.execute { [self] in connection.finishSending(call.value) }
    }

    /// Cancels the call. It closes with Cancelled unless it has already ended.
    package func cancel() {
        connection.eventLoop.execute { [self] in call.value.fail(RPCStatus(.cancelled, "context canceled")) }
    }
}
