// The queue of events. Events at the same time happen in the order in which they were scheduled, so a run always
// has the same order.

import HeapModule

/// A point in simulated time or a duration, in nanoseconds.
typealias Nanoseconds = UInt64

let microsecond: Nanoseconds = 1_000
let millisecond: Nanoseconds = 1_000_000
let second: Nanoseconds = 1_000_000_000

/// Events ordered by time, then by the order of scheduling. No two slots are equal, so the heap's layout has no effect.
struct EventQueue<Event> {
    private struct Slot: Comparable {
        var time: Nanoseconds
        var order: UInt64
        var event: Event

        static func == (left: Slot, right: Slot) -> Bool { left.order == right.order }

        static func < (left: Slot, right: Slot) -> Bool {
            left.time != right.time ? left.time < right.time : left.order < right.order
        }
    }

    private var slots = Heap<Slot>()
    private var scheduled: UInt64 = 0

    mutating func schedule(_ event: Event, at time: Nanoseconds) {
        scheduled += 1
        slots.insert(Slot(time: time, order: scheduled, event: event))
    }

    /// The next event; nil when there is none.
    mutating func next() -> (time: Nanoseconds, event: Event)? { slots.popMin().map { ($0.time, $0.event) } }
}
