// The response to a long range or read-only transaction. A large one is read from its pinned revision while the client receives it, so it needs
// the memory of a few parts, whatever its size.

import DequeModule
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRPC
import MoonraftStateMachine
import NIOCore

/// The part of a response that has not been read yet. One thread at a time may use it.
final class UnreadResponse {
    /// The keys of one range, between the bytes that are known already.
    struct Section {
        var head: [UInt8] = []
        let cursor: RangeCursor
        let result: RangeResult
    }

    private var sections: Deque<Section>
    /// The lowest revision that is pinned.
    let revision: Int64

    init(_ sections: [Section]) {
        self.sections = Deque(sections)
        revision = sections.map(\.cursor.revision).min() ?? .max
    }

    var isAtEnd: Bool { sections.isEmpty }

    /// Appends the next fields, until `writer` holds `bytes` bytes or the response ends.
    func read(upTo bytes: Int, reader: RecordReader, into writer: inout ByteWriter) throws(MVCCError) {
        while writer.count < bytes, let section = sections.first {
            writer.raw(exchange(&sections[0].head, with: []))
            try section.cursor.read(upTo: bytes, reader: reader, into: &writer)
            guard section.cursor.isAtEnd else { return }
            section.result.appendEnd(to: &writer)
            sections.removeFirst()
        }
    }
}

/// The response to a range or a read-only transaction. Its length is known, and its first part has been read.
struct RangeResponse {
    /// Large enough to make the change of threads cheap, and small enough to stay in the processor's cache.
    static let partBytes = 512 << 10

    /// The header, and the first keys. Without a `rest`, it is the whole message.
    private(set) var start: [UInt8] = []
    private(set) var rest: UnreadResponse?
    private(set) var length = 0
    /// The keys in its ranges.
    private(set) var keyCount: Int64 = 0
    /// Whether the comparisons of a transaction hold.
    private(set) var succeeded = true
    /// The most memory in which one of its ranges sorts.
    private(set) var sortBytes = 0

    /// Begins to read. Call it on the range thread.
    ///
    /// - Parameter inParts: whether the call can take a response in parts.
    init(
        to method: Method, _ message: [UInt8], inParts: Bool, _ context: LoopContext, _ store: MVCCStore,
        _ reader: RecordReader
    ) throws {
        var writer = ByteWriter()
        let options = context.options
        let sections = try message.withUnsafeBytes { message in
            method == .txn
                ? try open(try TxnRequestView(message), context, store, reader, &writer)
                : [try open(try RangeRequestView(message), context, store, reader, &writer)]
        }
        length += writer.count
        guard length <= options.maxResponseBytes else { throw RPCStatus.tooLarge(length, options.maxResponseBytes) }
        if !inParts {
            guard length <= options.maxBuiltResponseBytes else {
                throw RPCStatus.responseBeyondMemory(options.maxBuiltResponseBytes)
            }
            writer.bytes.reserveCapacity(length)
        }
        let unread = UnreadResponse(sections)
        // A range that has just filled the first part may lack only its last fields.
        try unread.read(upTo: inParts ? max(Self.partBytes, writer.count + 1) : .max, reader: reader, into: &writer)
        if !unread.isAtEnd { rest = unread }
        start = writer.bytes
    }

    private mutating func open(
        _ range: RangeRequestView, _ context: LoopContext, _ store: MVCCStore, _ reader: RecordReader,
        _ writer: inout ByteWriter
    ) throws -> UnreadResponse.Section {
        let cursor = try RangeCursor(RangeQuery(range), in: store)
        context.header.append(to: &writer, revision: cursor.storeRevision, term: context.term)
        // Reading comes first, so that measuring need not sort the keys too.
        try cursor.read(upTo: Self.partBytes, reader: reader, into: &writer)
        return UnreadResponse.Section(cursor: cursor, result: try measure(cursor, context, reader).result)
    }

    private mutating func open(
        _ txn: TxnRequestView, _ context: LoopContext, _ store: MVCCStore, _ reader: RecordReader,
        _ writer: inout ByteWriter
    ) throws -> [UnreadResponse.Section] {
        let branch = try TxnReader.open(txn, store: store, reader: reader)
        succeeded = branch.succeeded
        context.header.append(to: &writer, revision: branch.revision, term: context.term)
        writer.bool(2, succeeded)
        return try branch.ranges.map { cursor in
            let (bytes, result) = try measure(cursor, context, reader)
            let head = ByteWriter.encode { $0.beginRangeResponse(revision: branch.revision, length: bytes) }
            length += head.count
            return UnreadResponse.Section(head: head, cursor: cursor, result: result)
        }
    }

    /// Adds what is left of a range to the length.
    private mutating func measure(_ cursor: RangeCursor, _ context: LoopContext, _ reader: RecordReader) throws
        -> (bytes: Int, result: RangeResult)
    {
        // Damage can be reported properly only before the response begins. So a repeated call gets its error.
        let isDamaged = context.status.isDamaged.load(ordering: .relaxed)
        let (keyBytes, result) = try cursor.measure(reader: reader, verifiesRecords: isDamaged)
        let bytes = keyBytes + ByteWriter.encode(result.appendEnd).count
        length += bytes
        keyCount += result.count
        sortBytes = max(sortBytes, cursor.memoryBytes)
        return (bytes, result)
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
    private let reads: LongReads
    private let revision: Int64
    /// Nil while the range thread reads, and after the end.
    private var rest: UnreadResponse?
    private var compactionCheck: Scheduled<Void>?
    /// The time at which this response has delayed a compaction for too long.
    private var compactionDeadline: NIODeadline?

    /// Sends a response, or begins to.
    static func send(_ response: RangeResponse, to call: ServerCall, _ reads: LongReads) {
        guard let rest = response.rest else { return call.respond(response.start, hadRoom: true) }
        guard call.isOpen else { return }
        let sender = RangeResponseSender(rest, reads)
        call.handler = sender
        call.beginResponse(length: response.length, holding: response.sortBytes + RangeResponse.partBytes)
        call.send(part: response.start)
        sender.scheduleCompactionCheck(call)
        sender.writable(call)
    }

    private init(_ rest: UnreadResponse, _ reads: LongReads) {
        self.rest = rest
        self.reads = reads
        context = reads.context
        revision = rest.revision
    }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {}

    func writable(_ call: ServerCall) {
        guard call.isOpen, call.isWritable, let rest = rest.take() else { return }
        reads.addPart(call) { _, reader in
            var part = ByteWriter(capacity: RangeResponse.partBytes + RangeResponse.partBytes / 8)
            try rest.read(upTo: RangeResponse.partBytes, reader: reader, into: &part)
            return part.bytes
        } then: { [self] outcome in
            switch outcome {
            case .failure(let status): call.finish(context.shown(status))
            case .success(let part):
                call.send(part: part)
                if rest.isAtEnd { return call.finish(.ok) }
                if call.isOpen { self.rest = rest }
                writable(call)
            }
        }
    }

    func closed(_ call: ServerCall) {
        compactionCheck.take()?.cancel()
        rest = nil
    }

    private func scheduleCompactionCheck(_ call: ServerCall) {
        compactionCheck = context.loop.eventLoop.assumeIsolated().scheduleTask(in: Self.compactionCheckInterval) {
            [self] in
            // A call that was reset is not closed before its socket takes the reset.
            guard call.isOpen else { return rest = nil }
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
        rest = nil
    }
}
