import DequeModule
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire
import NIOCore
import Synchronization

/// The changes of etcd as records, each under its own revision.
///
/// One watch covers all keys, so the events arrive in the order of the revisions, and those of one revision in the order
/// in which etcd numbered them.
final class SourceChanges {
    /// Why the changes cannot be followed from here on.
    struct Ended: Error {
        let reason: String
        /// Whether another snapshot may help.
        let isTemporary: Bool
    }

    /// The buffer for changes that arrive during the snapshot transfer. Beyond that etcd keeps the changes, which costs
    /// it more.
    private static let bufferBytes = 64 << 20

    private let responses = MessageQueue()
    private let stream: Task<Void, Never>
    /// The first revision that is certain to be complete.
    let first: Int64
    /// The newest change so far.
    private(set) var last: MoonraftMVCC.Revision
    /// False while etcd has sent only some fragments of a response.
    private(set) var isLastRevisionWhole = true
    private var skippedRevision: Int64 = 0
    private var leases: Set<Int64> = []

    /// - Parameter revision: the first one. All its changes are repeated, to count them.
    init(_ session: Session, from revision: Int64) {
        first = revision
        last = MoonraftMVCC.Revision(main: revision - 1, sub: 0)
        var configuration = session.channel.configuration
        configuration.streamWindowBytes = Self.bufferBytes
        // The member that has just responded comes first.
        configuration.endpoints.insert(contentsOf: session.channel.currentEndpoint.map { [$0] } ?? [], at: 0)
        let channel = ClusterChannel(configuration, logger: session.channel.logger)
        var create = Etcdserverpb_WatchCreateRequest()
        create.key = Data([0])
        create.rangeEnd = Data([0])
        create.startRevision = revision
        create.fragment = true
        var request = Etcdserverpb_WatchRequest()
        request.createRequest = create
        stream = Task { [responses, request] in
            do {
                try await channel.stream(.watch, request, .once(nil), receive: responses.add)
                responses.finish(throwing: CallError(.unavailable, "etcd closed the watch"))
            } catch {
                responses.finish(throwing: error)
            }
        }
    }

    deinit { stream.cancel() }

    /// Leaves out the revisions that a snapshot has provided.
    func skip(through revision: Int64) { skippedRevision = revision }

    /// The leases of the keys that have been collected since the last call.
    func takeLeases() -> Set<Int64> { exchange(&leases, with: []) }

    /// Adds what has arrived to the batch, until it is full or nothing arrives for `timeout`.
    func collect(into batch: inout RecordBatch, timeout: Duration) async throws {
        var patience = timeout
        while !batch.isFull, let response = try await responses.next(timeout: patience) {
            try response.withUnsafeReadableBytes { try take($0, &batch) }
            patience = .milliseconds(1)
        }
    }

    /// WatchResponse {4 canceled, 5 compact_revision, 6 cancel_reason, 7 fragment, 11 events* {1 type, 2 kv}}.
    private func take(_ response: UnsafeRawBufferPointer, _ batch: inout RecordBatch) throws {
        var reader = ProtoReader(response)
        var isCanceled = false
        var compacted: Int64 = 0
        var reason = ""
        isLastRevisionWhole = true
        while let tag = try reader.next() {
            switch tag.field {
            case 4: isCanceled = try reader.bool(tag)
            case 5: compacted = try reader.int64(tag)
            case 6: reason = String(decoding: try reader.slice(tag), as: UTF8.self)
            case 7: isLastRevisionWhole = try !reader.bool(tag)
            case 11: try takeEvent(try reader.slice(tag), &batch)
            default: try reader.skip(tag)
            }
        }
        if compacted > 0 {
            throw Ended(reason: "etcd has compacted its history up to revision \(compacted)", isTemporary: true)
        }
        if isCanceled { throw Ended(reason: "etcd ended the watch: \(reason)", isTemporary: false) }
    }

    private func takeEvent(_ event: UnsafeRawBufferPointer, _ batch: inout RecordBatch) throws {
        var reader = ProtoReader(event)
        var isDelete = false
        var record = UnsafeRawBufferPointer(start: nil, count: 0)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: isDelete = try reader.uint64(tag) == 1
            case 2: record = try reader.slice(tag)
            default: try reader.skip(tag)
            }
        }
        let view = try KeyValueView(record)
        // Every revision has a change. Those of the first one may have been compacted.
        guard view.modRevision <= max(last.main, first) + 1 else {
            throw Ended(
                reason: "etcd has left out what came between revisions \(last.main) and \(view.modRevision)",
                isTemporary: true)
        }
        last = MoonraftMVCC.Revision(main: view.modRevision, sub: view.modRevision == last.main ? last.sub + 1 : 0)
        guard last.main > skippedRevision else { return }
        if view.lease != 0 { leases.insert(view.lease) }
        RevisionKey(main: last.main, sub: last.sub, isTombstone: isDelete).withBytes { key in
            guard isDelete else { return batch.add(key, record) }
            // etcd stores only the key of a deleted pair.
            var tombstone = ByteWriter(capacity: view.key.count + 8)
            tombstone.data(1, view.key)
            tombstone.bytes.withUnsafeBytes { batch.add(key, $0) }
        }
    }
}

/// Passes the messages of a stream from one task to another, which can wait for them with a timeout.
final class MessageQueue: Sendable {
    /// Beyond this, the messages wait in the stream's flow control window.
    private static let maxBytes = 1 << 20

    private struct State {
        var messages: Deque<ByteBuffer> = []
        var bytes = 0
        var end: (any Error)?
        var nextChange = OneShot<Void>()
    }

    private let state = Mutex(State())

    /// Waits while the queue is full.
    func add(_ message: ByteBuffer) async {
        change {
            $0.messages.append(message)
            $0.bytes += message.readableBytes
        }
        while let change = state.withLock({ $0.bytes > Self.maxBytes ? $0.nextChange : nil }) {
            if await change.wait() == nil { return }
        }
    }

    func finish(throwing error: any Error) { change { $0.end = error } }

    /// Nil if no message arrives in time. Throws the stream's error after its last message.
    func next(timeout: Duration) async throws -> ByteBuffer? {
        if let change = state.withLock({ $0.messages.isEmpty && $0.end == nil ? $0.nextChange : nil }) {
            await change.wait(until: .now + timeout)
        }
        var (message, end): (ByteBuffer?, (any Error)?)
        change {
            message = $0.messages.popFirst()
            end = $0.end
            $0.bytes -= message?.readableBytes ?? 0
        }
        if message == nil, let end { throw end }
        return message
    }

    private func change(_ body: (inout State) -> Void) {
        state.withLock { state in
            body(&state)
            defer { state.nextChange = OneShot() }
            return state.nextChange
        }.resolve(())
    }
}
