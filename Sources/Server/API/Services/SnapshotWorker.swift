// The thread that copies the backend for one client.

import MoonraftBackup
import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStorage
import Synchronization

/// Makes and reads one copy, on a thread that ends afterwards.
final class SnapshotWorker: Sendable {
    enum Output: Sendable {
        /// Encoded responses. The receiver calls ``response(_:)`` when it can take more.
        case chunks([[UInt8]])
        case ended(RPCStatus)
    }

    enum Response: Sendable { case more, stop }

    /// The maximum number of copies at a time. Each needs disk space and a thread.
    static let maxCopies = 4
    private static let chunkBytes = 32 << 10
    private static let chunksAtOnce = 32

    private let responses = Mailbox<Response>(capacity: 4)
    private let sharedCounters: SharedCounters
    private let directory: String
    private let format: BackendCopyFormat
    /// How long the client may take nothing. It would otherwise keep its copy and its place forever.
    private let timeout: Duration
    private let report: LogEventHandler
    private let scrub: @Sendable () -> Void
    private let output: @Sendable (Output) -> Void

    /// Returns nil if ``maxCopies`` copies are already in progress.
    init?(
        sharedCounters: SharedCounters, node: Node, format: BackendCopyFormat,
        output: @escaping @Sendable (Output) -> Void
    ) {
        guard sharedCounters.beginCopy(limit: Self.maxCopies) else { return nil }
        self.sharedCounters = sharedCounters
        directory = node.snapshotDirectory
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
        OwnedThread(name: "snapshot") { [self] in
            let status = run(backend)
            sharedCounters.endCopy()
            output(.ended(status))
        }.detach()
    }

    private func run(_ backend: Backend) -> RPCStatus {
        do {
            let start = Instant.now
            let copy = try BackendCopy(of: backend, in: directory, format: format)
            sharedCounters.copied(in: Instant.now - start)
            return try send(copy)
        } catch BackendCopyError.backend(let error) where error.isDamage {
            scrub()
            return RPCStatus(.dataLoss, "moonraft: \(error)")
        } catch let error as BackendCopyError {
            guard case .noRoom = error else { return RPCStatus(.internal, "\(error)") }
            return RPCStatus(.resourceExhausted, "moonraft: \(error)")
        } catch {
            return RPCStatus(.internal, "\(error)")
        }
    }

    private func send(_ copy: BackendCopy) throws -> RPCStatus {
        var sent: UInt64 = 0
        while sent < copy.byteCount {
            var messages: [[UInt8]] = []
            while messages.count < Self.chunksAtOnce, sent < copy.byteCount {
                let chunk = try copy.next(Self.chunkBytes)
                sent += UInt64(chunk.count)
                messages.append(Self.message(chunk, remaining: copy.byteCount - sent))
            }
            output(.chunks(messages))
            switch wait() {
            case .more: continue
            case .stop: return RPCStatus(.cancelled, "context canceled")
            case nil:
                let reason = "the client has stopped reading its snapshot (storage.reader-timeout)"
                report(.note(.warning, "a Snapshot call was ended: \(reason)"))
                return RPCStatus(.deadlineExceeded, "moonraft: \(reason)")
            }
        }
        output(.chunks([Self.message(copy.digest, remaining: 0)]))
        return .ok
    }

    /// SnapshotResponse {2 remaining_bytes, 3 blob, 4 version}. As in etcd, it has no header.
    private static func message(_ blob: [UInt8], remaining: UInt64) -> [UInt8] {
        var writer = ByteWriter(capacity: blob.count + 32)
        writer.uint64(2, remaining)
        blob.withUnsafeBytes { writer.data(3, $0) }
        writer.string(4, ProductVersion.storage)
        return writer.bytes
    }

    /// Returns nil after the timeout.
    private func wait() -> Response? {
        let deadline = Instant.now + timeout
        while Instant.now < deadline {
            var batch: [Response] = []
            responses.take(into: &batch, deadline: deadline)
            // `stop` takes precedence.
            if batch.contains(.stop) { return .stop }
            if let response = batch.first { return response }
        }
        return nil
    }
}
