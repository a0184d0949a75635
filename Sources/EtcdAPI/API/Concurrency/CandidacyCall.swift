// v3lockpb.Lock.Lock and v3electionpb.Election.Campaign: create a key in a queue and wait until it is the oldest (etcd
// client/v3/concurrency, mutex.go and election.go).
//
// The key is NAME/LEASE, with the lease in hexadecimal, and belongs to the client's lease. The client with the oldest
// key below NAME/ holds the lock. Client libraries use the same keys, so they share the queue with these calls. The key
// is deleted if the call ends early or the lease ends.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire
import NIOCore

/// One Lock or Campaign call.
final class CandidacyCall: CallHandler, RangeSubscriber {
    enum Purpose { case lock, campaign }

    /// The request, and the key that it creates.
    private struct Candidate {
        var name: [UInt8] = []
        var lease: Int64 = 0
        var value: [UInt8] = []

        var prefix: [UInt8] { name + [UInt8(ascii: "/")] }
        var key: [UInt8] { prefix + Array(lease.hexadecimal.utf8) }

        /// A LockRequest is a CampaignRequest without a value.
        init(_ message: UnsafeRawBufferPointer) throws(RPCStatus) {
            let request: V3electionpb_CampaignRequest = try decodeMessage(message)
            name = Array(request.name)
            lease = request.lease
            value = Array(request.value)
        }
    }

    /// The candidate's key in the store.
    private struct Place {
        /// Its create revision.
        var revision: Int64
        /// Whether this call created it. An existing key may belong to another call.
        var isNew: Bool
    }

    private let purpose: Purpose
    private let queues: ConcurrencyContext
    private var path: RequestPath { queues.path }
    private var context: LoopContext { queues.context }
    private let client: OriginalClient
    private var call: ServerCall { client.call }
    private var candidate: Candidate?
    private var place: Place?
    private var headerRevision: Int64 = 0
    /// The key whose deletion this call waits for.
    private var predecessor: [UInt8]?
    /// Whether the predecessor is being read. The result will include all events until then, so they are ignored.
    private var isLooking = false
    /// Whether to delete a key that existed before the call, too (see ``leave()``).
    private var leavesFoundKey = false
    private var hasResponded = false

    init(_ purpose: Purpose, _ queues: ConcurrencyContext, _ call: ServerCall) {
        self.purpose = purpose
        self.queues = queues
        client = OriginalClient(call, queues.path)
    }

    // MARK: Joining the queue

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        guard candidate == nil else { return }
        let request: Candidate
        do throws(RPCStatus) {
            request = try Candidate(message)
        } catch {
            return call.finish(error)
        }
        guard request.name.count <= ConcurrencyReads.maxNameBytes else { return call.finish(.nameTooLong) }
        candidate = request
        path.withLease(request.lease, for: client) { [self] result in
            switch result {
            case .success(let lease): takePlace(lease)
            case .failure(let status): call.finish(status)
            }
        }
    }

    private func takePlace(_ lease: Int64) {
        candidate?.lease = lease
        guard call.isOpen, let candidate else { return }
        let txn = ConcurrencyTxn.enter(
            key: candidate.key, value: purpose == .campaign ? candidate.value : [], lease: lease,
            prefix: candidate.prefix)
        path.carryOut(.txn, .txn, txn, for: client) { [self] outcome in
            switch outcome {
            case .failure(let status): call.finish(status)
            case .success(let result): tookPlace(result)
            }
        }
    }

    private func tookPlace(_ result: ApplyResult) {
        let (isNew, found, head) = ConcurrencyTxn.entered(result.body)
        headerRevision = result.revision
        guard let revision = isNew ? result.revision : found?.createRevision else {
            return call.finish(
                RPCStatus(.internal, "moonraft: the key of the lock or election was neither created nor found"))
        }
        place = Place(revision: revision, isNew: isNew)
        guard call.isOpen else { return leave() }
        let isFirst = head.map { $0.createRevision == revision } ?? true
        if purpose == .campaign, let found, found.value != candidate?.value {
            return proclaim(revision, isFirst)
        }
        stand(isFirst)
    }

    /// Updates the value of a key that existed before the campaign. As in etcd, the candidate leaves the queue if the
    /// update is rejected.
    private func proclaim(_ revision: Int64, _ isFirst: Bool) {
        guard let candidate else { return }
        let txn = ConcurrencyTxn.proclaim(
            key: candidate.key, madeAt: revision, value: candidate.value, lease: candidate.lease)
        path.carryOut(.txn, .txn, txn, for: client) { [self] outcome in
            // If the call has ended in the meantime, the key stays.
            guard call.isOpen else { return }
            switch outcome {
            case .failure(let status):
                leavesFoundKey = true
                call.finish(status)
            case .success(let result):
                if ConcurrencyTxn.succeeded(result.body) { return stand(isFirst) }
                place = nil
                call.finish(.notLeader)
            }
        }
    }

    /// - Parameter isFirst: whether the key is the oldest, according to the transaction that created or found it.
    private func stand(_ isFirst: Bool) {
        // The store has the value now, so free this copy.
        candidate?.value = []
        if isFirst { return respond(revision: headerRevision) }
        leavesFoundKey = true
        look()
    }

    // MARK: Waiting

    /// Finds the next older key and waits for its deletion. The store holds only committed data, and a deleted key
    /// cannot return with an older revision. So if there is no older key now, there will never be one.
    private func look() {
        guard !isLooking, let candidate, let place else { return }
        isLooking = true
        let range = ConcurrencyRange.newest(of: candidate.prefix, before: place.revision).encoded
        queues.reads.first(range, while: { [self] in call.isOpen }) { [self] outcome in
            isLooking = false
            guard call.isOpen else { return leave() }
            switch outcome {
            case .failure(let status): call.finish(status)
            case .success((let found?, _)): follow(found.key)
            case .success: confirm()
            }
        }
    }

    private func follow(_ key: [UInt8]) {
        predecessor = key
        if let status = queues.subscribers.add(self, key: key, rangeEnd: []) { return call.finish(status) }
        // It may have been deleted before this call followed it.
        lookIfPredecessorIsGone()
    }

    private func lookIfPredecessorIsGone() {
        guard call.isOpen, let predecessor, let place else { return }
        let created = queues.reads.creation(of: predecessor).createRevision
        // If the key was created again, it is now behind this candidate's key.
        if created.map({ $0 >= place.revision }) ?? true { look() }
    }

    var memory: MemoryAccount? { call.memoryAccount }

    /// The name, and the predecessor's key with its copy in the index.
    var heldBytes: Int { 512 + (candidate?.name.count ?? 0) + 2 * (predecessor?.count ?? 0) }

    func changed(_ batch: EventBatch, _ event: EventRecord) {
        if event.isDelete { look() }
    }

    func permissionsChanged() {
        guard let candidate, let rejection = path.rejection(of: client, holding: candidate.key) else { return }
        call.finish(rejection)
    }

    func eventsLost() {
        if isLooking { return }
        isLooking = true
        queues.reads.inTurn { [self] in
            isLooking = false
            lookIfPredecessorIsGone()
        }
    }

    /// The candidate's lease may have ended, and a member that lags may not know that yet, so this needs a linearizable read.
    /// A leader needs none: a quorum has just confirmed it by committing the deletion.
    private func confirm() {
        queues.subscribers.remove(self)
        let proceed = { [self] (isCurrent: Bool) in
            Request(call, path).whenReadable(serializable: isCurrent) { [self] in respondIfKeyExists() }
        }
        if context.isReadable(serializable: false) { return proceed(true) }
        // The store shows a turn's entries before the status shows its role, so only the replica can tell.
        let query = PendingQuery<Bool>(loopIndex: context.loop.index) { proceed($0 == .success(true)) }
        if !context.node.isUpToDateLeader(query, context.turns) { proceed(false) }
    }

    private func respondIfKeyExists() {
        guard call.isOpen, let candidate, let place else { return leave() }
        // The call began before the cluster became a copy. Only the source knows whether the lease has ended.
        if context.isReadOnlyCopy || context.node.store.isSealed {
            self.place = nil
            return call.finish(.readOnly)
        }
        let (created, revision) = queues.reads.creation(of: candidate.key)
        guard created == place.revision else {
            self.place = nil
            return call.finish(purpose == .lock ? .mutexExpired : .electionExpired)
        }
        respond(revision: purpose == .lock ? revision : headerRevision)
    }

    private func respond(revision: Int64) {
        guard call.isOpen, let candidate, let place else { return leave() }
        let body: [UInt8]
        switch purpose {
        case .lock: body = V3lockpb_LockResponse.with { $0.key = .init(candidate.key) }.encoded
        case .campaign:
            var response = V3electionpb_CampaignResponse()
            response.leader.name = .init(candidate.name)
            response.leader.key = .init(candidate.key)
            response.leader.rev = place.revision
            response.leader.lease = candidate.lease
            body = response.encoded
        }
        hasResponded = true
        context.respond(call, revision: revision, term: context.term, body: body)
        // The response was rejected, for example because the client does not read. The client then does not hold the
        // lock.
        if call.code != .ok { leave() }
    }

    // MARK: End

    func halfClosed(_ call: ServerCall) {
        if candidate == nil { call.finish(.noRequest) }
    }

    func draining(_ call: ServerCall) {
        call.finish(.serverStopped)
    }

    func closed(_ call: ServerCall) {
        queues.subscribers.remove(self)
        // A rejected response ends with another status. A response that is lost with its connection counts as
        // delivered.
        if !(hasResponded && call.code == .ok) { leave() }
    }

    /// Deletes the candidate's key, once. This can happen before the call is closed, if its client no longer reads. A
    /// key that existed before the call is kept unless the call waited with it. Its deletion is then a request of the
    /// client, which plugins may reject.
    private func leave() {
        guard let candidate, let place else { return }
        self.place = nil
        let txn = ConcurrencyTxn.leave(key: candidate.key, madeAt: place.revision)
        if place.isNew {
            path.giveUp(candidate.key, by: txn)
        } else if leavesFoundKey {
            path.carryOut(.txn, .txn, txn, for: client, outlivesCall: true) { _ in }
        }
    }
}

extension RPCStatus {
    // These messages come from etcd's client/v3/concurrency. etcd's server returns them without a code.
    static let mutexExpired = RPCStatus(.unknown, "mutex: session is expired")
    static let notLeader = RPCStatus(.unknown, "election: not leader")
    static let nameTooLong = RPCStatus(
        .invalidArgument, "moonraft: the name is longer than \(ConcurrencyReads.maxNameBytes) bytes")
    static let noElectionLeader = RPCStatus(.unknown, "election: no leader")
    static let missingLeaderKey = RPCStatus(.unknown, "\"leader\" field must be provided")
    /// Worded like `mutexExpired`. etcd's Campaign does not check this.
    static let electionExpired = RPCStatus(.unknown, "election: session is expired")
    /// grpc-go's error message.
    static let noRequest = RPCStatus(
        .internal,
        "cardinality violation: received no request message from non-client-streaming RPC")
}

// Removes the key of a lock call or a campaign whose client never got the response.

extension RequestPath {
    /// The attempts are one second apart. After the last one, the key stays until its lease ends.
    private static let maxAttemptsToGiveUp = 10

    /// Deletes a key that a call has created. No plugin can forbid that: the deletion follows from a request that they
    /// allowed, like a lease expiry. A rejected deletion is retried, because a client that is still alive renews the lease, and
    /// all later candidates would wait forever.
    ///
    /// - Parameter txn: deletes the key only if it is still the one that the call created. So it is idempotent.
    func giveUp(_ key: [UInt8], by txn: [UInt8], attempts: Int = maxAttemptsToGiveUp) {
        let loop = context.loop
        let done = { [weak self] (failure: RPCStatus?) in
            guard let failure, failure != RPCStatus(NodeError.stopped), attempts > 1 else { return }
            loop.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) {
                loop.batch { self?.giveUp(key, by: txn, attempts: attempts - 1) }
            }
        }
        gate?.refreshIfReloaded()
        let subscribers = (gate?.plugins.set.keySubscriptions ?? []).filter { $0.contains(key) }.map(\.plugin)
        guard !subscribers.isEmpty else {
            return propose(Command.encode(kind: .txn, origin: .core, body: txn), then: done)
        }
        let delay = TimeAmount.milliseconds(StateMachineConfiguration.maxScriptDelayMilliseconds)
        ForcedDelete(.txn, txn, subscribers: subscribers, deadline: .now() + delay, self).run(then: done)
    }
}
