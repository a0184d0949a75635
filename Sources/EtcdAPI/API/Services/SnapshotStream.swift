// Maintenance.Snapshot: sends a copy of the backend in chunks of 32 KiB, then its SHA-256 digest (etcd
// api/v3rpc/maintenance.go). etcdctl writes the chunks to a file and checks the digest.
//
// The copy is an etcd database, so etcd's tools can use the file. A client that sends the header
// `moonraft-snapshot-format: moonraft` gets the backend's own file instead, which is made and restored faster.
//
// A separate thread makes the copy. It hands over a few chunks at a time and waits until the call can send
// more. So a slow client needs neither memory nor a file, and it delays nobody else.

import MoonraftBase
import MoonraftBolt
import MoonraftDisk
import MoonraftKVCodec
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import NIOCore
import Synchronization

/// One Snapshot call. Confined to its loop.
final class SnapshotStream: CallHandler {
    private let path: RequestPath
    private var context: LoopContext { path.context }
    private var hasRequest = false
    private var format = BackendCopyFormat.etcd
    private var worker: SnapshotWorker?
    private var trail: AuditTrail?
    /// Nil if authentication was off.
    private var caller: Caller?
    /// Whether the worker waits for permission to send more chunks.
    private var isResponsePending = false

    private static let formatHeader: StaticString = "moonraft-snapshot-format"

    init(_ path: RequestPath) { self.path = path }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        guard !hasRequest else { return }
        hasRequest = true
        if let name = call.metadata.string(Self.formatHeader) {
            guard let chosen = BackendCopyFormat(rawValue: name) else {
                return reject(call, RPCStatus(.invalidArgument, "moonraft: there is no snapshot format \"\(name)\""))
            }
            format = chosen
        }
        guard path.needsAdmission(.snapshot) else { return begin(call) }
        path.admit(call, .snapshot, message) { [self] request, rejection, _ in
            trail = request.trail
            caller = request.caller
            if let rejection { reject(call, rejection) } else { begin(call) }
        }
    }

    /// A leader first catches up with what distant followers have acknowledged. If that fails, a snapshot is needed all the more.
    private func begin(_ call: ServerCall) {
        let isLeader = context.status.leader.load(ordering: .relaxed) == context.node.memberID.rawValue
        guard isLeader, !context.isReadable(serializable: false) else { return commit(call) }
        context.whenReadIndexIsApplied(timeout: context.options.leaderWait) { [self] _ in commit(call) }
    }

    /// Commits the backend first, as etcd does, so that the snapshot contains all applied writes.
    private func commit(_ call: ServerCall) {
        let query = PendingQuery<Void>(loopIndex: context.loop.index) { [self] response in
            switch response {
            case .success: copy(call)
            case .failure(let error): reject(call, RPCStatus(error))
            }
        }
        if !context.node.commitToBackend(query) { reject(call, .tooManyRequests) }
    }

    private func reject(_ call: ServerCall, _ status: RPCStatus) {
        call.finish(trail?.shown(status, on: call) ?? status)
        completed(status)
    }

    private func copy(_ call: ServerCall) {
        guard call.isOpen else { return completed(.abandoned) }
        let back = LoopContinuation(on: context.loop) { [self] (output: SnapshotWorker.Output) in take(output, call) }
        let loop = context.loop
        let worker = SnapshotWorker(
            sharedCounters: context.sharedCounters, node: context.node, format: format,
            quotaBytes: context.options.quotaBytes
        ) { output in
            loop.eventLoop.execute { loop.batch { back.body(output) } }
        }
        // Only the backend's thread may use the backend. It finishes waiting commits first.
        guard let worker, context.node.onBackend({ worker.start($0) }) else {
            worker?.giveUp()
            return reject(call, .tooManyRequests)
        }
        self.worker = worker
    }

    private func take(_ output: SnapshotWorker.Output, _ call: ServerCall) {
        guard worker != nil else { return }
        switch output {
        case .chunks(let messages):
            // A slow client can keep the stream open for long after its access has ended.
            if let status = endedAccess { return reject(call, status) }
            for message in messages { call.send(message) }
            isResponsePending = true
            writable(call)
        case .ended(let status):
            worker = nil
            call.finish(status)
            completed(status)
        }
    }

    private var endedAccess: RPCStatus? {
        guard let caller, path.access.isAuthEnabled else { return nil }
        guard let user = path.access.user(caller) else { return .invalidToken }
        return user.rejection(.snapshot, UnsafeRawBufferPointer(start: nil, count: 0))
    }

    func writable(_ call: ServerCall) {
        guard isResponsePending, call.isOpen, call.isWritable else { return }
        isResponsePending = false
        worker?.respond(.more)
    }

    func closed(_ call: ServerCall) {
        worker?.respond(.stop)
        worker = nil
        completed(.abandoned)
    }

    private func completed(_ status: RPCStatus) {
        trail?.completed(status)
        trail = nil
    }
}

// The thread that copies the backend for one client.

/// Makes and reads one copy, on a thread that ends afterwards.
final class SnapshotWorker: Sendable {
    enum Output: Sendable {
        /// Encoded responses. The receiver calls ``respond(_:)`` when it can take more.
        case chunks([[UInt8]])
        case ended(RPCStatus)
    }

    enum Response: Sendable { case more, stop, overrun }

    /// The maximum number of copies at a time. Each needs a thread, and keeps the database from reusing pages.
    static let maxCopies = 4
    private static let chunkBytes = 32 << 10
    private static let pool = CachedThreadPool(name: "snapshot", nice: OwnedThread.bulkNice)

    private let responses = Mailbox<Response>(capacity: 4)
    private let sharedCounters: SharedCounters
    private let pacer: BackgroundPacer
    private let quotaBytes: Int64?
    private let format: BackendCopyFormat
    /// How long the client may take nothing. It would otherwise keep its place forever.
    private let timeout: Duration
    private let report: LogEventHandler
    private let scrub: @Sendable () -> Void
    private let output: @Sendable (Output) -> Void

    /// Returns nil if ``maxCopies`` copies are already in progress.
    init?(
        sharedCounters: SharedCounters, node: Node, format: BackendCopyFormat, quotaBytes: Int64?,
        output: @escaping @Sendable (Output) -> Void
    ) {
        guard sharedCounters.beginCopy(limit: Self.maxCopies) else { return nil }
        self.sharedCounters = sharedCounters
        pacer = node.status.background
        self.quotaBytes = quotaBytes
        timeout = node.options.backend.readerTimeout
        report = node.report
        scrub = { node.scrubNow() }
        self.format = format
        self.output = output
    }

    /// Called on the call's event loop.
    func respond(_ response: Response) { responses.post(response) }

    /// Must be called if `start` will not be.
    func giveUp() { sharedCounters.endCopy() }

    func start(_ backend: Backend) {
        Self.pool.submit { [self] in
            let status = run(backend)
            sharedCounters.endCopy()
            output(.ended(status))
        }
    }

    private func run(_ backend: Backend) -> RPCStatus {
        let start = Instant.now
        let copy = BackendCopy(of: backend, pacer: pacer) { [responses] in responses.post(.overrun) }
        var ending: RPCStatus?
        var hasSent = false
        do throws(BackendError) {
            let (byteCount, digest) = try copy.run(format) { [self] chunk, remaining throws(DiskError) in
                // The next chunk is made while the loop sends the last one.
                if hasSent { ending = waitForClient() }
                if ending != nil { throw DiskError(.read, path: backend.path, .snapshotTooOld) }
                hasSent = true
                output(.chunks(Self.messages(chunk, remaining: remaining)))
            }
            sharedCounters.copied(in: Instant.now - start)
            if format == .etcd, let text = quotaWarning(forExportOf: byteCount, quotaBytes: quotaBytes) {
                report(.note(.warning, text))
            }
            output(.chunks([digest.withUnsafeBytes { Self.message($0, remaining: 0) }]))
            return .ok
        } catch {
            if let ending { return ending }
            if case .disk(let error) = error, error.reason == .snapshotTooOld { return Self.overrun }
            guard error.isDamage else { return RPCStatus(.internal, "\(error)") }
            scrub()
            return RPCStatus(.dataLoss, "moonraft: \(error)")
        }
    }

    private static let overrun = RPCStatus(
        .deadlineExceeded,
        "moonraft: the snapshot was read too slowly: the database must reuse its pages (storage.reader-timeout)")

    /// Nil if the client takes more.
    private func waitForClient() -> RPCStatus? {
        switch wait() {
        case .more: return nil
        case .stop: return RPCStatus(.cancelled, "context canceled")
        case .overrun: return Self.overrun
        case nil:
            let reason = "the client has stopped reading its snapshot (storage.reader-timeout)"
            report(.note(.warning, "a Snapshot call was ended: \(reason)"))
            return RPCStatus(.deadlineExceeded, "moonraft: \(reason)")
        }
    }

    private static func messages(_ chunk: UnsafeRawBufferPointer, remaining: UInt64) -> [[UInt8]] {
        stride(from: 0, to: chunk.count, by: chunkBytes).map { start in
            let blob = chunk[start...].prefix(chunkBytes)
            return message(
                UnsafeRawBufferPointer(rebasing: blob), remaining: remaining + UInt64(chunk.count - blob.endIndex))
        }
    }

    /// SnapshotResponse {2 remaining_bytes, 3 blob, 4 version}. As in etcd, it has no header.
    private static func message(_ blob: UnsafeRawBufferPointer, remaining: UInt64) -> [UInt8] {
        var writer = ByteWriter(capacity: blob.count + 32)
        writer.uint64(2, remaining)
        writer.data(3, blob)
        writer.string(4, ProductVersion.storage)
        return writer.bytes
    }

    /// Returns nil after the timeout.
    private func wait() -> Response? {
        let deadline = Instant.now + timeout
        while Instant.now < deadline {
            var batch: [Response] = []
            responses.take(into: &batch, deadline: deadline)
            if let response = batch.first(where: { $0 != .more }) ?? batch.first { return response }
        }
        return nil
    }
}
