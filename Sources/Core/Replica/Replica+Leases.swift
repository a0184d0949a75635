// The leader's work on leases: it revokes expired leases and records the remaining time of the others in the log.
//
// The number of revocations in progress is limited. When some have been applied, the next ones are proposed at once.
// The number of leases that can expire per second therefore depends on the log's speed, not on the heartbeat interval.

import MoonraftBase
import MoonraftStateMachine

extension Replica {
    /// Whether this member may expire leases now. Nothing can be proposed during a leadership transfer, and only a
    /// member that serves clients gets their renewals.
    private var tendsLeases: Bool {
        raft.role == .leader && hasAppliedInTerm && raft.transferTarget == nil && serving == .yes
    }

    /// Starts to count the time of all leases on this leader.
    func takeOverLeases(_ now: Instant) {
        // If there are other voters, another leader may have renewed leases until a moment ago.
        let extend = raft.confState.voters.count > 1 ? configuration.electionTimeout : .zero
        machine.promote(now: leases.time(at: now), extendMilliseconds: extend.wholeMilliseconds)
    }

    /// Does the lease work that is due and schedules the next turn.
    func checkLeases(now: Instant) {
        let time = leases.time(at: now)
        guard tendsLeases else { return leases.wake(at: nil, now: now) }
        revokeExpiredLeases(now: now)
        machine.checkpointLeases(now: time) { proposeOwn([$0], now: now) }
        leases.wake(at: machine.nextLeaseDeadline, now: now)
    }

    /// Proposes revocations, up to the limit of those in progress.
    func revokeExpiredLeases(now: Instant) {
        guard tendsLeases else { return }
        let time = leases.time(at: now)
        let horizon = leaderState.expiryHorizon.advance(to: time, raft)
        let expired = machine.expiredLeases(now: time, dueBy: horizon, max: LeaseSchedule.maxExpiredLeases)
        if !expired.isEmpty { expire(expired, areContested: false, now: now) }
    }

    private func expire(_ ids: [Int64], areContested: Bool, now: Instant) {
        let expiry = leases.planExpiry(of: ids, areContested: areContested, in: machine, now: now)
        effects.expiredLeases += expiry.scripted
        proposeOwn(expiry.entries, now: now)
    }

    /// Plans again for the leases whose revocations have met other keys or other plugins than expected.
    func expireContestedLeases(now: Instant) {
        let contested = leases.takeContested()
        if tendsLeases { expire(contested, areContested: true, now: now) }
    }
}
