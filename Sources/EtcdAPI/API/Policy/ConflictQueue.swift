// Orders the requests of one event loop whose scripts read what other requests write.
//
// Most of them need not wait: they read through the pending writes of this loop. A request waits here if proposing it
// would be useless or unfair: it has just lost a conflict, it needs keys that are still being written, or another
// member has reserved its keys (Node/KeyReservations.swift). It is then evaluated again.

import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

/// The pending writes and the waiting requests of one event loop. Confined to that loop.
final class ConflictQueue {
    /// The keys of a request, as its last evaluation has found them.
    struct Footprint {
        /// Ranges that must have no pending write. Empty if the request can read through pending writes.
        var settled: [KeyInterval] = []
        var writes: [KeyInterval] = []
        /// Whether no script has read anything for the request. It then waits only for reservations that hold back all writes.
        var isPlain = false

        /// What the operations write: their keys, and the leases to which they attach keys.
        static func writes(of ops: [PluginOp]) -> [KeyInterval] {
            var writes: [KeyInterval] = []
            writes.reserveCapacity(ops.count)
            var leases: Set<Int64> = []
            for i in ops.indices where ops[i].isWrite {
                writes.append(ops[i].interval)
                let lease = ops[i].kind == .put ? ops[i].lease : 0
                if lease != 0, leases.insert(lease).inserted { writes.append(KeyInterval(lease: lease)) }
            }
            return writes
        }
    }

    private struct Waiter {
        let footprint: Footprint
        let seniority: UInt64
        let deadline: NIODeadline
        let resume: (_ isInTime: Bool) -> Void
    }

    let pending = PendingWrites()
    /// Names this loop in entries.
    let proposer = UInt64.random(in: 1 ... .max)
    private let context: LoopContext
    /// Oldest first. The memory of their calls bounds them.
    private var waiters: [Waiter] = []
    /// The ranges for which waiters wait. Younger writes to them wait too, or the ranges might never settle.
    private var barriers: Set<KeyInterval> = []
    private var roundTrips = (before: TimeAmount.zero, last: TimeAmount.zero)
    private var alarm: (time: NIODeadline, task: Scheduled<Void>)?
    /// When the last check found the end of the reservations that block a request.
    private var reservationsEnd: NIODeadline?
    private lazy var wakeUp: @Sendable () -> Void = {
        let check = LoopContinuation(on: context.loop) { [weak self] (_: Void) in self?.checkSoon() }
        return { [eventLoop = context.loop.eventLoop] in eventLoop.execute { check.body(()) } }
    }()

    init(_ context: LoopContext) { self.context = context }

    /// The time from the proposal of an entry to its result. One slow entry, as during an election, does not count.
    var roundTrip: TimeAmount { min(roundTrips.before, roundTrips.last) }

    /// Whether a request must not be proposed yet.
    ///
    /// - Parameter seniority: only reservations of entries before this index hold it back.
    func blocks(_ footprint: Footprint, seniority: UInt64) -> Bool {
        reservationsEnd = nil
        if footprint.settled.contains(where: pending.touches) { return true }
        if !footprint.isPlain, barriers.contains(where: { footprint.writes.contains(where: $0.overlaps) }) {
            return true
        }
        reservationsEnd = context.status.reservations
            .blockedUntil(
                footprint.writes, by: footprint.isPlain ? ReservationTable.plainWriter : proposer, seniority: seniority,
                for: proposer, wakeUp: wakeUp
            )
            .map { NIODeadline($0) }
        return reservationsEnd != nil
    }

    /// Calls `resume` once, when nothing blocks the request, or at its deadline. It waits at least until the loop has
    /// handled the responses that have arrived, because these may end more pending writes.
    func wait(
        _ footprint: Footprint, seniority: UInt64, until deadline: NIODeadline,
        then resume: @escaping (_ isInTime: Bool) -> Void
    ) {
        let waiter = Waiter(footprint: footprint, seniority: seniority, deadline: deadline, resume: resume)
        let isBlocked = blocks(footprint, seniority: seniority)
        keep(waiter)
        if !isBlocked { checkSoon() }
    }

    /// Ends the pending writes of a request.
    func finish(_ ticket: PendingWrites.Ticket, isApplied: Bool, since proposed: NIODeadline) {
        roundTrips = (roundTrips.last, .now() - proposed)
        pending.remove(ticket, isApplied: isApplied)
        checkSoon()
    }

    /// Call it directly after `blocks`.
    private func keep(_ waiter: Waiter) {
        waiters.append(waiter)
        barriers.formUnion(waiter.footprint.settled)
        check(at: min(waiter.deadline, reservationsEnd ?? .distantFuture))
    }

    private func checkSoon() { if !waiters.isEmpty { check(at: .uptimeNanoseconds(0)) } }

    private func check(at time: NIODeadline) {
        if let alarm, alarm.time <= time { return }
        alarm?.task.cancel()
        let loop = context.loop
        let task = loop.eventLoop.assumeIsolated().scheduleTask(deadline: time) { [self] in loop.batch(check) }
        alarm = (time, task)
    }

    /// Resumes the waiters that are no longer blocked, oldest first. Their writes may block the others again.
    func check() {
        alarm?.task.cancel()
        let due = waiters
        let now = NIODeadline.now()
        waiters = []
        barriers = []
        alarm = nil
        for waiter in due {
            if now >= waiter.deadline || context.isStopping {
                waiter.resume(false)
            } else if blocks(waiter.footprint, seniority: waiter.seniority) {
                keep(waiter)
            } else {
                waiter.resume(true)
            }
        }
    }
}

extension ConflictQueue.Footprint {
    /// The footprint of a command for which no script has read anything; nil if it is no put, delete or transaction.
    init?(plain command: [UInt8], added: ArraySlice<PluginOp>) {
        let methods: [Command.Kind: Method] = [.put: .put, .deleteRange: .deleteRange, .txn: .txn]
        guard let method = Command.kind(of: command).flatMap({ methods[$0] }),
            let request = Command.body(of: command).withUnsafeBytes({ try? RequestOps.request(method, .txn, $0) })
        else { return nil }
        self.init(writes: Self.writes(of: request.ops + added), isPlain: true)
    }
}

/// What a request with tracked reads keeps from one evaluation to the next. Confined to the request's loop.
final class Attempts {
    /// How long a request without a deadline is evaluated again.
    static let defaultTimeout = TimeAmount.seconds(30)
    /// How much earlier than its client's deadline a request gives up at most, so the client still gets the reason.
    private static let maxMargin = TimeAmount.milliseconds(250)
    private static let shortestReservation = TimeAmount.milliseconds(20)
    private static let maxDoublings: UInt64 = 6
    /// After two losses all writers wait for a request. If it loses again, it takes longer than they are willing to wait.
    private static let maxLossesOfLargeRequest: UInt64 = 3

    let deadline: NIODeadline
    /// How many of its entries have had a conflict.
    private(set) var losses: UInt64 = 0
    /// The index of its first lost entry, or the next index when it first had to wait.
    var seniority: UInt64?
    /// Whether the next evaluation must not see pending writes.
    var needsAppliedState = false
    var footprint = ConflictQueue.Footprint()
    var sideEffects = SideEffects()
    /// The plugin whose reads are the reason to wait.
    var reader = ""
    /// How long its last evaluation took, if that was long enough to pause.
    var timeOfLargeRequest: TimeAmount?

    init(until deadline: NIODeadline) { self.deadline = deadline }

    convenience init(_ call: ServerCall) {
        let deadline = call.deadline.map {
            $0 - min(Self.maxMargin, .nanoseconds(($0 - call.arrivedAt).nanoseconds / 10))
        }
        self.init(until: deadline ?? .now() + Self.defaultTimeout)
    }

    /// How long the other members wait for its next entry if this one loses. Each loss doubles the time.
    ///
    /// - Parameter roundTrip: how long an entry of this member takes, which depends on its distance from the leader.
    func reservationMilliseconds(roundTrip: TimeAmount) -> UInt64 {
        UInt64(
            Duration(max(Self.shortestReservation, (roundTrip + (timeOfLargeRequest ?? .zero)) * 2)).wholeMilliseconds)
            << min(losses, Self.maxDoublings)
    }

    /// Records that its entry at this index has had a conflict.
    func lost(at index: UInt64, readBy plugin: String) {
        seniority = losses == 0 ? index : seniority
        losses += 1
        reader = plugin
        needsAppliedState = false
        footprint.settled = []
    }

    /// Set if a large request had better give up.
    var hopelessness: RPCStatus? {
        guard timeOfLargeRequest != nil, losses >= Self.maxLossesOfLargeRequest else { return nil }
        return RPCStatus(
            .aborted, plugin: reader,
            "the keys kept changing while its rules judged them; nothing is written, so delete fewer keys at once")
    }

    var timeout: RPCStatus {
        RPCStatus(
            .aborted, plugin: reader, "the keys that it reads kept changing until the deadline; nothing is written")
    }
}
