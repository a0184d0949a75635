// An event loop's access to the node: the store, proposals, queries to the replica, and response headers.

import MoonraftAPIOptions
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

/// State that all services of one event loop share. Confined to that loop. It does not depend on any service.
final class LoopContext {
    let node: Node
    let status: NodeStatus
    let loop: ServerLoop
    let options: APIOptions
    let header: ResponseHeader
    let reader: LMDBRecordReader
    let loader: RecordLoader
    let observer: RequestObserver
    let sharedCounters: SharedCounters
    let turns: LoopTurns
    let proposals: ProposalWindow
    /// Bytes of writes that wait for their result (``PendingWrite``).
    var waitingWriteBytes = 0
    /// Bytes of the messages whose requests wait for their admission or for space.
    var heldBytes = 0
    /// Writes that wait for space, oldest first. ``heldBytes`` limits them.
    var spaceWaiters: [SpaceWaiter] = []
    /// Whether all connections are closed, because the member stops.
    var isStopping = false

    init(
        node: Node, loop: ServerLoop, options: APIOptions, reader: LMDBRecordReader, observer: RequestObserver,
        sharedCounters: SharedCounters, window: SharedWindow
    ) {
        self.node = node
        status = node.status
        self.loop = loop
        self.options = options
        self.reader = reader
        self.observer = observer
        self.sharedCounters = sharedCounters
        turns = LoopTurns(loop.eventLoop, node: node)
        loader = RecordLoader(reader: reader, loop: loop)
        proposals = ProposalWindow(window, node, loader, options)
        header = ResponseHeader(clusterID: node.clusterID, memberID: node.memberID)
    }

    var term: UInt64 { status.term.load(ordering: .relaxed) }

    /// The status that a client gets for an error. Damaged data is lost only on a sole voter. Any other member is about to
    /// repair it, and clients repeat a request elsewhere only after UNAVAILABLE.
    func shown(_ error: RPCStatus) -> RPCStatus {
        let isDamage = error.code == .dataLoss && error.reason == .damagedRecord
        return isDamage && !status.isSoleVoter.load(ordering: .relaxed) ? .repairing : error
    }

    /// Whether this member is a learner. A learner serves only the methods with ``Method/isServedByLearner``.
    var isLearner: Bool { status.isLearner.load(ordering: .relaxed) }

    /// Whether the client accepts responses only from a member that knows a leader.
    func requiresLeader(_ call: ServerCall) -> Bool {
        !call.metadata.isEmpty
            && call.metadata.withValue("hasleader") { $0.elementsEqual("true".utf8) } == true
    }

    // MARK: Responses

    /// Responds with a header and the fields in `body`.
    func respond(_ call: ServerCall, revision: Int64, term: UInt64, body: [UInt8] = []) {
        header.withEncoded(revision: revision, term: term) { head in
            let length = head.count + body.count
            if length > options.maxResponseBytes { return call.finish(.tooLarge(length, options.maxResponseBytes)) }
            call.respond(head: head, shared: body)
        }
    }

    /// Builds a response. `body` appends the fields after the header and returns the revision for the header.
    func respond<Failure: Error>(
        _ call: ServerCall,
        build body: (inout ByteWriter) throws(Failure) -> Int64
    ) throws(Failure) {
        var fields = ByteWriter(capacity: 1024)
        let revision = try body(&fields)
        respond(call, revision: revision, term: term, body: fields.bytes)
    }

    // MARK: Writes

    /// Proposes a command.
    ///
    /// - Returns: nil if the command was accepted. Otherwise an error, and the waiter is not called.
    func offer(_ entry: [UInt8], _ waiter: some ResponseWaiter) -> NodeError? {
        if entry.count > options.maxRequestBytes {
            // The longest record imported from another cluster is a little longer than the request that wrote it.
            let overhead = Command.kind(of: entry) == .importData ? ImportStep.overheadBytes : 0
            if Command.bodySize(of: entry) > options.maxRequestBytes + overhead { return .requestTooLarge }
        }
        if status.commitIndex.load(ordering: .relaxed)
            > status.appliedIndex.load(ordering: .relaxed) &+ options.maxApplyLag
        {
            return .tooManyRequests
        }
        return node.propose(entry, waiter: waiter, turns) ? nil : .tooManyRequests
    }

    /// Gives the replica a client's entry, as soon as the window has room for it.
    ///
    /// - Parameters:
    ///   - rejected: called instead of `responded` if the replica does not get the entry.
    ///   - send: passes the entry on. It returns why it could not.
    func ask(
        about entry: [UInt8], for call: ServerCall, rejected: @escaping (RPCStatus) -> Void,
        _ responded: @escaping (ReplicaResponse) -> Void, send: @escaping (PendingQuery) -> NodeError?
    ) {
        func admitted(_ outcome: ProposalWindow.Outcome) {
            switch outcome {
            case .failure(let status): rejected(status)
            // Its client may have proclaimed a newer value by now. Other calls must still remove their keys.
            case .success(let slot) where Method(call) == .proclaim && !call.isWanted():
                proposals.release(slot)
                rejected(.abandoned)
            case .success(let slot):
                let query = PendingQuery(loopIndex: loop.index) { [proposals] response in
                    proposals.release(slot, after: response)
                    responded(response)
                }
                guard let error = send(query) else { return }
                proposals.release(slot)
                rejected(RPCStatus(error))
            }
        }
        if let outcome = proposals.admit(entry, for: call) { return admitted(outcome) }
        proposals.wait(entry, for: call, then: admitted)
    }

    /// Proposes a command whose result has no content. `done` gets nil once it is applied, or why it has failed.
    func propose(_ entry: [UInt8], then done: @escaping (RPCStatus?) -> Void) {
        let waiter = PendingQuery(loopIndex: loop.index) { response in
            switch response {
            case .applied(let result, _, _): done(result.error.map(RPCStatus.init))
            case .rejected(let error): done(RPCStatus(error))
            default: preconditionFailure("a command got the response \(response)")
            }
        }
        if let error = offer(entry, waiter) { done(RPCStatus(error)) }
    }

    // MARK: Reads

    /// Whether a read can be served at once, without asking the leader.
    func isReadable(serializable: Bool) -> Bool {
        serializable || status.readsNeedNoRound.load(ordering: .acquiring)
    }

    /// Asks the leader for a read index. `body` gets nil once the store contains everything that was acknowledged
    /// before this call, or an error if that fails.
    func whenReadIndexIsApplied(_ body: @escaping (NodeError?) -> Void) {
        let query = PendingQuery(loopIndex: loop.index) { response in
            switch response {
            case .readReady: body(nil)
            case .rejected(let error): body(error)
            default: preconditionFailure("a read got the response \(response)")
            }
        }
        if !node.confirmRead(query, turns) { body(.tooManyRequests) }
    }

    /// The same with a time limit. `body` is called once, and released then.
    func whenReadIndexIsApplied(timeout: TimeAmount, _ body: @escaping (NodeError?) -> Void) {
        var pending = Optional(body)
        let timer = loop.eventLoop.assumeIsolated().scheduleTask(in: timeout) { [loop] in
            loop.batch { pending.take()?(.timedOut) }
        }
        whenReadIndexIsApplied { error in
            timer.cancel()
            pending.take()?(error)
        }
    }

    /// The keys of a lease on this member. The result is nil if the lease does not exist.
    func keys(
        ofLease id: Int64, for user: String = "", atMost limit: Int,
        _ body: @escaping (Result<LeaseKeys?, RPCStatus>) -> Void
    ) {
        let query = PendingQuery(loopIndex: loop.index) { response in
            switch response {
            case .leaseKeys(let keys): body(.success(keys))
            case .rejected(let error): body(.failure(RPCStatus(error)))
            default: preconditionFailure("a query for the keys of a lease got \(response)")
            }
        }
        if !node.leaseKeys(id, for: user, atMost: limit, query, turns) { body(.failure(.tooManyRequests)) }
    }

    /// The maximum number of bytes of waiting messages on one event loop. Further requests are rejected.
    static let maxHeldBytes = 256 << 20

    /// Keeps a copy of a message during a wait, then calls `body` with it and with the error of the wait.
    func hold(
        _ message: UnsafeRawBufferPointer, while wait: (_ resume: @escaping (RPCStatus?) -> Void) -> Void,
        then body: @escaping (RPCStatus?, UnsafeRawBufferPointer) -> Void
    ) {
        if heldBytes + message.count > Self.maxHeldBytes { return body(.tooManyRequests, message) }
        let kept = message.array
        heldBytes += kept.count
        wait { [self] failure in
            heldBytes -= kept.count
            kept.withUnsafeBytes { body(failure, $0) }
        }
    }

    /// Rejects a transaction with too many operations before anything decodes it.
    func sizeError(ofTxn txn: UnsafeRawBufferPointer) -> RPCStatus? {
        if RequestCheck.hasTooManyOperations(txn, maxOps: options.maxTxnOps) {
            return RPCStatus(ApplyError.tooManyOperations)
        }
        let steps = RequestCheck.operationCount(txn) * OperationCost.writeSteps
        return steps > options.allowedTxnSteps ? .tooManySteps(options.maxTxnSteps) : nil
    }

    /// The validation error of a request, which is the same for every user; nil if it is valid.
    func validationError(_ method: Method, _ message: UnsafeRawBufferPointer) -> RPCStatus? {
        do {
            switch method {
            case .put: try RequestCheck.put(try PutRequestView(message))
            case .range, .rangeStream: try RequestCheck.range(try RangeRequestView(message))
            case .deleteRange: try RequestCheck.deleteRange(try DeleteRangeRequestView(message))
            case .txn: try RequestCheck.txn(try TxnRequestView(message), maxOps: options.maxTxnOps)
            default: break
            }
            return nil
        } catch {
            return RPCStatus(error)
        }
    }
}
