import DequeModule
import MoonraftBase
import MoonraftThreads
import Synchronization

/// The delivery state of a sink that sends to another system.
///
/// The plugin thread adds lines, and the sending thread settles them. It outlives the VM that opened the sink.
package final class SinkDelivery: Sendable {
    package struct State: Sendable, Equatable {
        /// Lines that were accepted, and lines that were received or became dead letters.
        package var accepted: UInt64 = 0
        package var settled: UInt64 = 0
        package var deadLetters: UInt64 = 0
        package var requests: UInt64 = 0
        package var failures: UInt64 = 0
        package var waitingBytes = 0
        package var capacityBytes = 0
        /// Whether new lines should wait. A sink still accepts a few more.
        package var isFull = false
        /// Why delivery is failing.
        package var problem: String?
        /// The problem in the receiver's words. They may quote stored data, so they are only for administrators.
        package var explanation: String?

        package var waiting: UInt64 { accepted > settled ? accepted - settled : 0 }
        /// A dead letter is counted before it is settled.
        package var delivered: UInt64 { settled > deadLetters ? settled - deadLetters : 0 }
        package init() {}
    }

    package struct Failure: Sendable {
        package let reason: String
        /// Seconds since 1970.
        package let time: Double

        package init(reason: String, time: Double) {
            self.reason = reason
            self.time = time
        }
    }

    /// The state, and what follows from its changes.
    private struct Values {
        var state = State()
        var age = BacklogAge()
        var lastFailure: Failure?
    }

    /// The sink's name in its binding.
    package let name: String
    /// Whether a crash would lose the lines that wait.
    package let isVolatile: Bool
    private let values = Mutex(Values())
    private let capacityReturned = Callback<Void>()
    private let clearing = Callback<Void>()

    package init(name: String, isVolatile: Bool) {
        self.name = name
        self.isVolatile = isVolatile
    }

    package var state: State { values.withLock { $0.state } }
    /// Since when the oldest line waits, in seconds since 1970.
    package var waitingSince: Double? { values.withLock { $0.age.oldest } }
    /// It stays when delivery works again.
    package var lastFailure: Failure? { values.withLock { $0.lastFailure } }

    /// Called on any thread when a full sink has capacity again.
    package func onCapacity(_ call: (@Sendable () -> Void)?) { capacityReturned.set { call?() } }

    /// Sets how ``clear()`` drops the lines.
    package func onClear(_ call: @escaping @Sendable () -> Void) { clearing.set(call) }

    /// Drops the lines that a crash would have lost, because another member sends them.
    package func clear() { if isVolatile { clearing() } }

    package func update(at time: Double = timeSince1970().inSeconds, _ change: (inout State) -> Void) {
        let hasCapacity = values.withLock { values in
            let old = values.state
            change(&values.state)
            let new = values.state
            if new.accepted > old.accepted { values.age.noteArrival(ofLine: old.accepted, at: time) }
            values.age.noteSettled(new.settled, of: new.accepted)
            if let reason = new.problem, reason != old.problem || new.failures > old.failures {
                values.lastFailure = Failure(reason: new.explanation ?? reason, time: time)
            }
            return old.isFull && !new.isFull
        }
        if hasCapacity { capacityReturned() }
    }
}

/// The lines that some sinks had accepted at one moment.
package struct SinkTicket: Sendable {
    private let parts: [(delivery: SinkDelivery, accepted: UInt64)]

    package init(_ deliveries: [SinkDelivery]) {
        parts = deliveries.map { ($0, $0.state.accepted) }
    }

    /// Whether the receivers have all of them.
    package var isSettled: Bool { parts.allSatisfy { $0.delivery.state.settled >= $0.accepted } }
}

/// Knows since when the oldest line of a backlog waits, without a time for each line. A pure value.
struct BacklogAge: Sendable {
    /// At this number every second mark is dropped. The age can then be too high, but never too low.
    static let maxMarks = 4096

    /// The lines from this number on have arrived at this time or later. Lines count from 0.
    private(set) var marks: Deque<(line: UInt64, time: Double)> = []

    /// Seconds since 1970; nil if no line waits.
    var oldest: Double? { marks.first?.time }

    mutating func noteArrival(ofLine line: UInt64, at time: Double) {
        if let last = marks.last, time - last.time < 1 { return }
        if marks.count == Self.maxMarks { marks = Deque(stride(from: 0, to: marks.count, by: 2).map { marks[$0] }) }
        marks.append((line, time))
    }

    mutating func noteSettled(_ settled: UInt64, of accepted: UInt64) {
        if settled >= accepted { return marks.removeAll(keepingCapacity: true) }
        while marks.count > 1, marks[1].line <= settled { marks.removeFirst() }
    }
}
