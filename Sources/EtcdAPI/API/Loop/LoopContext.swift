// An event loop's access to the node: the store, proposals, queries to the replica, and response headers.

import MoonraftAPIOptions
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore

/// State that all services of one event loop share. Confined to that loop. It does not depend on any service.
package final class LoopContext {
    let node: Node
    let status: NodeStatus
    package let loop: ServerLoop
    package let options: APIOptions
    let header: ResponseHeader
    let reader: LMDBRecordReader
    let loader: RecordLoader
    package let observer: RequestObserver
    let sharedCounters: SharedCounters
    let turns: LoopTurns
    let proposals: ProposalWindow
    let quota: StorageQuota
    let progress: LogProgress
    package var leaseUses = LeaseUses()
    /// Nil if tracing is off.
    package var tracer: (any CallTracer)?

    init(
        node: Node, loop: ServerLoop, options: APIOptions, reader: LMDBRecordReader, observer: RequestObserver,
        sharedCounters: SharedCounters, window: SharedWindow, indexShares: NIOLockedValueBox<IndexShares>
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
        progress = LogProgress(node, loop)
        proposals = ProposalWindow(window, node, loop, progress)
        quota = StorageQuota(node, loop, progress, indexShares, options)
        header = ResponseHeader(clusterID: node.clusterID, memberID: node.memberID)
    }

    /// Whether all connections are closed, because the member stops.
    var isStopping: Bool { progress.isStopping }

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
    ///
    /// - Parameter isApplied: whether it is the response to an entry of the log.
    func respond(_ call: ServerCall, revision: Int64, term: UInt64, body: [UInt8] = [], isApplied: Bool = false) {
        header.withEncoded(revision: revision, term: term) { head in
            let length = head.count + body.count
            if length > options.maxResponseBytes {
                let status = RPCStatus.tooLarge(length, options.maxResponseBytes)
                return call.finish(isApplied ? status.afterApply : status)
            }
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

    /// Whether so many committed entries wait to be applied that no further ones should be proposed.
    var isApplyLagging: Bool {
        status.commitIndex.load(ordering: .relaxed) > status.appliedIndex.load(ordering: .relaxed)
            &+ options.maxApplyLag
    }

    /// Handles a write that does not seem to fit. `body` gets nil if it does.
    ///
    /// The member first catches up. Its size and its alarms can be older than a compaction and a disarm that another member has
    /// already acknowledged.
    func waitForSpace(
        for cost: RequestCost, of user: String?, _ call: ServerCall, then body: @escaping (RPCStatus?) -> Void
    ) {
        // A member that waits for its disk may never reach the read index.
        if quota.isDiskFull { return body(.diskFull) }
        whenReadIndexIsApplied { [quota] error in
            if let error { return body(RPCStatus(error)) }
            quota.wait(for: cost, of: user, call, then: body)
        }
    }

    /// Ends the waits of all writes, also later ones.
    func stopWaiting() {
        progress.isStopping = true
        proposals.stopWaiting()
        quota.checkWaiters()
    }

    // MARK: Reads

    /// Whether a read can be served at once, without asking the leader.
    package func isReadable(serializable: Bool) -> Bool {
        serializable || status.readsNeedNoRound.load(ordering: .acquiring)
    }

    /// Whether the cluster is a copy of another one. Check it after the wait for a read index, because the cluster may
    /// have become one meanwhile.
    var isReadOnlyCopy: Bool { status.replicaServing == .readOnly }

    /// Asks the leader for a read index. `body` gets nil once the store contains everything that was acknowledged
    /// before this call, or an error if that fails.
    package func whenReadIndexIsApplied(_ body: @escaping (NodeError?) -> Void) {
        confirmRead(waitingSince: loop.now, body)
    }

    private func confirmRead(waitingSince since: NIODeadline, _ body: @escaping (NodeError?) -> Void) {
        func confirmLater() {
            progress.retry(waitingSince: since) { [self] error in
                error == nil ? confirmRead(waitingSince: since, body) : body(error)
            }
        }
        let query = PendingQuery<UInt64>(loopIndex: loop.index) { response in
            switch response {
            case .success: body(nil)
            case .failure(.tooManyRequests): confirmLater()
            case .failure(let error): body(error)
            }
        }
        if !node.confirmRead(query, turns) { confirmLater() }
    }

    /// Asks for a read index with a time limit. `body` is called once, and released then.
    package func whenReadIndexIsApplied(timeout: TimeAmount, _ body: @escaping (NodeError?) -> Void) {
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
        ofLease id: Int64, for user: String = "", _ detail: LeaseKeys.Detail,
        _ body: @escaping (Result<LeaseKeys?, RPCStatus>) -> Void
    ) {
        let query = PendingQuery<LeaseKeys?>(loopIndex: loop.index) { response in
            body(response.mapError { RPCStatus($0) })
        }
        progress.offer(waitingSince: loop.now) { [node, turns] in
            node.leaseKeys(id, for: user, detail, query, turns)
        } orFail: {
            body(.failure(RPCStatus($0)))
        }
    }

    // MARK: Validation

    /// Whether a message that may write keys exceeds `limits.max-request-bytes`.
    func isOversized(_ method: Method, _ message: UnsafeRawBufferPointer) -> Bool {
        message.count > options.maxRequestBytes && method.writesKeys
    }

    /// Rejects a transaction with too many operations before anything decodes it.
    func operationCountError(ofTxn txn: UnsafeRawBufferPointer) -> RPCStatus? {
        if RequestCheck.hasTooManyOperations(txn, maxOps: options.maxTxnOps) {
            return RPCStatus(ApplyError.tooManyOperations)
        }
        let limit = options.allowedTxnSteps / OperationCost.writeSteps
        return RequestCheck.operationCount(txn) > limit ? .tooManyNestedOperations(limit) : nil
    }

    /// The validation error of a request, which is the same for every user; nil if it is valid.
    package func validationError(_ method: Method, _ message: UnsafeRawBufferPointer) -> RPCStatus? {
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

// Both types count the nanoseconds of `CLOCK_MONOTONIC`.

extension Instant {
    package init(_ deadline: NIODeadline) { self.init(nanoseconds: deadline.uptimeNanoseconds) }
}

extension NIODeadline {
    init(_ instant: Instant) { self = .uptimeNanoseconds(instant.nanoseconds) }
}
