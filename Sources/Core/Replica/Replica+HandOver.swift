// Every hand-over of leadership. `Succession` decides, unless a client names the target.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    private var situation: Succession.Situation {
        Succession.Situation(raft: raft, participation: participation, liveness: liveness, now: ticker.lastTick)
    }

    /// By how much the fastest quorum syncs more slowly than this member. An unknown time counts as short.
    var syncLeadOverQuorum: Duration {
        let voters = raft.confState.voters
        let others = voters.filter { $0 != raft.id }.map { participation.info(of: $0)?.candidacy.syncTime ?? .zero }
        let slowest = others.sorted().prefix(voters.count / 2).last ?? .zero
        return slowest - (leadership.succession.own.current.syncTime ?? .zero)
    }

    /// - Returns: whether a transfer has begun.
    @discardableResult func handOver(_ reason: HandOverReason, among permitted: [MemberID]? = nil) -> Bool {
        guard let target = leadership.succession.begin(reason, among: permitted, in: situation) else { return false }
        return (try? raft.transferLeadership(to: target)) != nil
    }

    /// Runs at each tick.
    func reviewLeadership(_ now: Instant) {
        if let failed = leadership.succession.tick(in: situation) {
            let text =
                "\(view.describe(failed.target)) did not take over; it was asked to lead because \(failed.reason)"
            effects.logEvents.append(.note(.warning, text))
        }
        announce { [candidacy = leadership.succession.own.current] in $0.candidacy = candidacy }
        guard raft.role == .leader else { return }
        let target = leadership.succession.review(
            backend, isStalled: isStalled, isServing: serving.isReadable, in: situation)
        if let target { try? raft.transferLeadership(to: target) }

        // A leader resigns when its disk stalls and a quorum has better ones. If all disks are slow, a successor would be no
        // faster, and its election would take long, because votes need syncs too.
        ticker.othersReached(raft.indexWithinReachOfOthers)
        guard ticker.isDiskSlowerThanQuorum, let since = ticker.persistingSince else { return }
        statistics.stallResignations &+= 1
        leadership.stalled = now - since
        raft.resign(to: leadership.succession.ranking(in: situation).bestWithLongestLog)
    }

    /// The node may stop when a new leader is known or an election timeout has passed.
    func beginStop(_ now: Instant) {
        guard stopDeadline == nil else { return }
        stopDeadline = now + configuration.electionTimeout
        if !handOver(.stopping) { effects.isStopped = true }
    }

    // MARK: A client's move

    func transferLeadership(to target: MemberID, _ waiter: any ResponseWaiter<Void>, now: Instant) {
        do throws(TransferError) {
            try raft.transferLeadership(to: target)
            leadership.succession.transferRequested()
            if let replaced = membership.beginTransfer(to: target, waiter, now: now) {
                respond(replaced, .failure(.transferTimedOut))
            }
        } catch {
            switch error {
            case .notLeader: respond(waiter, .failure(.notLeader))
            case .alreadyLeader: completeMove(waiter)
            case .unknownMember, .notVoter: respond(waiter, .failure(.badTransferTarget))
            }
        }
    }

    /// The Hello tells the leader that an operator has chosen it.
    func completeMove(_ waiter: any ResponseWaiter<Void>) {
        leadership.succession.moveCompleted()
        announce { [term] in $0.manualMoveTerm = term }
        respond(waiter, .success(()))
    }

    /// Fails a transfer if Raft has aborted it, or there has been no leader for too long.
    func checkTransfer(_ now: Instant) {
        guard raft.transferTarget == nil,
            let waiter = membership.takeFailedTransfer(
                leader: raft.leader, timeout: configuration.requestTimeout, now: now)
        else { return }
        respond(waiter, .failure(.transferTimedOut))
    }
}
