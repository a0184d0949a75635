// The leader's work on leases: it revokes expired leases and records the remaining time of the others in the log.
//
// The number of revocations in progress is limited. When some have been applied, the next ones are proposed at once.
// The number of leases that can expire per second therefore depends on the log's speed, not on the heartbeat interval.

import MoonraftBase
import MoonraftStateMachine

extension Replica {
    /// Shortest time between two turns for leases. Leases that expire shortly after each other share a turn.
    private static let leasePause: Duration = .milliseconds(50)

    /// Whether this member may expire leases now. Nothing can be proposed during a leadership transfer, and only a
    /// member that serves clients gets their renewals.
    private var tendsLeases: Bool {
        raft.role == .leader && hasAppliedInTerm && raft.transferTarget == nil && serving == .yes
    }

    /// Starts to count the time of all leases on this leader.
    func takeOverLeases(_ now: Instant) {
        // If there are other voters, another leader may have renewed leases until a moment ago.
        let extend = raft.confState.voters.count > 1 ? configuration.electionTimeout : .zero
        machine.promote(now: leaseClock.read(now), extendMilliseconds: extend.wholeMilliseconds)
    }

    /// Does the lease work that is due and schedules the next turn.
    func checkLeases(now: Instant) {
        let time = leaseClock.read(now)
        leaseWake = .distantFuture
        guard tendsLeases else { return }
        revokeExpiredLeases(now: now)
        machine.checkpointLeases(now: time) { proposeOwn([$0], now: now) }
        if let next = machine.nextLeaseDeadline {
            leaseWake = max(leaseClock.hostTime(of: next), now + Self.leasePause)
        }
    }

    /// Proposes revocations, up to the limit of those in progress.
    func revokeExpiredLeases(now: Instant) {
        guard tendsLeases else { return }
        let expired = machine.expiredLeases(now: leaseClock.read(now), max: configuration.maxExpiredLeases)
        if expired.isEmpty { return }
        guard followedKeys.isEmpty || machine.featureLevel < .version06 else { return expire(expired, now: now) }
        proposeOwn(expired.map { Command.leaseRevoke(id: $0, origin: .core) }, now: now)
    }

    /// Revokes expired leases while scripts follow keys (StateMachine/Additions/ScriptedExpiry.swift).
    private func expire(_ leases: [Int64], areContested: Bool = false, now: Instant) {
        var entries: [[UInt8]] = []
        for id in leases {
            switch machine.planExpiry(of: id, followedKeys, isContested: areContested, now: leaseClock.read(now)) {
            case .propose(let entry): entries.append(entry)
            case .runScripts(let followers, let milliseconds):
                let lease = ExpiredLease(id: id, followers: followers, deadline: now + .milliseconds(milliseconds))
                effects.expiredLeases.append(lease)
            case nil: break
            }
        }
        proposeOwn(entries, now: now)
    }

    /// Plans again for the leases whose revocations have met other keys or other plugins than expected.
    func expireContestedLeases(now: Instant) {
        if tendsLeases { expire(contestedLeases, areContested: true, now: now) }
        contestedLeases = []
    }
}
