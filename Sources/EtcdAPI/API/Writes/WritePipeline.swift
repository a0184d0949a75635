// The life of a write, from its admission to its response. Every write of the API takes this path: those of clients, of locks and
// elections, and of scripts. So do some commands of the member itself. Request+Writes.swift has the ways in.
//
//     stage      what it does                                       waits for
//     validate   checks the size                                    nothing
//     estimate   finds the cost, and rejects too costly a write     nothing
//     reserve    memory    (MemoryPool)                             its client to read earlier responses
//                keys      (ConflictQueue)                          scripts that have reserved them
//                space     (StorageQuota)                           a compaction, or the results of earlier writes
//                records   (RecordLoader)                           the disk
//                a slot    (ProposalWindow)                         its client's turn in the log
//                index     (IndexShares)                            nothing; without a share it returns to `space`
//     propose    gives the entry to the replica                     a replica or a leader whose queues are full
//     complete   releases the reservations, responds, and informs the audit
//
// Usually nothing waits, and the entry is in the replica's mailbox when `start` returns. A waiting write keeps its call, and the call
// is charged for the memory of its request. That bounds all of these queues, so none of them rejects a write for being full.

import MoonraftBase
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

/// Takes one write through the stages above.
final class WritePipeline: ResponseWaiter, @unchecked Sendable {
    // Unchecked: it travels to the replica and back. The event loop of the request is the owner.
    typealias Completion = (Result<ApplyResult, RPCStatus>) -> Void

    /// Who gets the result.
    enum Recipient {
        /// The result ends the call. `body` replaces the fields that follow the header.
        case client(showsRevision: Bool, body: [UInt8]?)
        /// A service continues with the result, even if the call has ended. `status` translates the errors of the state machine.
        case service(status: (ApplyError) -> RPCStatus, Completion)
    }

    /// Reservations of keys are advice, so a write goes ahead after this time.
    private static let maxKeyWait = TimeAmount.milliseconds(500)
    /// The result of a transaction begins with the field `succeeded`, unless that is false.
    private static let succeededTag: UInt8 = 2 << 3

    let loopIndex: Int
    let requester: String?
    private let request: Request
    /// It outlives all requests of its loop.
    private unowned(unsafe) let context: LoopContext
    private let entry: [UInt8]
    private let recipient: Recipient
    private let outlivesCall: Bool
    private var cost = RequestCost()
    private var reservedBytes: Int64 = 0
    /// Nil unless the index is scarce.
    private var indexClaim: IndexShares.Claim?
    private var slot: ProposalWindow.Slot?
    /// The replica sets this before it responds, while the loop does not use it.
    private var times = ProposalTimes()

    /// - Parameters:
    ///   - requester: the client, for changes that are logged with their requester.
    ///   - outlivesCall: whether the write cleans up after its call, and must go ahead although that call has ended.
    init(
        _ command: [UInt8], of request: Request, for recipient: Recipient, requester: String? = nil,
        outlivesCall: Bool = false
    ) {
        self.request = request
        self.recipient = recipient
        self.outlivesCall = outlivesCall
        self.requester = requester
        let context = request.context
        self.context = context
        loopIndex = context.loop.index
        entry = request.signing(request.changes?.entry(for: command) ?? command)
    }

    // MARK: Validate and estimate

    func start() {
        if context.isTooLarge(entry) { return fail(.requestTooLarge) }
        if let rejection = estimate() { return fail(rejection) }
        reserveResponse()
    }

    /// - Returns: the error for a write that costs too much.
    private func estimate() -> RPCStatus? {
        cost = context.cost(of: entry, added: request.changes?.writeSet?.writes)
        guard let rejection = context.rejection(of: entry, costing: cost) else { return nil }
        request.call.noteRejection(for: .work)
        return rejection
    }

    // MARK: Reserve

    /// The response of an applied write cannot wait. So a large one gets its memory now.
    private func reserveResponse() {
        guard needsResponseMemory else { return reserveKeys() }
        let bytes = cost.limited.responseBytes
        // Writes that kept their earlier reservations could wait for each other.
        request.call.reserveResponse(bytes: 0)
        guard request.call.hasCapacity(for: bytes) else {
            return request.call.waitForCapacity { [self] in resume(with: reserveResponse) }
        }
        request.call.reserveResponse(bytes: bytes)
        reserveKeys()
    }

    private var needsResponseMemory: Bool {
        guard cost.limited.responseBytes >= ServerCall.smallResponseBytes, case .client = recipient else {
            return false
        }
        return !request.call.hasReservedResponse(bytes: cost.limited.responseBytes)
    }

    /// Yields to a script that has lost twice against plain writes. A write with tracked reads has had its turn in admission.
    private func reserveKeys() {
        guard context.status.reservations.holdsAllWrites, request.changes?.writeSet?.retry == nil,
            let queue = request.path.gate?.conflicts,
            let footprint = ConflictQueue.Footprint(plain: entry, added: request.changes?.request.added ?? []),
            queue.blocks(footprint, seniority: .max)
        else { return reserveSpace() }
        // Only the reservations that exist now hold it back.
        let seniority = context.status.appliedIndex.load(ordering: .relaxed) &+ 1
        queue.wait(footprint, seniority: seniority, until: .now() + Self.maxKeyWait) { [self] _ in
            resume(with: reserveSpace)
        }
    }

    private func reserveSpace() {
        guard context.quota.hasSpace(for: cost, of: indexUser) else { return waitForSpace() }
        reservedBytes = cost.quotaBytes
        context.quota.reserve(reservedBytes)
        loadRecords()
    }

    private func waitForSpace() {
        context.waitForSpace(for: cost, of: indexUser, request.call) { [self] error in
            guard let error else { return resume(with: reserveSpace) }
            fail(error == .noSpace ? status(for: .noSpace) : error)
        }
    }

    private var indexUser: String? { cost.indexGrowth == nil ? nil : request.indexUser }

    /// Loads the records that apply will read, because a turn must not wait for the disk.
    private func loadRecords() {
        guard context.reader.isCold else { return reserveSlot() }
        context.loader.load(recordsOf: entry, in: context.node.store) { [self] hasWaited in
            hasWaited ? resume(with: reserveSlot) : reserveSlot()
        }
    }

    private func reserveSlot() {
        let window = context.proposals
        slot = window.acquire(windowBytes, for: request.call)
        if slot != nil { return takeIndexShare() }
        window.wait(for: windowBytes, request.call) { [self] granted in
            guard let granted else { return fail(.tooManyRequests) }
            slot = granted
            resume {
                slot = window.raising(granted, to: windowBytes)
                takeIndexShare()
            }
        }
    }

    private var windowBytes: Int { ProposalWindow.bytes(of: entry, costing: cost) }

    /// This comes last, because the writes that were ahead in the queues may have used up the share.
    private func takeIndexShare() {
        guard let growth = cost.indexGrowth else { return propose() }
        indexClaim = context.quota.takeIndexShare(growth, of: indexUser)
        guard indexClaim != nil else {
            release()
            return waitForSpace()
        }
        propose()
    }

    /// Continues after a wait. The keys that the write covers may have changed meanwhile, and its cost with them.
    private func resume(with nextStage: () -> Void) {
        if isAbandoned(at: .now) { return fail(request.call.isWanted() ? .deadlineExceeded : request.call.status) }
        if let rejection = estimate() { return fail(rejection) }
        guard needsResponseMemory else { return nextStage() }
        release()
        reserveResponse()
    }

    func isAbandoned(at now: Instant) -> Bool { !outlivesCall && request.call.hasEnded(by: now) }

    // MARK: Propose

    private func propose() {
        if context.isApplyLagging || !context.node.propose(entry, waiter: self, context.turns) { proposeLater() }
    }

    /// A queue of this member or of its leader is full, so the entry is in no log. It keeps its slot, which slows the writes behind it.
    private func proposeLater() {
        context.progress.retry(waitingSince: request.call.arrivedAt) { [self] error in
            if let error { return fail(RPCStatus(error)) }
            resume(with: propose)
        }
    }

    func finished(_ proposal: FinishedProposal) { times = ProposalTimes(proposal: proposal, finishedAt: .now) }

    func replicaResponded(_ response: Result<AppliedProposal, NodeError>) {
        context.loop.assertOwner()
        switch response {
        case .success(let applied):
            let position = Request.LogPosition(
                revision: applied.result.revision, index: applied.index, term: applied.term)
            complete(applied.result, at: position)
        case .failure(.tooManyRequests): proposeLater()
        case .failure(let error):
            noteTimes(index: nil)
            request.trail?.failed(with: error)
            fail(RPCStatus(error))
        }
    }

    // MARK: Complete

    private func complete(_ result: ApplyResult, at position: Request.LogPosition) {
        release(wasApplied: true, changes: result.events)
        noteTimes(index: position.index)
        if result.error == .conflict, retryConflict(result, at: position) { return }
        request.trail?.applied(result)
        let denial = result.unmet.isEmpty ? nil : request.reportUnmetPreconditions(result.unmet)
        guard let error = result.error else { return succeed(result, at: position) }
        switch (error, recipient) {
        case (.pluginsChanged, .client):
            return Command.body(of: entry).withUnsafeBytes { request.evaluateAgain($0, at: position) }
        case (.permissionDenied, .client): request.reportRejection()
        case (.noSpace, _) where !context.status.hasNoSpaceAlarm:
            // The database has grown since the check. As in etcd, the operator gets the alarm without another write.
            context.waitForSpace(for: cost, of: nil, request.call) { _ in }
        default: break
        }
        // etcd applies the write that fills its quota too, and its clients know that error.
        let isResponseLost = result.events != nil && error != .noSpace
        fail(denial ?? (isResponseLost ? status(for: error).afterApply : status(for: error)), at: position)
    }

    /// Admits the request again, because keys have changed since its scripts read them. It then gets a new pipeline.
    private func retryConflict(_ result: ApplyResult, at position: Request.LogPosition) -> Bool {
        guard let writeSet = request.changes?.writeSet,
            let (status, admitAgain) = writeSet.lost(result, at: position.index, request.trail?.statistics.take())
        else { return false }
        request.conclude(status, at: position)
        request.call.dropTrailers()
        admitAgain()
        return true
    }

    /// Lets a diagnosis name who fills the database, leaks leases, deletes keys or writes in vain.
    private func chargeClient(for result: ApplyResult) {
        let call = request.call
        call.client.use.writtenBytes &+= entry.count
        if case .client = recipient {
            if let events = result.events {
                context.observer.offer(.write(events), of: call)
            } else if Method(call) == .txn, result.body.first != Self.succeededTag {
                context.observer.offer(.failedTxn(Array(Command.body(of: entry))), of: call)
            }
        }
        switch Method(call) {
        case .put: return
        case .leaseGrant: call.client.use.grantedLeases += 1
        case .leaseRevoke: call.client.use.grantedLeases -= 1
        default: break
        }
        // A delete can have millions of events, so the last one speaks for all.
        if let events = result.events?.events, events.last?.isDelete == true {
            call.client.use.deletedKeys += events.count
        }
    }

    private func succeed(_ result: ApplyResult, at position: Request.LogPosition) {
        chargeClient(for: result)
        switch recipient {
        case .client(let showsRevision, let body):
            request.respond(
                revision: showsRevision ? result.revision : 0, term: position.term, body: body ?? result.body,
                at: position, about: times.description(of: request.call, changed: result.events))
        case .service(_, let completion):
            completion(.success(result))
            request.conclude(.ok, at: position)
        }
    }

    private func fail(_ status: RPCStatus, at position: Request.LogPosition = Request.LogPosition()) {
        release()
        switch recipient {
        case .client: request.reject(status, at: position, about: times.description(of: request.call))
        case .service(_, let completion):
            completion(.failure(request.trail?.shown(status, on: request.call) ?? status))
            request.conclude(status, at: position)
        }
    }

    private func release(wasApplied: Bool = false, changes: EventBatch? = nil) {
        context.quota.release(exchange(&reservedBytes, with: 0))
        if let claim = indexClaim.take() { context.quota.finish(claim, changes: changes) }
        if let slot = slot.take() { context.proposals.release(slot, wasApplied: wasApplied) }
    }

    private func status(for error: ApplyError) -> RPCStatus {
        if case .service(let translate, _) = recipient { translate(error) } else { RPCStatus(error) }
    }

    private func noteTimes(index: UInt64?) {
        if case .client = recipient { times.note(on: request.call, index: index, context) }
    }
}

/// When the replica has handled an entry, for traces and for the log of slow requests.
struct ProposalTimes {
    /// Nil unless the entry was applied or has timed out.
    var proposal: FinishedProposal?
    var finishedAt = Instant.distantPast

    /// Tells the call where the time of its entry went, if anybody will ask.
    ///
    /// - Parameter index: nil if the entry was not applied.
    func note(on call: ServerCall, index: UInt64?, _ context: LoopContext) {
        guard let proposal, call.observer != nil || context.observer.isAmongSlowest(call) else { return }
        let ready = call.trace?.lastEnd ?? Instant(call.arrivedAt) + call.steps.total
        // A turn that was running has taken the entry with the time at which it began.
        let taken = min(max(ready, proposal.since), finishedAt)
        let sync = index.flatMap(context.status.syncs.time).flatMap { $0.upperBound <= finishedAt ? $0 : nil }
        // A turn that syncs the log itself does not read the clock afterwards.
        let committed = min(max(taken, proposal.until, sync?.upperBound ?? taken), finishedAt)
        call.spent(.queue, from: ready, to: taken)
        call.spent(.replication, from: taken, to: committed)
        if let sync { call.spent(.sync, from: max(taken, sync.lowerBound), to: sync.upperBound) }
        guard let index else { return }
        call.spent(.apply, from: committed, to: finishedAt)
        call.trace?.note("moonraft.log_index", Int64(clamping: index))
    }

    func description(of call: ServerCall, changed: EventBatch? = nil) -> SlowRequest {
        SlowRequest(proposal, changed, arrivedAt: Instant(call.arrivedAt))
    }
}
