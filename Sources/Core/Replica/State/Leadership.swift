// Reports each change of leaders once, with the reason.

import MoonraftBase
import MoonraftRaftCore

/// The leader as this member last knew it, and who should follow.
struct Leadership {
    var succession: Succession
    private var leader: MemberID?
    private var term: Term = 0
    /// When the last leader was lost, or the process began.
    private var leaderlessSince: Instant
    /// The ticks since then. Unlike the clock, they omit recovery and pauses, during which this member could reach nobody.
    private(set) var leaderlessTicks = 0
    /// The member whose message raised the term, and the member to which this leader was then transferring leadership.
    private var termRaised: (by: MemberID, target: MemberID?)?
    /// When the leader was last heard. Saved before its connection was lost.
    var heardAt: Instant?
    /// How long this member's disk has stalled. Set when it resigns for that reason.
    var stalled: Duration?

    init(_ configuration: ReplicaConfiguration, now: Instant) {
        succession = Succession(configuration)
        leaderlessSince = now
    }

    mutating func tick() {
        if leader == nil { leaderlessTicks += 1 }
    }

    /// Whether this counts as a change of leader. As in etcd, it does when the same one returns after a time without any.
    func isChange(to new: MemberID?) -> Bool { new != nil && new != leader }

    /// A message from `peer` has raised the term.
    mutating func termRaised(by peer: MemberID, handingOverTo target: MemberID?) {
        termRaised = (peer, target)
    }

    /// Returns the log events for a new state.
    ///
    /// - Parameters:
    ///   - own: this member.
    ///   - heard: when a member was last heard from; nil if it is not connected.
    mutating func changed(
        to soft: SoftState, own: MemberID, isMember: Bool, now: Instant, electionTimeout: Duration,
        heard: (MemberID) -> Instant?, name: (MemberID) -> MemberName
    ) -> [NodeLogEvent] {
        defer {
            if leader != nil, soft.leader == nil { leaderlessSince = now }
            if soft.leader != nil { leaderlessTicks = 0 }
            if soft.leader != leader { heardAt = nil }
            leader = soft.leader
            term = soft.term
            termRaised = nil
            stalled = nil
            succession.leaderChanged()
        }
        if soft.leader == leader, soft.term == term || leader == nil { return [] }
        var logEvents: [NodeLogEvent] = []
        if let old = leader, soft.leader == nil || old == own {
            let loss: LeaderLoss
            if let stalled {
                loss = .diskStalled(stalled)
            } else if old == own, !isMember {
                loss = .removed
            } else if old == own {
                loss =
                    termRaised.map { raised in
                        let peer = name(raised.by)
                        return raised.target == nil ? .laterTerm(from: peer) : .handedOver(to: peer, succession.reason)
                    } ?? .noMajority(electionTimeout: electionTimeout)
            } else {
                // The member that raised the term may have been the first to miss the leader.
                let silence = (heard(old) ?? heardAt).map { now - $0 }
                if let termRaised, let silence, silence < electionTimeout / 2 {
                    loss = .laterTerm(from: name(termRaised.by))
                } else {
                    loss = .silent(silence)
                }
            }
            logEvents.append(.leaderLost(name(old), term: term, loss))
        }
        if let new = soft.leader {
            logEvents.append(
                .leaderElected(
                    name(new), term: soft.term, previous: leader.map(name),
                    withoutLeader: leader == nil ? now - leaderlessSince : .zero))
        }
        return logEvents
    }
}
