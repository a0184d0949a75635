// Ends streams that require a leader (`hasleader: true`) when there has been none for a while. Their clients then try
// another member (etcd api/v3rpc/interceptor.go, monitorLeader). For the same reason, a repair of this member ends all
// calls that are open for long.
//
// Streams that begin without a leader are held for a moment before they are rejected. Kubernetes reopens a rejected
// watch without a pause, which uses a whole core and fills its log. If a leader appears in time, the streams are
// served.

import MoonraftRPC
import NIOCore

/// The streams and waiting calls of one event loop. Confined to that loop.
final class LeaderWatch {
    private let context: LoopContext
    /// `repairs`: how many repairs had started when the call began.
    private var streams: [ObjectIdentifier: (call: ServerCall, needsLeader: Bool, repairs: UInt64)] = [:]
    private var timer: RepeatedTask?
    /// Consecutive election timeouts without a leader.
    private var timeoutsWithoutLeader = 0
    /// Streams get more time than unary calls, because it is more expensive to open them again.
    private static let maxTimeoutsWithoutLeader = 3

    /// Streams that wait for a leader, and the time at which each is rejected.
    private var held: [ObjectIdentifier: (call: ServerCall, until: NIODeadline)] = [:]
    private var holdTimer: RepeatedTask?
    /// The maximum number of held streams. Further ones are rejected at once.
    private static let maxHeld = 4096
    /// How often held streams are checked.
    private static let holdInterval = TimeAmount.milliseconds(50)
    /// An election usually ends within its timeout. If that timeout is long, clients still learn after one second that
    /// this member knows no leader.
    private var holdTime: TimeAmount { min(electionTimeout, .seconds(1)) }

    init(_ context: LoopContext) { self.context = context }

    /// Wraps the handler of a call, and watches the call until it closes.
    func guarding(_ call: ServerCall, _ handler: any CallHandler) -> any CallHandler {
        // As in etcd, a unary call needs a leader only when it begins. If it waits in a queue, it keeps its place.
        let needsLeader = Method(call)?.flow != .unary && context.requiresLeader(call)
        if needsLeader, !context.node.status.hasLeader { hold(call) } else { follow(call, needsLeader: needsLeader) }
        return LeaderBoundStream(handler, self)
    }

    private func follow(_ call: ServerCall, needsLeader: Bool) {
        streams[ObjectIdentifier(call)] = (call, needsLeader, context.status.repairsStarted.load(ordering: .relaxed))
        startTimer()
    }

    /// Whether another stream can be held until there is a leader.
    var canHold: Bool { held.count < Self.maxHeld }

    /// Pauses a stream until there is a leader.
    private func hold(_ call: ServerCall) {
        call.pauseReceiving()
        held[ObjectIdentifier(call)] = (call, .now() + holdTime)
        guard holdTimer == nil else { return }
        let tick = LoopContinuation { [weak self] (_: Void) in self?.lookAfterHeld() }
        holdTimer = context.loop.eventLoop.scheduleRepeatedTask(
            initialDelay: Self.holdInterval, delay: Self.holdInterval
        ) { _ in tick.body(()) }
    }

    private func lookAfterHeld() {
        let hasLeader = context.node.status.hasLeader
        let now = NIODeadline.now()
        let done = held.filter { hasLeader || $0.value.until <= now }
        context.loop.batch {
            for (id, stream) in done {
                held[id] = nil
                guard hasLeader else {
                    stream.call.finish(.noLeader)
                    continue
                }
                follow(stream.call, needsLeader: true)
                stream.call.resumeReceiving()
            }
        }
        stopHoldTimerIfIdle()
    }

    private func stopHoldTimerIfIdle() {
        guard held.isEmpty else { return }
        holdTimer?.cancel()
        holdTimer = nil
    }

    fileprivate func closed(_ call: ServerCall) {
        streams[ObjectIdentifier(call)] = nil
        held[ObjectIdentifier(call)] = nil
        stopHoldTimerIfIdle()
        guard streams.isEmpty else { return }
        timer?.cancel()
        timer = nil
    }

    private var electionTimeout: TimeAmount {
        .milliseconds(Int64(clamping: context.node.options.electionTimeoutMilliseconds))
    }

    private func startTimer() {
        guard timer == nil else { return }
        timeoutsWithoutLeader = 0
        let timeout = electionTimeout
        let tick = LoopContinuation { [weak self] (_: Void) in self?.electionTimeoutPassed() }
        timer = context.loop.eventLoop.scheduleRepeatedTask(initialDelay: timeout, delay: timeout) {
            _ in tick.body(())
        }
    }

    private func electionTimeoutPassed() {
        let needsLeader = streams.values.contains { $0.needsLeader }
        timeoutsWithoutLeader = context.node.status.hasLeader || !needsLeader ? 0 : timeoutsWithoutLeader + 1
        let isLeaderGone = timeoutsWithoutLeader >= Self.maxTimeoutsWithoutLeader
        let repairs = context.status.repairsStarted.load(ordering: .relaxed)
        let ending = streams.values.filter { $0.repairs != repairs || ($0.needsLeader && isLeaderGone) }
        if ending.isEmpty { return }
        context.loop.batch {
            for stream in ending { stream.call.finish(stream.repairs != repairs ? .repairing : .noLeader) }
        }
    }
}

/// Forwards everything to the handler and notifies the watch when the stream closes.
private final class LeaderBoundStream: CallHandler {
    private let handler: any CallHandler
    private unowned let watch: LeaderWatch

    init(_ handler: any CallHandler, _ watch: LeaderWatch) {
        self.handler = handler
        self.watch = watch
    }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        handler.received(message, call)
    }
    func halfClosed(_ call: ServerCall) { handler.halfClosed(call) }
    func writable(_ call: ServerCall) { handler.writable(call) }
    func draining(_ call: ServerCall) { handler.draining(call) }
    func closed(_ call: ServerCall) {
        watch.closed(call)
        handler.closed(call)
    }
}
