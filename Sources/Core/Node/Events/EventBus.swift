// The event bus. The replica publishes, and every subscriber has its own bounded queue.

import MoonraftMVCC
import MoonraftReplica
import Synchronization

/// Distributes events to subscribers. The replica's turns publish in order; any thread can subscribe.
package final class EventBus: Sendable {
    private let subscribers = Mutex<[EventSubscriber]>([])

    package init() {}

    /// Adds a subscriber. It gets everything that is published from now on.
    package func add(_ subscriber: EventSubscriber) {
        subscribers.withLock { $0.append(subscriber) }
    }

    /// Removes a subscriber.
    package func remove(_ subscriber: EventSubscriber) {
        subscribers.withLock { $0.removeAll { $0 === subscriber } }
    }

    /// Publishes a batch in order to all subscribers.
    package func publish(_ batch: [NodeEvent]) {
        if batch.isEmpty { return }
        let current = subscribers.withLock { $0 }
        for subscriber in current { subscriber.publish(batch) }
    }

    /// Publishes an event to the subscribers that include the log. Any thread.
    package func report(_ event: OperatorEvent) {
        let current = subscribers.withLock { $0 }
        for subscriber in current where subscriber.includesLog { subscriber.publish([.log(event)]) }
    }

    /// A handler that also publishes the log events.
    func reporting(to write: @escaping LogEventHandler) -> LogEventHandler {
        { [self] event in
            if !event.concernsOneRequest { report(.core(event)) }
            write(event)
        }
    }
}

// A subscriber's bounded queue on the event bus.
//
// The publisher never waits for a subscriber. When the queue is full, revisions are not queued but recorded as a
// gap, and the subscriber reads them from the store's history. A slow subscriber therefore loses no revision and
// uses bounded memory. Other events have no history; when the queue is full they are dropped and counted.

/// What a subscriber takes from its queue: events in order, possibly followed by a gap.
package struct EventDelivery: Sendable {
    package var events: [NodeEvent]
    /// Revisions after `events` that the subscriber must read from history.
    package var gap: ClosedRange<Int64>?
    /// Events without history that were dropped since the last delivery.
    package var droppedEvents: Int

    /// Whether events are missing, so the subscriber must read the state that it follows again.
    package var hasOverflowed: Bool { gap != nil || droppedEvents > 0 }
}

/// A bounded queue from the replica to one subscriber.
package final class EventSubscriber: Sendable {
    private struct State {
        var events: [NodeEvent] = []
        var queuedBytes = 0
        var gap: ClosedRange<Int64>?
        var droppedEvents = 0
        var isActive: Bool
        var isNotified = false
        /// The last published revision, whether it was queued or not.
        var lastPublished: Int64
    }

    private let state: Mutex<State>
    private let maxEvents: Int
    private let maxBytes: Int
    private let includesData: Bool
    let includesLog: Bool
    private let notify: @Sendable () -> Void

    /// - Parameters:
    ///   - maxEvents: the maximum number of events in the queue.
    ///   - maxBytes: the maximum number of bytes in the queue.
    ///   - isActive: false to queue nothing until `activate()`.
    ///   - includesData: false to leave out the changes of keys and leases.
    ///   - includesLog: true to get the events for the operator too.
    ///   - notify: called on the publishing thread when an empty queue gets an event. Must not block.
    package init(
        maxEvents: Int, maxBytes: Int, startRevision: Int64, isActive: Bool, includesData: Bool = true,
        includesLog: Bool = false,
        notify: @escaping @Sendable () -> Void
    ) {
        self.maxEvents = maxEvents
        self.maxBytes = maxBytes
        self.includesData = includesData
        self.includesLog = includesLog
        self.notify = notify
        self.state = Mutex(State(isActive: isActive, lastPublished: startRevision))
    }

    /// Starts queueing. All revisions after the returned one will be delivered.
    package func activate() -> Int64 {
        state.withLock { state in
            state.isActive = true
            return state.lastPublished
        }
    }

    /// Stops queueing and drops the queued events.
    package func deactivate() {
        state.withLock { state in
            state.isActive = false
            state.events = []
            state.queuedBytes = 0
            state.gap = nil
            // The subscriber may not take the events of the last notification, so the next activation must notify
            // again.
            state.isNotified = false
        }
    }

    /// Queues a batch of events in order.
    package func publish(_ batch: [NodeEvent]) {
        if !includesData, batch.allSatisfy(\.concernsData) { return }
        let wake = state.withLock { state -> Bool in
            var queued = false
            for event in batch where includesData || !event.concernsData {
                let before = state.lastPublished
                switch event {
                case .revision(let change): state.lastPublished = change.revision
                // The repair of a member that had diverged can lower the revision.
                case .restored(let revision): state.lastPublished = revision
                default: break
                }
                guard state.isActive else { continue }
                queued = true
                if case .restored(let revision) = event, includesData {
                    if revision > before {
                        state.gap = (state.gap?.lowerBound ?? before + 1)...revision
                    } else if let gap = state.gap {
                        // History no longer has the revisions after this one.
                        state.gap = gap.lowerBound <= revision ? gap.lowerBound...revision : nil
                    }
                } else {
                    append(event, to: &state)
                }
            }
            if !queued || state.isNotified { return false }
            state.isNotified = true
            return true
        }
        if wake { notify() }
    }

    /// Takes everything in the queue. The next event notifies the subscriber again.
    package func take() -> EventDelivery {
        state.withLock { state in
            let delivery = EventDelivery(
                events: state.events, gap: state.gap, droppedEvents: state.droppedEvents)
            state.events = []
            state.queuedBytes = 0
            state.gap = nil
            state.droppedEvents = 0
            state.isNotified = false
            return delivery
        }
    }

    private func append(_ event: NodeEvent, to state: inout State) {
        let isFull = state.events.count >= maxEvents || state.queuedBytes >= maxBytes
        guard case .revision(let change) = event else {
            // Without a gap, events and revisions stay in order. After a gap, an event may arrive before its
            // revision.
            if case .auth = event {
                // Watchers that lose their permission must be canceled, however slow their hub is.
                if isFull, case .auth? = state.events.last { state.events.removeLast() }
                state.events.append(event)
            } else if isFull {
                state.droppedEvents += 1
            } else {
                state.events.append(event)
            }
            return
        }
        if let gap = state.gap {
            state.gap = gap.lowerBound...change.revision
        } else if isFull {
            state.gap = change.revision...change.revision
        } else {
            state.events.append(event)
            state.queuedBytes += event.retainedBytes
        }
    }
}
