import DequeModule
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The changes of members and of the leader that are under way, and what this member has told its disk, its operator and
/// its cluster about the members. The members themselves belong to the state machine.
struct Membership {
    typealias TransferWaiter = any ResponseWaiter<Void>

    /// A change that waits until the leader can propose it.
    struct QueuedChange {
        var list: ChangeList
        var requester: RequestOrigin<[Member]>
        var since: Instant
    }

    /// A leadership transfer that a client requested.
    private struct Transfer {
        var target: MemberID
        var waiter: TransferWaiter
        var since: Instant
    }

    /// A removed member stops after this many election timeouts.
    private static let removalTimeouts = 3

    /// Managed membership. It keeps its own state private.
    var management: Management

    private let maxQueuedChanges: Int
    private let electionTimeout: Duration
    private var changes: Deque<QueuedChange> = []
    /// Whether something has happened since the first change was last tried, so that another attempt may succeed.
    private var isRetryDue = false
    private var transfer: Transfer?
    /// The last content of the `MembershipStore`.
    private var saved: SavedMembership?
    /// The members as last reported to the operator.
    private var reported: [Member]
    /// Whether the cluster's membership lists this member's name and client URLs.
    private(set) var isPublished = false
    private var nextPublication: Instant = .distantPast
    /// When this member's removal was applied.
    private var removedAt: Instant?

    init(_ configuration: ReplicaConfiguration, members: [Member], saved: SavedMembership?) {
        management = Management(wanted: configuration.wantedMembers, electionTimeout: configuration.electionTimeout)
        maxQueuedChanges = configuration.maxQueuedChanges
        electionTimeout = configuration.electionTimeout
        reported = members
        self.saved = saved
    }

    // MARK: Queued changes

    @inline(__always) var hasChanges: Bool { !changes.isEmpty }
    @inline(__always) var isChangeDue: Bool { isRetryDue && hasChanges }
    var nextChange: QueuedChange? { changes.first }

    /// - Returns: false if the queue is full.
    mutating func enqueue(_ change: QueuedChange) -> Bool {
        guard changes.count < maxQueuedChanges else { return false }
        changes.append(change)
        isRetryDue = true
        return true
    }

    mutating func retryChanges() { isRetryDue = true }

    mutating func beginAttempt() { isRetryDue = false }

    /// ``nextChange`` has been proposed or rejected.
    mutating func dequeueChange() {
        precondition(hasChanges, "a change leaves an empty queue")
        changes.removeFirst()
    }

    /// Removes the changes at the front that arrived before `deadline`.
    mutating func takeChanges(before deadline: Instant = .distantFuture) -> [QueuedChange] {
        let taken = Array(changes.prefix { $0.since < deadline })
        changes.removeFirst(taken.count)
        return taken
    }

    // MARK: Leadership transfer

    /// - Returns: the client of the transfer that this one replaces.
    mutating func beginTransfer(to target: MemberID, _ waiter: TransferWaiter, now: Instant) -> TransferWaiter? {
        exchange(&transfer, with: Transfer(target: target, waiter: waiter, since: now))?.waiter
    }

    /// - Returns: the client whose transfer has succeeded.
    mutating func leaderChanged(to leader: MemberID?, now: Instant) -> TransferWaiter? {
        management.roleChanged(now: now)
        return transfer?.target == leader ? takeTransfer() : nil
    }

    /// Call it while Raft runs no transfer. The client's has failed if another member leads, or none has for too long.
    mutating func takeFailedTransfer(leader: MemberID?, timeout: Duration, now: Instant) -> TransferWaiter? {
        guard let transfer, leader != transfer.target, leader != nil || now - transfer.since > timeout else {
            return nil
        }
        return takeTransfer()
    }

    mutating func takeTransfer() -> TransferWaiter? { transfer.take()?.waiter }

    // MARK: This member

    /// - Parameter listed: this member as the cluster lists it.
    mutating func comparePublication(of own: Member, with listed: Member?) {
        isPublished = listed?.name == own.name && listed?.clientURLs == own.clientURLs
    }

    /// The update to propose now. It is repeated in each election timeout until it is applied.
    mutating func takePublication(of own: Member, listed: Member?, now: Instant) -> Member? {
        guard !isPublished, now >= nextPublication, var update = listed else { return nil }
        nextPublication = now + electionTimeout
        update.name = own.name
        update.clientURLs = own.clientURLs
        return update
    }

    mutating func removalApplied(now: Instant) { removedAt = removedAt ?? now }

    func mustStopAfterRemoval(now: Instant) -> Bool {
        removedAt.map { now - $0 > electionTimeout * Self.removalTimeouts } ?? false
    }

    // MARK: The copy outside the database

    /// The effect that saves the membership at `point`; nil if the saved one will do. A sole voter needs none.
    mutating func save(_ members: [Member], at point: SnapshotMetadata, own: MemberID) -> HandshakeEffect? {
        var new: SavedMembership? = SavedMembership(
            index: point.index, term: point.term, confState: point.confState,
            members: members.isEmpty ? saved?.members ?? [] : members)
        if point.confState.voters == [own], point.confState.votersOutgoing.isEmpty { new = nil }
        if new == saved { return nil }
        if let new, let saved, saved.index <= new.index, new.isEquivalent(to: saved) { return nil }
        saved = new
        return .saveMembership(new)
    }

    // MARK: Reports to the operator

    mutating func report(updated member: Member, by requester: Requester) -> NodeLogEvent? {
        guard let position = reported.firstIndex(where: { $0.id == member.id }) else {
            reported.append(member)
            return nil
        }
        let was = exchange(&reported[position], with: member)
        // The first publication of a new member is not a change.
        guard was != member, !was.clientURLs.isEmpty || was.peerURLs != member.peerURLs else { return nil }
        return .memberUpdated(member, was: was, by: requester)
    }

    /// - Parameter members: the members after the changes.
    mutating func report(_ changes: [MembershipChange], members: [Member], by requester: Requester) -> [NodeLogEvent] {
        let known = members + exchange(&reported, with: members)
        return changes.map { change in
            let id = change.memberID
            let member = known.first { $0.id == id } ?? Member(id: id, name: "", peerURLs: [], clientURLs: [])
            switch change {
            case .add: return .memberAdded(member, by: requester)
            case .promote: return .memberPromoted(member, by: requester)
            case .remove: return .memberRemoved(member, by: requester)
            }
        }
    }

    mutating func snapshotInstalled(members: [Member]) { reported = members }
}

extension [MembershipChange] {
    /// Whether the changes would exceed the limit on learners.
    func exceeds(maxLearners: Int, with members: [Member]) -> Bool {
        var learners = Set(members.filter(\.isLearner).map(\.id))
        for change in self {
            switch change {
            case .add(let member):
                guard member.isLearner else { continue }
                if learners.count >= maxLearners { return true }
                learners.insert(member.id)
            case .remove(let id), .promote(let id): learners.remove(id)
            }
        }
        return false
    }
}
