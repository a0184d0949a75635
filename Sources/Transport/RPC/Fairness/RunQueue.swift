import NIOCore

/// The connections of one event loop that have input left after their quantum. They continue one at a time, in order.
/// Each connection waits here at most twice. Only the event loop may use it.
final class RunQueue {
    /// SwiftNIO polls its sockets only when no task is due. This gap between two quanta lets it do so.
    private static let gap = TimeAmount.microseconds(100)

    /// Unauthenticated clients that wait for the end of their pause.
    private(set) var pausing = 0
    private let eventLoop: any EventLoop
    private var waiting = CircularBuffer<() -> Void>()
    private var isScheduled = false

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    func add(_ quantum: @escaping () -> Void) {
        waiting.append(quantum)
        schedule()
    }

    func add(after pauseEnd: NIODeadline, _ quantum: @escaping () -> Void) {
        pausing += 1
        eventLoop.assumeIsolated().scheduleTask(deadline: pauseEnd) { [self] in
            pausing -= 1
            add(quantum)
        }
    }

    private func schedule() {
        guard !isScheduled, !waiting.isEmpty else { return }
        isScheduled = true
        // The gap begins after the tasks that the last quantum has scheduled.
        eventLoop.assumeIsolated().execute { [self] in
            eventLoop.assumeIsolated().scheduleTask(in: Self.gap) { [self] in
                waiting.removeFirst()()
                isScheduled = false
                schedule()
            }
        }
    }
}
