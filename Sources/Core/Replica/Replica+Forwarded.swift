// The leader handles the requests that followers forward. Replica+Proposals.swift has the follower's side.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Handles a follower's request. The leader accepts each request number of a run at most once.
    func handle(_ request: PeerRequest, now: Instant) {
        // Do not respond to requests of forgotten terms. The sender would propose a rejected request again, and if this
        // member had accepted it, there would be two entries. The sender learns the outcome from the first entry of a
        // later term.
        guard request.term <= raft.term, request.term > uncertainTerm else { return }
        var count: UInt64 = 1
        if case .propose(let entries) = request.body { count = UInt64(entries.count) }
        // A renewal may overtake earlier requests, which must still be accepted. Repeating it does no harm.
        let isRenewal = if case .renewLease = request.body { true } else { false }
        guard count > 0, request.number <= .max - count,
            isRenewal || noteTaken(request.run, through: request.number + count - 1, first: request.number)
        else { return }
        guard request.term == raft.term, raft.role == .leader else {
            return respond(to: request, count: count, .rejected(.leaderChanged))
        }
        let requester = RequestOrigin.peer(request.from, run: request.run, number: request.number)
        switch request.body {
        case .propose(let entries): proposeForwarded(entries, of: request, count: count, now: now)
        case .changeMembership(let bytes):
            guard let changes = ChangeList(decoding: bytes) else {
                return respond(to: request, count: 1, .rejected(.unhealthyCluster))
            }
            changeMembership(changes.changes, requester, since: now)
        case .renewLease(let id): ask(.renew(id), requester, since: now)
        case .leaseTimeToLive(let id, let withKeys):
            ask(.timeToLive(id, withKeys: withKeys), requester, since: now)
        }
    }

    private func proposeForwarded(_ entries: [[UInt8]], of request: PeerRequest, count: UInt64, now: Instant) {
        for (position, entry) in entries.enumerated() {
            let tag = EntryTag(run: request.run, number: request.number + UInt64(position))
            guard EntryTag(command: entry) == tag else {
                effects.warnings.append(
                    "member \(request.from) forwarded a command with a wrong tag")
                return respond(to: request, count: count, .rejected(.requestTooLarge))
            }
        }
        // The sender proposes them again, and finds the obstacle itself once it knows as much as this leader.
        guard entries.allSatisfy({ obstacle(to: $0) == nil }) else {
            return respond(to: request, count: count, .rejected(.leaderChanged))
        }
        guard backend.pendingBytes <= configuration.maxPendingBytes else {
            return respond(to: request, count: count, .rejected(.tooManyRequests))
        }
        let space = findSpace(for: entries, now: now)
        do throws(ProposalError) {
            let admitted = space.admitted(of: entries)
            if !admitted.isEmpty { _ = try append(admitted) }
            quotaLedger.charge(space.cost, through: raft.lastIndex)
            postpone(space.postponed, of: request)
        } catch {
            switch error {
            case .notLeader, .transferring:
                respond(to: request, count: count, .rejected(.leaderChanged))
            case .payloadTooLarge, .emptyPayload:
                respond(to: request, count: count, .rejected(.requestTooLarge))
            case .uncommittedFull, .configChangePending, .notCommittedInTerm, .configChangeRejected:
                respond(to: request, count: count, .rejected(.tooManyRequests))
            }
        }
    }

    /// Returns commands to their member, with one response for each run of ascending `positions`. After `leaderChanged`
    /// a member of any version proposes a command again at its next tick.
    private func postpone(_ positions: [Int], of request: PeerRequest) {
        var start = 0
        for end in positions.indices where end + 1 == positions.count || positions[end + 1] != positions[end] + 1 {
            let first = UInt64(positions[start])
            respond(to: request, skipping: first, count: UInt64(end + 1 - start), .rejected(.leaderChanged))
            start = end + 1
        }
    }

    private func respond(to request: PeerRequest, skipping: UInt64 = 0, count: UInt64, _ body: PeerResponse.Body) {
        effects.messages.append(
            .response(
                PeerResponse(
                    from: raft.id, to: request.from, run: request.run, number: request.number + skipping,
                    count: count, body: body)))
    }

    /// Records request numbers as accepted.
    ///
    /// - Returns: whether they are new. Numbers ascend within a run. A request that arrives after a later one is
    ///   dropped, and its sender times out.
    private func noteTaken(_ run: UInt64, through last: UInt64, first: UInt64) -> Bool {
        if let known = takenRequests[run] {
            guard first > known.number else { return false }
        } else if takenRequests.count >= configuration.maxKnownRuns {
            // Requests of earlier terms are rejected anyway, so their runs may be forgotten.
            let term = raft.term
            takenRequests = takenRequests.filter { $0.value.term == term }
            // This also forgets whether their requests were accepted.
            uncertainTerm = max(uncertainTerm, term - 1)
            if takenRequests.count >= configuration.maxKnownRuns { return false }
        }
        takenRequests[run] = (last, raft.term)
        return true
    }
}
