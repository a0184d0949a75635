// Orders the requests of one event loop whose scripts read what other requests write.
//
// Most of them need not wait: they read through the pending writes of this loop. A request waits here if proposing it
// would be useless or unfair: it has just lost a conflict, it needs keys that are still being written, or another
// member has reserved its keys (Node/KeyReservations.swift). It is then evaluated again.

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
