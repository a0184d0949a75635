// Requests that wait for the replica. They travel there and back.

import MoonraftBase
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

/// A request that waits for its command to be applied.
final class PendingWrite: ResponseWaiter, @unchecked Sendable {
    // Unchecked: the event loop of the request is the owner.
    private let request: Request
    let loopIndex: Int
    /// The proposed command. ``LoopContext/waitingWriteBytes`` includes its length until the result is known.
    private let entry: [UInt8]
    private let showsRevision: Bool
    let requester: String?
    /// The replica sets these before it responds, while the loop does not use them.
    private var proposal: FinishedProposal?
    private var finishedAt = Instant.distantPast
    private var slot: ProposalWindow.Slot?

    init(_ request: Request, _ entry: [UInt8], showsRevision: Bool, requester: String?) {
        self.requester = requester
        self.request = request
        self.entry = entry
        self.showsRevision = showsRevision
        loopIndex = request.context.loop.index
    }

    /// Proposes the entry as soon as the window has room for it.
    func propose() {
        let window = request.context.proposals
        if let outcome = window.admit(entry, for: request.call) { return admitted(outcome) }
        window.wait(entry, for: request.call) { [self] outcome in
            // A client that has cancelled may have written a newer value by now.
            guard case .success(let slot) = outcome, !request.call.isWanted() else { return admitted(outcome) }
            window.release(slot)
            admitted(.failure(request.call.status))
        }
    }

    private func admitted(_ outcome: Result<ProposalWindow.Slot, RPCStatus>) {
        switch outcome {
        case .success(let granted):
            slot = granted
            if let error = request.context.offer(entry, self) { replicaResponded(.rejected(error)) }
        case .failure(let status):
            request.context.waitingWriteBytes -= entry.count
            request.reject(status, about: description())
        }
    }

    func finished(_ proposal: FinishedProposal) {
        self.proposal = proposal
        finishedAt = .now
    }

    /// Tells the call where the time of its entry went, if anybody will ask.
    ///
    /// - Parameter index: nil if the entry was not applied.
    private func noteTimes(index: UInt64?) {
        let call = request.call
        let context = request.context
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

    private func description(_ changed: EventBatch? = nil) -> SlowRequest {
        SlowRequest(proposal, changed, arrivedAt: Instant(request.call.arrivedAt))
    }

    func replicaResponded(_ response: ReplicaResponse) {
        request.context.loop.assertOwner()
        request.context.waitingWriteBytes -= entry.count
        if let slot = slot.take() { request.context.proposals.release(slot, after: response) }
        switch response {
        case .applied(let result, let index, let term):
            noteTimes(index: index)
            let position = Request.LogPosition(revision: result.revision, index: index, term: term)
            if request.trail?.retriesConflict(result, index: index, term: term, request.call) == true { return }
            request.trail?.applied(result)
            let denial = result.unmet.isEmpty ? nil : request.trail?.failed(result.unmet, request.call)
            if result.error == .pluginsChanged {
                // This command had no effect.
                Command.body(of: entry).withUnsafeBytes { request.evaluateAgain($0, at: position) }
            } else if let error = result.error {
                if error == .permissionDenied { request.reportRejection() }
                if error == .noSpace { request.context.raiseAlarmIfFull(cost: Int64(entry.count)) }
                request.reject(denial ?? RPCStatus(error), at: position, about: description())
            } else {
                request.respond(
                    revision: showsRevision ? result.revision : 0, term: term,
                    body: request.trail?.response ?? result.body,
                    at: position, about: description(result.events))
            }
        case .rejected(let error):
            noteTimes(index: nil)
            request.reject(request.trail?.failed(with: error) ?? RPCStatus(error), about: description())
        default: preconditionFailure("a command got the response \(response)")
        }
    }
}

/// A request that waits until a linearizable read is allowed.
final class PendingRead: ResponseWaiter, @unchecked Sendable {
    // Unchecked: the event loop of the request is the owner.
    private let request: Request
    let loopIndex: Int
    private let about: () -> SlowRequest
    private let body: () throws -> Void
    /// The request, if the plugins must evaluate it again after they have changed.
    private let message: [UInt8]?
    private let since: Instant

    init(
        _ request: Request, _ about: @escaping () -> SlowRequest, again message: [UInt8]?,
        _ body: @escaping () throws -> Void
    ) {
        self.message = message
        self.request = request
        self.about = about
        self.body = body
        since = request.call.now
        loopIndex = request.context.loop.index
    }

    func run() {
        request.context.loop.assertOwner()
        do { try body() } catch { request.reject(RPCStatus(error), about: about()) }
    }

    private func resume() {
        // A member that was behind has just learned of other plugins.
        guard let message, request.isEvaluatedByOldPlugins else { return run() }
        message.withUnsafeBytes { request.evaluateAgain($0) }
    }

    func replicaResponded(_ response: ReplicaResponse) {
        request.call.spent(.readIndex, from: since, to: request.call.now)
        switch response {
        case .readReady: request.call.schedule(resume)
        case .rejected(let error): request.reject(RPCStatus(error), about: about())
        default: preconditionFailure("a read got the response \(response)")
        }
    }
}
