// One Watch stream: creates and cancels watchers and sends their events (etcd api/v3rpc/watch.go).

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

/// The watchers of one stream, and the responses to its client. Confined to its loop.
final class WatchStream: CallHandler, WatcherStream {
    private let context: LoopContext
    private let hub: WatchHub
    private let path: RequestPath
    private let call: ServerCall
    private var watchers: [Int64: Watcher] = [:]
    /// Ids of watchers that a compaction ended. As in etcd, they stay reserved until the client cancels them.
    private var endedIDs: Set<Int64> = []
    private var stalledWatchers: [Watcher] = []
    private var nextID: Int64 = 0
    private let order = RequestOrder()
    private var isClosed = false
    private var progressTask: RepeatedTask?
    /// Set while watchers get large revisions.
    private var sender: LargeRevisionSender?
    /// Messages that wait for the end of a large response. The stream reads no requests meanwhile, so there is at most one for
    /// each watcher and each request in `order`.
    private var deferredMessages: [[UInt8]] = []
    /// Set while a progress request waits for a large revision.
    private var progressRetry: Scheduled<Void>?

    private static let progressRetryInterval = TimeAmount.milliseconds(100)

    /// Larger responses are split. As in etcd, the limit is max-request-bytes plus 512 KiB.
    var fragmentBytes: Int { context.options.maxRequestBytes + 512 * 1024 }

    init(_ path: RequestPath, _ hub: WatchHub, _ call: ServerCall) {
        context = path.context
        self.path = path
        self.hub = hub
        self.call = call
        hub.streamOpened()
    }

    private(set) lazy var id = ConnectionSummary.makeID()
    private(set) lazy var host = call.peer.host
    var peer: String { "\(call.peer)" }
    /// It is fixed with the first watcher, when the user is known.
    private(set) lazy var client = call.flow.client
    var memory: MemoryAccount? { call.memoryAccount }

    private var isInsideResponse: Bool { sender?.isInsideResponse == true }
    private var takesRequests: Bool { call.isWritable && !isInsideResponse && order.count < RequestOrder.limit }

    /// The next events may be short, as those of a lock are. `offer` checks their real size.
    func takesEvents() -> Bool { takesEvents(bytes: ServerCall.smallResponseBytes) }

    @inline(__always) private func takesEvents(bytes: Int) -> Bool {
        !isInsideResponse && call.isWritable && (call.hasCapacity(for: bytes) || clientTakesData())
    }

    /// If it returns false, ``writable(_:)`` follows when the client has read enough.
    @inline(__always) func clientTakesData() -> Bool {
        guard call.isWritable else { return false }
        if call.hasCapacity { return true }
        call.waitForCapacity { [self] in writable(call) }
        return false
    }

    // MARK: Requests

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        do throws(DecodeError) {
            switch try WatchRequestView(message) {
            case .none: break
            case .create(let request, let bytes): create(request, bytes)
            case .cancel(let id): order.next { [self] in cancel(id) }
            case .progress: requestProgress()
            }
        } catch {
            call.finish(.undecodableMessage(error))
        }
        // Stop reading requests while the client does not read its responses.
        if !takesRequests { call.pauseReceiving() }
    }

    private func create(_ request: WatchCreateRequest, _ bytes: UnsafeRawBufferPointer) {
        guard path.needsAdmission(toWatch: request.key, request.rangeEnd) else {
            return order.next { [self] in create(request, for: nil) }
        }
        let place = order.enter()
        path.admit(call, .watch, bytes) { [self] admitted, rejection, _ in
            evaluated(place) { [self] in
                if rejection == .invalidToken, path.accessReview?.hasOutlivedCredential(call) == true {
                    endAccess(.invalidToken)
                } else if rejection == .credentialUnchecked {
                    // Clients give up a watcher that is rejected, but open a stream again.
                    endAccess(.credentialUnchecked)
                } else if let rejection {
                    rejectCreation(admitted.trail?.shown(rejection) ?? rejection)
                } else {
                    create(request, for: admitted.caller)
                }
                admitted.trail?.completed(rejection ?? .ok)
            }
        }
    }

    private func evaluated(_ place: Int, _ effect: @escaping () -> Void) {
        order.evaluated(place, effect)
        if takesRequests { call.resumeReceiving() }
    }

    private func create(_ request: WatchCreateRequest, for caller: Caller?) {
        if isClosed { return }
        // Permissions may have changed while the plugins ran.
        if let status = path.access.rejection(ofWatch: request.firstKey, request.rangeEnd, by: caller) {
            return rejectCreation(status)
        }
        let key = request.firstKey
        if request.startRevision < 0 {
            return rejectCreation("etcdserver: mvcc: required revision has been compacted")
        }
        if !request.rangeEnd.isEmpty && request.rangeEnd != [0]
            && !key.lexicographicallyPrecedes(request.rangeEnd)
        {
            return rejectCreation("mvcc: watcher range is empty")
        }
        if watchers.count + endedIDs.count >= context.options.maxWatchersPerStream {
            return rejectCreation("moonraft: too many watchers on the stream")
        }
        guard memory?.allowsSubscription != false else {
            call.noteRejection(for: .memory)
            return rejectCreation("moonraft: the client's watchers need too much memory (limits.memory)")
        }
        var id = request.watchID
        if id == 0 {
            while isTaken(nextID) { nextID += 1 }
            id = nextID
            nextID += 1
        } else if isTaken(id) {
            return rejectCreation("mvcc: duplicate watch ID provided on the WatchStream")
        }
        let current = context.node.store.currentRevision
        let startsNow = request.startRevision == 0 || request.startRevision > current
        let watcher = Watcher(
            id: id, stream: self, variant: request.variant,
            notifiesProgress: request.progressNotify, fragments: request.fragment, caller: caller,
            requestedRevision: request.startRevision,
            nextRevision: startsNow
                ? max(current + 1, request.startRevision)
                : request.startRevision)
        watchers[id] = watcher
        _ = call.proveIdentity()
        path.accessReview?.add(self, call, admittedAs: caller)
        respond(revision: current) { writer in
            writer.int64(2, id)
            writer.bool(3, true)
        }
        hub.add(watcher, key: key, rangeEnd: request.rangeEnd)
        context.observer.offer(.watch(key: key), of: call)
        if request.progressNotify { startProgressTimer() }
    }

    private func rejectCreation(_ status: RPCStatus) { rejectCreation(status.description, countedAs: status) }

    /// Rejects a watcher but keeps the stream open. The response says `created` and `canceled` and has id −1.
    private func rejectCreation(_ reason: String, countedAs status: RPCStatus? = nil) {
        context.observer.trouble?.failed(call, status ?? RPCStatus(.invalidArgument, reason))
        respond(revision: context.node.store.currentRevision) { writer in
            writer.int64(2, -1)
            writer.bool(3, true)
            writer.bool(4, true)
            writer.string(6, reason)
        }
    }

    private func isTaken(_ id: Int64) -> Bool { watchers[id] != nil || endedIDs.contains(id) }

    private func cancel(_ id: Int64) {
        if let watcher = watchers.removeValue(forKey: id) {
            hub.remove(watcher)
            forgetEndedWatchers()
        } else if endedIDs.remove(id) == nil {
            return
        }
        respond(revision: context.node.store.currentRevision) { writer in
            writer.int64(2, id)
            writer.bool(4, true)
        }
    }

    /// Ended watchers leave the queues together once they are the majority. A search for each would take quadratic time.
    private func forgetEndedWatchers() {
        if stalledWatchers.count > 2 * watchers.count { stalledWatchers.removeAll { $0.state == .detached } }
        if let sender, sender.waitingCount > 2 * watchers.count { sender.forgetEndedWatchers() }
    }

    private func requestProgress() {
        let place = order.enter()
        hub.drain { [self] in evaluated(place) { [self] in progress() } }
    }

    /// Responds to a progress request if every watcher of the stream has received all events up to the revision in the
    /// response.
    private func progress(isRetry: Bool = false) {
        let revision =
            watchers.isEmpty
            ? context.node.store.currentRevision : hub.deliveredRevision
        if watchers.values.allSatisfy({ hasProgress($0, revision) }) {
            respond(revision: revision) { $0.int64(2, -1) }
        } else if sender != nil || (isRetry && watchers.values.contains { $0.state != .synced }) {
            retryProgress()
        }
    }

    /// In etcd a watcher stays synced during a large revision, so its client expects a response after that revision.
    private func retryProgress() {
        guard progressRetry == nil else { return }
        progressRetry = context.loop.eventLoop.assumeIsolated().scheduleTask(in: Self.progressRetryInterval) { [self] in
            progressRetry = nil
            context.loop.batch { progress(isRetry: true) }
        }
    }

    /// Whether a watcher has received all events up to `revision`. A watcher that waits for a later start revision has
    /// no progress to report.
    private func hasProgress(_ watcher: Watcher, _ revision: Int64) -> Bool {
        watcher.state == .synced && watcher.requestedRevision <= revision
    }

    // MARK: Calls from the hub

    func offer(_ watcher: Watcher, _ head: inout BatchHead, _ payload: EventPayload) -> Bool {
        guard takesEvents(bytes: payload.shared.count) else { return false }
        watcher.wasNotifiedSinceTick = true
        if watcher.fragments && payload.shared.count > fragmentBytes {
            sendFragments(watcher, &head, payload)
        } else {
            head.with(watchID: watcher.id) { call.send(head: $0, shared: payload.shared) }
        }
        return true
    }

    /// Splits a response between events. It never splits a single event, however large.
    private func sendFragments(
        _ watcher: Watcher, _ head: inout BatchHead, _ payload: EventPayload
    ) {
        var start = 0
        var position = 0
        while position < payload.ends.count {
            var end = payload.ends[position]
            position += 1
            while position < payload.ends.count, payload.ends[position] - start <= fragmentBytes {
                end = payload.ends[position]
                position += 1
            }
            let part = Array(payload.shared[start..<end])
            head.with(watchID: watcher.id, fragment: position < payload.ends.count) {
                call.send(head: $0, shared: part)
            }
            start = end
        }
    }

    func send(_ events: PinnedEvents) {
        if sender == nil { sender = LargeRevisionSender(self, call, hub, context) }
        sender?.add(events)
    }

    func stalled(_ watcher: Watcher) { stalledWatchers.append(watcher) }

    /// Ends a watcher that still needed events from before `revision`, which have been compacted.
    func compacted(_ watcher: Watcher, key: [UInt8], _ revision: Int64) {
        let ended = CompactedWatch(
            key: key, revision: watcher.nextRevision, compactRevision: revision, user: watcher.caller?.user.text ?? "",
            client: peer)
        context.node.report(.watchCompacted(ended))
        context.observer.trouble?.failed(call, RPCStatus(ApplyError.compacted))
        watchers[watcher.id] = nil
        endedIDs.insert(watcher.id)
        hub.remove(watcher)
        // As in etcd, the header's revision is 0.
        respond(revision: 0) { writer in
            writer.int64(2, watcher.id)
            writer.bool(4, true)
            writer.int64(5, revision)
        }
    }

    func fail(_ status: RPCStatus) { call.finish(status) }

    func rejected(_ watcher: Watcher, key: [UInt8], rangeEnd: [UInt8], _ status: RPCStatus) {
        path.logDenial(
            call, .watch, key: key, rangeEnd: rangeEnd, watcher.caller?.user,
            rule: "the user has lost permission for this watch, or its session has ended")
        cancel(watcher, status)
    }

    func cancel(_ watcher: Watcher, _ reason: RPCStatus) {
        guard watchers.removeValue(forKey: watcher.id) != nil else { return }
        context.observer.trouble?.failed(call, reason)
        hub.remove(watcher)
        forgetEndedWatchers()
        respond(revision: context.node.store.currentRevision) { writer in
            writer.int64(2, watcher.id)
            writer.bool(4, true)
            writer.string(6, reason.description)
        }
    }

    // MARK: Calls from the sender

    func responseEnded() {
        for message in exchange(&deferredMessages, with: []) { call.send(message) }
        // Otherwise the call reports when it is writable.
        if call.isWritable { writable(call) }
    }

    func senderEnded() { sender = nil }

    // MARK: Progress notifications

    private func startProgressTimer() {
        guard progressTask == nil else { return }
        let interval = context.options.progressNotifyInterval
        // Add up to 10 %, so that streams opened together do not send at the same time.
        let delay = TimeAmount(interval * Double.random(in: 1...1.1))
        let tick = LoopContinuation(on: context.loop) { [self] (_: Void) in progressTick() }
        progressTask = call.loop.eventLoop.scheduleRepeatedTask(
            initialDelay: delay, delay: delay
        ) { _ in tick.body(()) }
    }

    private func progressTick() {
        context.loop.batch { hub.drain(then: notifyOfProgress) }
    }

    private func notifyOfProgress() {
        if isInsideResponse { return }
        for id in watchers.keys.sorted() {
            guard let watcher = watchers[id], watcher.notifiesProgress else { continue }
            if !watcher.wasNotifiedSinceTick && hasProgress(watcher, hub.deliveredRevision) {
                respond(revision: hub.deliveredRevision) { $0.int64(2, id) }
            }
            watcher.wasNotifiedSinceTick = false
        }
    }

    // MARK: Call lifecycle

    func writable(_ call: ServerCall) {
        sender?.scheduleStep()
        if isInsideResponse { return }
        let resumed = stalledWatchers
        stalledWatchers = []
        hub.resume(resumed)
        if order.count < RequestOrder.limit { call.resumeReceiving() }
    }

    /// As in etcd, the client still receives events after it has closed its side.
    func halfClosed(_ call: ServerCall) {}

    func draining(_ call: ServerCall) {
        call.finish(.serverStopped)
    }

    func closed(_ call: ServerCall) {
        if isClosed { return }
        isClosed = true
        progressTask?.cancel()
        progressTask = nil
        progressRetry.take()?.cancel()
        sender = nil
        for watcher in watchers.values { hub.remove(watcher) }
        watchers = [:]
        endedIDs = []
        stalledWatchers = []
        hub.streamClosed()
        path.accessReview?.remove(call)
    }

    private func respond(revision: Int64, _ body: (inout ByteWriter) -> Void) {
        var writer = ByteWriter(capacity: 96)
        context.header.append(to: &writer, revision: revision, term: context.term)
        body(&writer)
        if isInsideResponse { return deferredMessages.append(writer.bytes) }
        writer.bytes.withUnsafeBytes { call.send($0) }
    }
}

extension WatchStream: ReviewedStream {
    /// Other clients get their turn after the hooks have seen this many watchers.
    private static let watchersPerReviewStep = 64

    func review(_ access: Result<CurrentAccess, RPCStatus>, _ call: ServerCall) {
        switch access {
        case .failure(let status):
            // The credential matters only where it would matter for a new watcher.
            let needsCredential = watchers.values.contains { watcher in
                hub.group(of: watcher).map { path.needsAdmission(toWatch: $0.key.array, $0.rangeEnd.array) } ?? true
            }
            if needsCredential { endAccess(status) }
        case .success(let access): review(Array(watchers.values)[...], access)
        }
    }

    /// Each step follows the last one, so that a provider does not get the calls for all watchers at once.
    private func review(_ watchers: ArraySlice<Watcher>, _ access: CurrentAccess) {
        guard call.isOpen, !watchers.isEmpty else { return }
        call.schedule { [self] in
            let step = watchers.prefix(Self.watchersPerReviewStep)
            var undecided = step.count
            for watcher in step {
                review(watcher, access) { [self] in
                    undecided -= 1
                    guard undecided == 0, watchers.count > step.count else { return }
                    // Without this hop, a stream with many watchers would recurse once for each step.
                    let loop = call.loop
                    loop.eventLoop.assumeIsolated().execute { [self] in
                        loop.batch { review(watchers.dropFirst(step.count), access) }
                    }
                }
            }
        }
    }

    private func review(_ watcher: Watcher, _ access: CurrentAccess, then done: @escaping () -> Void) {
        guard call.isOpen, let range = hub.group(of: watcher) else { return done() }
        access.update(&watcher.caller)
        var op = PluginOp(kind: .watch, key: range.key.array, rangeEnd: range.rangeEnd.array)
        op.revision = watcher.requestedRevision
        op.previousKV = watcher.variant.withPrevious
        path.decide(for: call) {
            access.rejection(of: PluginRequest(rpc: .watch, ops: [op]))
        } then: { [self] status in
            defer { done() }
            guard let status, call.isOpen, hub.group(of: watcher) != nil else { return }
            guard status == .permissionDenied else { return endAccess(status) }
            rejected(watcher, key: op.key, rangeEnd: op.rangeEnd, status)
        }
    }

    /// etcd's clients for Go and Java give up a watch after UNAUTHENTICATED. After UNAVAILABLE they open a new stream, for
    /// which they log in again, and resume.
    private func endAccess(_ status: RPCStatus) {
        guard status == .invalidToken else { return call.finish(status) }
        // A client that cannot log in gives up at a message about its token, although it may have a new certificate.
        let message = call.bearerToken == nil ? "moonraft: the access of this stream has ended" : status.message
        call.finish(RPCStatus(.unavailable, message))
    }
}
