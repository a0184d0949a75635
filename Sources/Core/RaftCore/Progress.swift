import DequeModule
import MoonraftBase

/// What the leader knows about a member's log, and what it may send next (etcd raft, tracker package).
///
/// Invariant: `match < next`. All state transitions are in this type.
package struct Progress: Sendable {
    /// How entries are sent to the member.
    package enum State: Equatable, Sendable {
        /// The end of the member's log is unknown. Send one append at a time and wait for its response.
        case probe
        /// The member follows. Send appends without waiting for responses, up to the inflight limits.
        case replicate
        /// The member needs entries that are no longer in the log. Send nothing until it has the snapshot.
        case snapshot(pending: LogIndex)
    }

    /// With more payload bytes in flight, a commit offer would let reads wait for the bandwidth of the member's link.
    private static let maxOfferedBytes = 256 << 10

    package let id: MemberID
    /// The member is known to have all entries up to here, durably.
    package private(set) var match: LogIndex = 0
    /// The next index to send.
    package private(set) var next: LogIndex
    package private(set) var state: State = .probe
    /// In `probe`: an append is in flight. Wait for its response or for a heartbeat's response.
    private(set) var isProbeOutstanding = false
    /// In `probe`: the entries from `next` on were sent. They may still be under way when a heartbeat's response arrives,
    /// so the probe is repeated without them.
    private var hasProbedWithEntries = false
    /// A heartbeat's response has caused an append in this tick, and no append was answered since. Reads cause many
    /// heartbeats, and their appends would pile up behind the entries on a slow link.
    private var isCheckOutstanding = false
    /// In this tick, a response that acknowledged nothing new has ended a probe. That sends all unacknowledged entries
    /// again, and each copy gets a response. Without this limit, old rejections and acknowledgements would multiply.
    private var hasResentInTick = false
    /// Send an append to the member even if there are no new entries for it.
    private(set) var needsAppend = false
    /// The last commit index that was sent to the member.
    private(set) var sentCommit: LogIndex = 0
    /// The highest commit offer that was sent to the member.
    var offeredCommit: LogIndex = 0
    /// The last index of each append in flight. Empty unless in `replicate`.
    private(set) var inflights: Inflights
    /// Whether the member was heard from within the last election timeout.
    package private(set) var isRecentlyActive: Bool
    /// The leader's ticks since it last heard from the member or began to wait for it.
    private(set) var silentTicks = 0
    /// The latest heartbeat round that the member has acknowledged, for read requests.
    var acknowledgedRound: UInt64 = 0
    /// Whether the member has reported that its state machine is damaged.
    var isHalted = false

    init(
        id: MemberID, next: LogIndex, maxInflight: Int, maxInflightBytes: Int, isRecentlyActive: Bool
    ) {
        self.id = id
        self.next = next
        self.isRecentlyActive = isRecentlyActive
        inflights = Inflights(capacity: maxInflight, maxBytes: maxInflightBytes)
    }

    /// Resets everything for a new term.
    mutating func reset(next: LogIndex) {
        self = Progress(
            id: id, next: next, maxInflight: inflights.capacity,
            maxInflightBytes: inflights.maxBytes, isRecentlyActive: false)
    }

    /// The member has all entries up to here, or will have them once its snapshot has arrived.
    var reach: LogIndex {
        if case .snapshot(let pending) = state { max(match, pending) } else { match }
    }

    var needsSnapshot: Bool {
        if case .snapshot = state { true } else { false }
    }

    /// Records that the member was heard from.
    mutating func heard() {
        silentTicks = 0
        isRecentlyActive = true
    }

    /// Counts a tick without a message from the member.
    mutating func tick(electionTicks: Int) {
        isCheckOutstanding = false
        hasResentInTick = false
        guard silentTicks < electionTicks else { return }
        silentTicks += 1
        if silentTicks == electionTicks { isRecentlyActive = false }
    }

    /// Whether no new entries may be sent for now.
    package var isPaused: Bool {
        switch state {
        case .probe: isProbeOutstanding || hasProbedWithEntries
        case .replicate: inflights.isFull
        case .snapshot: true
        }
    }

    var mayGetCommitOffer: Bool { state == .replicate && isRecentlyActive && inflights.bytes <= Self.maxOfferedBytes }

    /// Whether an append without entries must be sent now.
    func wantsEmptyAppend(commit: LogIndex) -> Bool {
        switch state {
        case .probe: !isProbeOutstanding && (needsAppend || sentCommit < commit)
        case .replicate: needsAppend
        case .snapshot: false
        }
    }

    /// The commit index to send outside of any append; nil when it would be nothing new to the member. The member has
    /// all entries up to it, so it needs no check and no response.
    func commitNews(_ commit: LogIndex) -> LogIndex? {
        let usable = min(match, commit)
        return state == .replicate && usable > sentCommit ? usable : nil
    }

    /// Whether `commit` is new to the member, and its entry has been sent but not acknowledged.
    func needsNotice(of commit: LogIndex) -> Bool {
        commit > sentCommit && commit > match && commit < next && state == .replicate
    }

    /// Records that the appends up to `index` have left the network. They are not durable yet.
    mutating func received(through index: LogIndex) { inflights.markReceived(through: index) }

    /// Records that `commit` was sent to the member.
    mutating func reported(commit: LogIndex) { sentCommit = max(sentCommit, commit) }

    /// Requests an append even if there is nothing new, to find out how far the member is.
    mutating func requestAppend() { needsAppend = true }

    /// Records that an append was sent with `count` entries starting at `next` and `bytes` of payload.
    mutating func sent(count: Int, bytes: Int, commit: LogIndex) {
        needsAppend = false
        reported(commit: commit)
        switch state {
        case .probe:
            isProbeOutstanding = true
            if count > 0 { hasProbedWithEntries = true }
        case .replicate where count > 0:
            next += UInt64(count)
            inflights.add(next - 1, bytes: bytes)
        case .replicate, .snapshot:
            break
        }
    }

    /// Records that the member has everything up to `index`. Returns whether that is new.
    @discardableResult
    mutating func accepted(_ index: LogIndex, firstIndex: LogIndex) -> Bool {
        let isNews = index > match
        isCheckOutstanding = false
        match = max(match, index)
        next = max(next, match + 1)
        switch state {
        case .probe where isNews:
            becomeReplicate()
        case .probe:
            if !hasResentInTick { becomeReplicate() }
            hasResentInTick = true
        case .replicate:
            inflights.free(through: match)
        case .snapshot:
            // The log reaches the member again, through this snapshot or in another way.
            if match + 1 >= firstIndex { becomeReplicate() }
        }
        return isNews
    }

    /// Records that the member rejected the append after `previous`. Its log can match up to `candidate` at most.
    ///
    /// Returns whether this is new, and not the response to an old append.
    mutating func rejected(previous: LogIndex, candidate: LogIndex) -> Bool {
        switch state {
        case .replicate:
            guard previous > match else { return false }
            becomeProbe()
        case .probe:
            guard next == previous + 1 else { return false }
            next = max(min(previous, candidate + 1), match + 1)
            forgetProbe()
        case .snapshot:
            return false
        }
        return true
    }

    /// Handles the response to a heartbeat. The member is reachable, so a lost probe or append can now be detected.
    mutating func heartbeatAcknowledged(lastIndex: LogIndex) {
        guard !isCheckOutstanding, match < lastIndex || state == .probe else { return }
        isCheckOutstanding = true
        isProbeOutstanding = false
        needsAppend = true
    }

    /// Handles a failed connection. Appends in flight are probably lost.
    mutating func becameUnreachable() {
        if state == .replicate { becomeProbe() }
    }

    /// Starts to wait until the member has a snapshot at `index`.
    mutating func becomeSnapshot(at index: LogIndex) {
        state = .snapshot(pending: index)
        inflights.removeAll()
        needsAppend = false
    }

    /// Handles the end of a snapshot transfer. The member's next response resumes replication.
    mutating func snapshotReported(succeeded: Bool) {
        guard case .snapshot(let pending) = state else { return }
        state = .probe
        next = succeeded ? max(match, pending) + 1 : match + 1
        forgetProbe()
        isProbeOutstanding = true
    }

    /// Used for this member itself. Its progress follows its disk, not the network.
    mutating func becomeSelf(stable: LogIndex, lastIndex: LogIndex) {
        match = stable
        next = max(lastIndex, stable) + 1
        state = .replicate
        heard()
    }

    private mutating func becomeProbe() {
        state = .probe
        next = match + 1
        forgetProbe()
        inflights.removeAll()
    }

    private mutating func becomeReplicate() {
        state = .replicate
        next = match + 1
        forgetProbe()
        inflights.removeAll()
    }

    private mutating func forgetProbe() {
        isProbeOutstanding = false
        hasProbedWithEntries = false
        isCheckOutstanding = false
    }
}

/// The appends in flight to one member, oldest first, each with the index of its last entry and its payload size.
struct Inflights: Sendable {
    private struct Sent: Sendable {
        var lastIndex: LogIndex
        var bytes: Int
    }

    let capacity: Int
    let maxBytes: Int
    private var sent: Deque<Sent> = []
    /// Payload bytes in flight. The message that reaches `maxBytes` is still sent; otherwise a large entry could never
    /// be sent.
    private(set) var bytes = 0
    /// How many of the oldest appends only wait for the member's disk. They count towards `maxBytes`, but not `capacity`.
    private var receivedCount = 0

    init(capacity: Int, maxBytes: Int) {
        self.capacity = capacity
        self.maxBytes = maxBytes
    }

    var count: Int { sent.count - receivedCount }
    var isFull: Bool { count >= capacity || bytes >= maxBytes }

    mutating func add(_ lastIndex: LogIndex, bytes size: Int) {
        precondition(!isFull, "\(count) appends of \(bytes) bytes are in flight")
        sent.append(Sent(lastIndex: lastIndex, bytes: size))
        bytes += size
    }

    /// Removes the appends whose entries are all at or below `index`.
    mutating func free(through index: LogIndex) {
        while let first = sent.first, first.lastIndex <= index {
            bytes -= sent.removeFirst().bytes
            if receivedCount > 0 { receivedCount -= 1 }
        }
    }

    mutating func markReceived(through index: LogIndex) {
        while receivedCount < sent.count, sent[receivedCount].lastIndex <= index { receivedCount += 1 }
    }

    mutating func removeAll() {
        sent.removeAll(keepingCapacity: true)
        bytes = 0
        receivedCount = 0
    }
}
