// v3electionpb.Election.Observe: sends the current leader with its value, then every change, in order (etcd
// client/v3/concurrency, election.go, observe).

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire

/// One Observe call.
final class ObserveCall: CallHandler, RangeSubscriber, ReviewedStream {
    private let queues: ConcurrencyContext
    private var context: LoopContext { queues.context }
    private let call: ServerCall
    private var hasRequest = false
    /// The user who observes; nil while authentication is off.
    private var caller: Caller?
    /// A RangeRequest for the oldest key of the election. Nil until the plugins have allowed it, and after the call has
    /// closed.
    private var range: [UInt8]?
    private var heldKeyBytes = 0
    /// Completes the audit record of the first read.
    private var trail: AuditTrail?
    /// The leader's key; nil while there is none.
    private var leaderKey: [UInt8]?
    /// Whether the leader is being read from the store.
    private var isReading = false
    /// The newest revision whose event was skipped during the read.
    private var missedRevision: Int64 = 0
    /// The last read included all events up to this revision.
    private var readRevision: Int64 = 0
    /// The revision of the value that was last sent to the client; 0 if it must get the current one.
    private var sentRevision: Int64 = 0
    /// Whether a change was skipped because the client did not read. It gets the current state once it reads again.
    private var hasMissed = false
    private var isClosed = false

    init(_ queues: ConcurrencyContext, _ call: ServerCall) {
        self.queues = queues
        self.call = call
    }

    // MARK: Beginning

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        guard !hasRequest else { return }
        hasRequest = true
        let name: [UInt8]
        do {
            name = Array(try V3electionpb_LeaderRequest(decoding: message).name)
        } catch {
            return call.finish(.undecodableMessage(error))
        }
        guard name.count <= ConcurrencyReads.maxNameBytes else { return call.finish(.nameTooLong) }
        let range = ConcurrencyRange.head(of: name + [UInt8(ascii: "/")]).encoded
        Request(call, queues.path).admit(.observe, message, checks: [.user]) { [self] request, _ in
            caller = request.caller
            range.withUnsafeBytes { range in
                request.admit(.range, range) { [self] request, range in try admitted(request, range) }
            }
        }
    }

    /// The plugins have allowed the read. The call also needs their permission to watch the election's keys.
    private func admitted(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let bounds = try RangeRequestView(message)
        let range = [UInt8](message)
        let key = [UInt8](bounds.key)
        let end = [UInt8](bounds.rangeEnd)
        trail = request.trail
        // The call may have ended while a required audit record was written.
        if isClosed { return completed(.abandoned) }
        let watch = Etcdserverpb_WatchCreateRequest.with {
            $0.key = .init(key)
            $0.rangeEnd = .init(end)
        }
        watch.encoded.withUnsafeBytes { watch in
            var watching = request
            watching.trail = nil
            watching.admit(.watch, watch) { [self] watching, _ in
                // A rejection ends the call, and `closed` completes the trail.
                Request(call, queues.path).whenReadable(serializable: request.hasReadIndex) { [self] in
                    follow(range, key, end)
                }
                watching.trail?.completed(.ok)
            }
        }
    }

    private func follow(_ range: [UInt8], _ key: [UInt8], _ end: [UInt8]) {
        guard call.isOpen else { return }
        if let status = queues.path.access.rejection(ofWatch: key, end, by: caller) { return call.finish(status) }
        self.range = range
        heldKeyBytes = range.count + 2 * (key.count + end.count)
        if let status = queues.subscribers.add(self, key: key, rangeEnd: end) { return call.finish(status) }
        queues.path.accessReview?.add(self, call, admittedAs: caller)
        read()
    }

    // MARK: Following

    /// Reads the leader from the store and sends it, unless the client already has it.
    private func read() {
        guard !isReading, let range else { return }
        isReading = true
        missedRevision = 0
        queues.reads.first(range, while: { [self] in !isClosed }) { [self] outcome in
            isReading = false
            guard !isClosed else { return }
            switch outcome {
            case .failure(let status): call.finish(status)
            case .success((let found, let revision)):
                completed(.ok)
                // Compare the keys, too: the new leader may have set its value before the old leader's last change.
                let isReported = found?.key == leaderKey && found?.modRevision == sentRevision
                leaderKey = found?.key
                readRevision = revision
                if let found, !isReported {
                    report(found.record, modRevision: found.modRevision, revision: revision)
                }
                if missedRevision > revision { read() }
            }
        }
    }

    var memory: MemoryAccount? { call.memoryAccount }

    /// The range, its bounds with their copies in the index, and the leader's key.
    var heldBytes: Int { 512 + 2 * heldKeyBytes }

    func changed(_ batch: EventBatch, _ event: EventRecord) {
        if isReading {
            missedRevision = max(missedRevision, batch.revision)
            return
        }
        if batch.revision <= readRevision { return }
        let isLeaders = batch.with(event.key) { key in leaderKey.map { key.elementsEqual($0) } }
        if event.isDelete {
            if isLeaders == true { read() }
        } else if isLeaders != false {
            // Either the leader has changed its value, or there was none and this is the first.
            leaderKey = batch.with(event.key) { [UInt8]($0) }
            let record = batch.with(event.record) { [UInt8]($0) }
            report(record, modRevision: batch.revision, revision: batch.revision)
        }
    }

    func permissionsChanged() {
        range?.withUnsafeBytes { bytes in
            guard let range = try? RangeRequestView(bytes) else { return }
            let rejection = queues.path.access.rejection(ofWatch: range.key.array, range.rangeEnd.array, by: caller)
            if let rejection { call.finish(rejection) }
        }
    }

    func review(_ access: Result<CurrentAccess, RPCStatus>, _ call: ServerCall) {
        if case .success(let access) = access { access.update(&caller) }
        range?.withUnsafeBytes { bytes in
            guard let range = try? RangeRequestView(bytes) else { return }
            let watch = PluginOp(kind: .watch, key: range.key.array, rangeEnd: range.rangeEnd.array)
            if case .failure = access, !queues.path.needsAdmission(toWatch: watch.key, watch.rangeEnd) { return }
            queues.path.decide(for: call) {
                access.rejection(of: PluginRequest(rpc: .watch, ops: [watch]))
            } then: { status in
                if let status { call.finish(status) }
            }
        }
    }

    func eventsLost() {
        if isReading { missedRevision = .max } else { read() }
    }

    private func report(_ record: [UInt8], modRevision: Int64, revision: Int64) {
        guard call.isWritable, call.hasCapacity(for: record.count) else {
            if call.isWritable { call.waitForCapacity { [self] in writable(call) } }
            hasMissed = true
            sentRevision = 0
            return
        }
        sentRevision = modRevision
        var response = ByteWriter(capacity: 64 + record.count)
        context.header.append(to: &response, revision: revision, term: context.term)
        response.raw(leaderResponse(Array(record)).encoded)
        call.send(response.bytes)
    }

    // MARK: Call lifecycle

    func writable(_ call: ServerCall) {
        guard hasMissed, !isClosed else { return }
        hasMissed = false
        read()
    }

    func halfClosed(_ call: ServerCall) {
        if !hasRequest { call.finish(.noRequest) }
    }

    func draining(_ call: ServerCall) {
        call.finish(.serverStopped)
    }

    func closed(_ call: ServerCall) {
        isClosed = true
        range = nil
        queues.subscribers.remove(self)
        queues.path.accessReview?.remove(call)
        completed(call.code == .ok ? .abandoned : call.status)
    }

    /// Completes the audit record of the first read, once.
    private func completed(_ status: RPCStatus) {
        trail?.completed(status)
        trail = nil
    }
}
