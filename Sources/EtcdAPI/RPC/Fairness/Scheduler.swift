import NIOCore

/// Divides the time of one event loop between flows. Only that loop may use it.
///
/// Work runs at once until a round of the loop has lasted a quantum. Further work waits here, and is served by fair queueing,
/// a quantum at a time. Between two quanta the loop polls its sockets. So without overload nothing waits, and under overload a
/// client that needs little waits for about one quantum.
///
/// The queue needs no bound of its own: each task belongs to a connection or to a call, whose number and memory are limited.
package final class Scheduler {
    private struct Task {
        let since: NIODeadline
        let run: () -> Void
    }

    /// SwiftNIO polls its sockets only when no task is due. This gap between two quanta lets it do so.
    private static let gap = TimeAmount.microseconds(100)

    /// Unauthenticated clients that wait for the end of their pause.
    private(set) var pausing = 0

    private unowned(unsafe) let loop: ServerLoop
    private let eventLoop: any EventLoop
    private let queue = WeightedQueue<Task>()
    /// Nil between two rounds.
    private var quantumEnd: NIODeadline?
    private var isScheduled = false

    /// - Parameter loop: owns the scheduler.
    init(_ loop: ServerLoop) {
        self.loop = loop
        eventLoop = loop.eventLoop
    }

    /// Whether work that has begun may continue.
    package var hasTime: Bool {
        let now = eventLoop.now
        return now < (quantumEnd ?? beginRound(now))
    }

    /// Whether new work may begin at once. If not, ``add(to:_:)`` it.
    package var mayRun: Bool { queue.isEmpty && hasTime }

    /// Runs `task` when its flow has its turn, never before this call returns.
    package func add(to flow: Flow, _ task: @escaping () -> Void) {
        queue.add(Task(since: loop.now, run: task), to: flow)
        schedule()
    }

    func add(to flow: Flow, after pauseEnd: NIODeadline, _ task: @escaping () -> Void) {
        pausing += 1
        eventLoop.assumeIsolated().scheduleTask(deadline: pauseEnd) { [loop] in
            loop.scheduler.pausing -= 1
            loop.now = .now()
            loop.scheduler.add(to: flow, task)
        }
    }

    /// Runs the tasks that wait now. The loop does this before it stops.
    package func runAll() {
        for _ in 0..<queue.count { queue.next()?.job.run() }
    }

    private func beginRound(_ now: NIODeadline) -> NIODeadline {
        let end = now + loop.configuration.quantum
        quantumEnd = end
        eventLoop.execute { [loop] in loop.scheduler.quantumEnd = nil }
        return end
    }

    private func schedule() {
        guard !isScheduled, !queue.isEmpty else { return }
        isScheduled = true
        // The gap begins after the tasks that the last quantum has scheduled.
        eventLoop.execute { [loop] in
            loop.eventLoop.scheduleTask(in: Self.gap) { loop.batch(loop.scheduler.runQuantum) }
        }
    }

    private func runQuantum() {
        var now = eventLoop.now
        let end = beginRound(now)
        while now < end, let (flow, task) = queue.next() {
            loop.noteDelay(of: flow, for: .time, since: task.since)
            task.run()
            let start = exchange(&now, with: eventLoop.now)
            queue.charge(flow, Int((now - start).nanoseconds))
        }
        isScheduled = false
        schedule()
    }
}

/// Decides how long the input of one connection may occupy its event loop. It reads no clock.
///
/// A connection is served in quanta of time. After a quantum, an ordinary client only yields to the others. An unauthenticated
/// client pauses, and the pause grows with the number of such clients that are waiting, so together they get a fixed
/// fraction of the loop's time.
struct QuantumBudget {
    private let clientQuantum: TimeAmount
    private let unauthenticatedQuantum: TimeAmount
    private let unauthenticatedTimeDivisor: Int64
    private let maxUnauthenticatedPause: TimeAmount
    private var used = TimeAmount.zero
    private var beganAt: NIODeadline
    /// Consecutive quanta that ended with a pause.
    private var pauses = 0

    init(_ limits: RPCServerConfiguration, now: NIODeadline) {
        clientQuantum = limits.quantum
        unauthenticatedQuantum = limits.unauthenticatedQuantum
        unauthenticatedTimeDivisor = Int64(limits.unauthenticatedTimeDivisor)
        maxUnauthenticatedPause = limits.maxUnauthenticatedPause
        beganAt = now
    }

    mutating func spend(_ time: TimeAmount) { used = used + time }

    func isUsedUp(isUnauthenticated: Bool) -> Bool {
        used >= (isUnauthenticated ? unauthenticatedQuantum : clientQuantum)
    }

    /// When the next quantum of an unauthenticated client may begin. That is in the past for a client that sends little.
    ///
    /// - Parameter competitors: the other unauthenticated clients that are pausing. They count only gradually, so a client
    ///   that has one long quantum while it logs in does not wait for them.
    func nextUnauthenticatedQuantum(competitors: Int) -> NIODeadline {
        let period = TimeAmount.nanoseconds(
            used.nanoseconds * unauthenticatedTimeDivisor * Int64(min(competitors, pauses) + 1))
        return beganAt + min(period, used + maxUnauthenticatedPause)
    }

    mutating func beginQuantum(now: NIODeadline, afterPause: Bool = false) {
        pauses = afterPause ? pauses + 1 : 0
        used = .zero
        beganAt = now
    }
}

// Reports about clients that wait.

extension ServerLoop {
    /// Also applies to the clients that are connected.
    package func setWeights(_ weights: ClientWeights) { clients.weights = weights }

    /// Shorter waits occur without overload too.
    private static let minReportedDelay = TimeAmount.milliseconds(20)

    /// The flow of the work that the member does for all its clients.
    package var ownFlow: Flow { Flow(client: clients.member, requestClass: .high) }

    /// Reports the end of a wait, if it was long.
    package func noteDelay(of flow: Flow, for resource: Throttling.Resource, since: NIODeadline) {
        guard now - since >= Self.minReportedDelay, flow.client !== clients.member else { return }
        configuration.throttled?(Throttling(flow: flow, resource: resource, delay: Duration(now - since)))
    }
}
