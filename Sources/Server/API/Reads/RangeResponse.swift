// The response to a long range. A large one is read from its pinned revision while the client receives it, so it needs
// the memory of a few parts, whatever its size.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRPC
import NIOCore

/// A response whose length is known, with the bytes that have been read so far.
struct RangeResponse {
    /// Large enough to make the change of threads cheap, and small enough to stay in the processor's cache.
    static let partBytes = 512 << 10

    /// The header, and the first keys. Without a `rest`, it is the whole message.
    private(set) var start: [UInt8]
    private(set) var rest: RangeCursor?
    let length: Int
    let result: RangeResult

    /// Begins to read a range. Call it on the range thread.
    ///
    /// - Parameter inParts: whether the call can take a response in parts.
    init(
        to message: [UInt8], inParts: Bool, _ context: LoopContext, _ store: MVCCStore, _ reader: RecordReader
    ) throws {
        let cursor = try message.withUnsafeBytes { try RangeCursor(RangeQuery(try RangeRequestView($0)), in: store) }
        var writer = ByteWriter()
        context.header.append(to: &writer, revision: cursor.storeRevision, term: context.term)
        try cursor.read(upTo: Self.partBytes, reader: reader, into: &writer)
        // Damage can be reported properly only before the response begins. So a repeated call gets its error.
        let isDamaged = context.status.isDamaged.load(ordering: .relaxed)
        let (restBytes, result) = try cursor.measure(reader: reader, verifiesRecords: isDamaged)
        self.result = result
        length = writer.count + restBytes + ByteWriter.encode(result.appendEnd).count
        guard length <= context.options.maxResponseBytes else {
            throw RPCStatus.tooLarge(length, context.options.maxResponseBytes)
        }
        if !inParts {
            writer.bytes.reserveCapacity(length)
            try cursor.read(upTo: .max, reader: reader, into: &writer)
        }
        if cursor.isAtEnd { result.appendEnd(to: &writer) } else { rest = cursor }
        start = writer.bytes
    }
}

extension RangeResult {
    /// Appends the fields of a RangeResponse that follow its keys.
    func appendEnd(to writer: inout ByteWriter) {
        writer.bool(3, more)
        writer.int64(4, count)
    }
}

/// Sends the rest of a response as fast as the client reads it. Confined to its loop.
final class RangeResponseSender: CallHandler {
    private static let compactionCheckInterval = TimeAmount.seconds(1)

    private let context: LoopContext
    private let rangeThread: RangeThread
    private let revision: Int64
    private let result: RangeResult
    /// Nil while the range thread reads, and after the end.
    private var cursor: RangeCursor?
    private var compactionCheck: Scheduled<Void>?
    /// The time at which this response has delayed a compaction for too long.
    private var compactionDeadline: NIODeadline?

    /// Begins the response.
    static func send(
        _ response: RangeResponse, _ rest: RangeCursor, to call: ServerCall, _ context: LoopContext,
        _ rangeThread: RangeThread
    ) {
        guard call.isOpen else { return }
        let sender = RangeResponseSender(rest, response.result, context, rangeThread)
        call.handler = sender
        call.beginResponse(length: response.length, holding: rest.memoryBytes + RangeResponse.partBytes)
        call.send(part: response.start)
        sender.scheduleCompactionCheck(call)
        sender.writable(call)
    }

    private init(_ cursor: RangeCursor, _ result: RangeResult, _ context: LoopContext, _ rangeThread: RangeThread) {
        self.cursor = cursor
        self.result = result
        self.context = context
        self.rangeThread = rangeThread
        revision = cursor.revision
    }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {}

    func writable(_ call: ServerCall) {
        guard call.isOpen, call.isWritable, let cursor = cursor.take() else { return }
        rangeThread.read(context) { [result] _, reader in
            var part = ByteWriter(capacity: RangeResponse.partBytes + RangeResponse.partBytes / 8)
            try cursor.read(upTo: RangeResponse.partBytes, reader: reader, into: &part)
            if cursor.isAtEnd { result.appendEnd(to: &part) }
            return part.bytes
        } then: { [self] outcome in
            switch outcome {
            case .failure(let status): call.finish(context.shown(status))
            case .success(let part):
                call.send(part: part)
                if cursor.isAtEnd { return call.finish(.ok) }
                if call.isOpen { self.cursor = cursor }
                writable(call)
            }
        }
    }

    func closed(_ call: ServerCall) {
        compactionCheck.take()?.cancel()
        cursor = nil
    }

    private func scheduleCompactionCheck(_ call: ServerCall) {
        compactionCheck = context.loop.eventLoop.assumeIsolated().scheduleTask(in: Self.compactionCheckInterval) {
            [self] in
            // A call that was reset is not closed before its socket takes the reset.
            guard call.isOpen else { return cursor = nil }
            scheduleCompactionCheck(call)
            if context.node.store.compactRevision > revision { context.loop.batch { delayedCompaction(call) } }
        }
    }

    /// A client that reads slowly must not keep old versions forever.
    private func delayedCompaction(_ call: ServerCall) {
        let now = context.loop.eventLoop.now
        let timeout = TimeAmount(context.node.options.backend.readerTimeout)
        let deadline = compactionDeadline ?? now + timeout
        compactionDeadline = deadline
        guard now >= deadline else { return }
        let reason = "its client reads too slowly, and a compaction waits for it (storage.reader-timeout)"
        context.node.report(.note(.warning, "a Range call of \(call.peer) was ended: \(reason)"))
        call.finish(RPCStatus(.unavailable, "moonraft: \(reason)"))
        cursor = nil
    }
}
