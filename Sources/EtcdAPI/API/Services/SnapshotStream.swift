// Maintenance.Snapshot: sends a copy of the backend in chunks of 32 KiB, then its SHA-256 digest (etcd
// api/v3rpc/maintenance.go). etcdctl writes the chunks to a file and checks the digest.
//
// The copy is an etcd database, so etcd's tools can use the file. A client that sends the header
// `moonraft-snapshot-format: moonraft` gets the backend's own file instead, which is made and restored faster.
//
// A separate thread makes the copy. It hands over a few chunks at a time and waits until the call can send
// more. So a slow client needs neither memory nor a file, and it delays nobody else.

import MoonraftBase
import MoonraftRPC
import MoonraftSnapshots
import MoonraftStateMachine
import NIOCore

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
