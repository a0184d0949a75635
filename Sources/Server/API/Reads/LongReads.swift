// Queues long ranges for the range thread, and large ranges until their client has read earlier responses. So no range
// is rejected only because many arrive at once.

import MoonraftRPC
import MoonraftReplica
import NIOCore

/// The ranges of one event loop that are read on the range thread. Confined to that loop.
///
/// Each connection has its own queue, and the queues take turns. If a client requests 2,000 listings at once, another
/// client's listing waits for one of them, not for all. A queue pauses while its client has many responses to read. So
/// for a slow client, the loop holds small requests instead of large responses.
final class LongReads {
    private let context: LoopContext
    private let rangeThread: RangeThread
    private var lines: [ObjectIdentifier: ConnectionReadQueue] = [:]
    /// The queues whose next read may start. Paused queues are not included.
    private var ready = CircularBuffer<ConnectionReadQueue>()
    private var underWay = 0
    private var heldBytes = 0

    /// Two, so that the thread can read one range while the result of the other is returned.
    private static let maxUnderWay = 2
    /// The maximum number of bytes that the loop's waiting reads may hold. Further reads are rejected.
    private static let maxHeldBytes = 64 << 20

    init(_ context: LoopContext, _ rangeThread: RangeThread) {
        self.context = context
        self.rangeThread = rangeThread
    }

    /// Queues a range. The request is served when its turn comes.
    func add(_ message: [UInt8], _ request: Request) {
        guard let connection = request.call.connectionID else { return request.reject(.abandoned) }
        let line = lines[connection] ?? ConnectionReadQueue(connection)
        let read = WaitingRead(message, request, line, self)
        guard heldBytes + read.heldBytes <= Self.maxHeldBytes else { return request.reject(.tooManyRequests) }
        heldBytes += read.heldBytes
        request.call.handler = read
        line.reads.append(read)
        if lines.updateValue(line, forKey: connection) == nil { ready.append(line) }
        startNext()
    }

    private func startNext() {
        while underWay < Self.maxUnderWay, let line = ready.popFirst() {
            guard let read = line.first else { continue }
            guard read.call.hasRoom else {
                read.call.whenRoom { [weak self] in
                    self?.ready.append(line)
                    self?.startNext()
                }
                continue
            }
            line.reads.removeFirst()
            heldBytes -= read.heldBytes
            read.call.handler = nil
            forgetIfEmpty(line)
            if line.first != nil { ready.append(line) }
            start(read)
        }
    }

    private func start(_ read: WaitingRead) {
        underWay += 1
        let begun = context.loop.now
        let message = read.message
        let inParts = read.call.takesParts
        rangeThread.read(context) { [context] store, reader in
            try RangeResponse(to: message, inParts: inParts, context, store, reader)
        } then: { [self] outcome in
            underWay -= 1
            func about(keys: Int64 = 0, responseBytes: Int = 0) -> SlowRequest {
                var about = read.message.withUnsafeBytes {
                    SlowRequest(range: $0, keys: keys, responseBytes: responseBytes)
                }
                about.steps.confirm = Duration(begun - read.call.arrivedAt)
                about.steps.read = Duration(context.loop.now - begun)
                return about
            }
            do {
                let response = try outcome.get()
                try read.message.withUnsafeBytes { try read.request.checkRead(.range, $0) }
                read.request.respond(about: about(keys: response.result.count, responseBytes: response.length)) {
                    guard let rest = response.rest else { return read.call.respond(response.start, hadRoom: true) }
                    RangeResponseSender.send(response, rest, to: read.call, context, rangeThread)
                }
            } catch {
                read.request.reject(RPCStatus(error), about: about())
            }
            startNext()
        }
    }

    /// Called when a call ends before its turn.
    fileprivate func abandoned(_ read: WaitingRead) {
        heldBytes -= read.heldBytes
        read.line.abandonedOne()
        forgetIfEmpty(read.line)
        read.request.reject(.abandoned, about: read.message.withUnsafeBytes { SlowRequest(range: $0) })
    }

    /// Forgets an empty queue. It may still be in `ready`. The next read of its connection creates a new queue.
    private func forgetIfEmpty(_ line: ConnectionReadQueue) {
        if line.first == nil && lines[line.connection] === line { lines[line.connection] = nil }
    }
}

/// The waiting reads of one connection, oldest first.
private final class ConnectionReadQueue {
    let connection: ObjectIdentifier
    var reads = CircularBuffer<WaitingRead>()
    /// Reads in this queue whose calls have ended.
    private var abandoned = 0

    init(_ connection: ObjectIdentifier) { self.connection = connection }

    /// The first read whose call is still open.
    var first: WaitingRead? {
        while let first = reads.first {
            if !first.isAbandoned { return first }
            reads.removeFirst()
            abandoned -= 1
        }
        return nil
    }

    /// Counts an abandoned read. Abandoned reads are removed together once they are the majority.
    func abandonedOne() {
        abandoned += 1
        guard abandoned > reads.count / 2 else { return }
        reads.removeAll { $0.isAbandoned }
        abandoned = 0
    }
}

/// A range that waits. It is notified if its call ends before its turn.
private final class WaitingRead: CallHandler {
    let message: [UInt8]
    let request: Request
    let line: ConnectionReadQueue
    private(set) var isAbandoned = false
    private unowned let owner: LongReads

    init(_ message: [UInt8], _ request: Request, _ line: ConnectionReadQueue, _ owner: LongReads) {
        self.message = message
        self.request = request
        self.line = line
        self.owner = owner
    }

    var call: ServerCall { request.call }

    /// The request, and the approximate size of its call.
    var heldBytes: Int { message.count + 1024 }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {}

    func closed(_ call: ServerCall) {
        isAbandoned = true
        owner.abandoned(self)
    }
}
