// The leader handles the requests that followers forward. Replica+Proposals.swift has the follower's side.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Handles a follower's request. The leader accepts each request number of a run at most once.
    func handle(_ request: PeerRequest, now: Instant) {
        switch forwarded.receive(request, term: raft.term, isLeader: raft.role == .leader) {
        case .accept: serve(request, now: now)
        case .reject: reject(request, .leaderChanged)
        case .rejectAndEndTerm:
            reject(request, .leaderChanged)
            endTerm()
        case .ignore: break
        }
    }

    /// Starts a new term without an election timeout. If no follower can take over now, the repeated request tries again.
    private func endTerm() {
        if isSoleVoter {
            raft.resign(to: nil)
            raft.campaign()
        } else if !handOver(.tooManyRuns) {
            return
        }
        let reason = "other members have restarted \(configuration.maxKnownRuns) times during it"
        effects.logEvents.append(.note(.warning, "this leader ends its term, because \(reason)"))
    }

    private func serve(_ request: PeerRequest, now: Instant) {
        func origin<Value>() -> RequestOrigin<Value> { .peer(request.from, run: request.run, number: request.number) }
        switch request.body {
        case .propose(let entries): proposeForwarded(entries, of: request, now: now)
        case .changeMembership(let bytes):
            guard let changes = ChangeList(decoding: bytes) else {
                return reject(request, .unhealthyCluster)
            }
            changeMembership(changes.changes, origin(), since: now)
        case .renewLease(let id): serve(.renew(id, origin()), of: request.from, now: now)
        case .leaseTimeToLive(let id, let withKeys):
            serve(.timeToLive(id, withKeys: withKeys, origin()), of: request.from, now: now)
        }
    }

    private func proposeForwarded(_ entries: [[UInt8]], of request: PeerRequest, now: Instant) {
        guard request.hasRightTags else {
            effects.warnings.append("member \(request.from) forwarded a command with a wrong tag")
            return reject(request, .requestTooLarge)
        }
        // The sender proposes them again, and rejects them itself once it knows as much as this leader.
        guard entries.allSatisfy({ rejection(of: $0) == nil }) else {
            return reject(request, .leaderChanged)
        }
        guard !backend.schedule.isBacklogFull else {
            return reject(request, .tooManyRequests)
        }
        let space = findSpace(for: entries, now: now)
        do throws(ProposalError) {
            let admitted = space.admitted(of: entries)
            if !admitted.isEmpty { _ = try clock.propose(admitted, to: &raft, machine) }
            leaderState.quotaLedger.charge(space.cost, through: raft.lastIndex)
            effects.messages += request.rejections(of: space.postponed, space.isDiskFull ? .diskFull : .leaderChanged)
        } catch {
            switch error {
            case .notLeader, .transferring:
                reject(request, .leaderChanged)
            case .payloadTooLarge, .emptyPayload:
                reject(request, .requestTooLarge)
            case .uncommittedFull, .configChangePending, .notCommittedInTerm, .configChangeRejected:
                reject(request, .tooManyRequests)
            }
        }
    }

    private func reject(_ request: PeerRequest, _ error: NodeError) {
        effects.messages.append(request.rejection(skipping: 0, count: request.count, error))
    }
}

extension PeerRequest {
    fileprivate var hasRightTags: Bool {
        guard case .propose(let entries) = body else { return true }
        return entries.indices.allSatisfy {
            EntryTag(command: entries[$0]) == EntryTag(run: run, number: number + UInt64($0))
        }
    }

    /// Returns commands to their member, with one response for each run of ascending `positions`. After `leaderChanged`
    /// a member of any version proposes a command again at its next tick.
    fileprivate func rejections(of positions: [Int], _ error: NodeError) -> [PeerMessage] {
        var messages: [PeerMessage] = []
        var start = 0
        for end in positions.indices where end + 1 == positions.count || positions[end + 1] != positions[end] + 1 {
            messages.append(rejection(skipping: UInt64(positions[start]), count: UInt64(end + 1 - start), error))
            start = end + 1
        }
        return messages
    }

    fileprivate func rejection(skipping: UInt64, count: UInt64, _ error: NodeError) -> PeerMessage {
        .response(
            PeerResponse(from: to, to: from, run: run, number: number + skipping, count: count, body: .rejected(error)))
    }
}
