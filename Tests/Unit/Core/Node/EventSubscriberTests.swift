// A subscriber's queue never loses a revision without reporting it, never holds more than its limit, and always
// wakes its consumer: checked with batches of a real store.

import MoonraftKVCodec
import MoonraftMVCC
import Synchronization
import Testing

@testable import MoonraftNode

/// Batches of consecutive revisions, one put each.
private func batches(_ count: Int) -> [NodeEvent] {
    final class NoRecords: RecordReader {
        func begin() {}
        func end() {}
        func get(_ revision: Revision) -> UnsafeRawBufferPointer? { nil }
        func scan(
            from: Revision, _ body: (Revision, Bool, UnsafeRawBufferPointer) -> Bool
        ) {}
    }
    let store = MVCCStore()
    let reader = NoRecords()
    var events: [NodeEvent] = []
    let key = Array("k".utf8)
    for _ in 0..<count {
        store.beginBatch()
        store.begin(reader: reader)
        key.withUnsafeBytes { key in _ = store.put(key: key, value: key, lease: 0) }
        if let batch = store.commit() { events.append(.revision(batch)) }
        store.endBatch()
    }
    return events
}

private func revisions(_ delivery: EventDelivery) -> [Int64] {
    delivery.events.compactMap { event in
        if case .revision(let batch) = event { batch.revision } else { nil }
    }
}

@Test func revisionsArriveInOrderAndTheConsumerIsWokenOnce() {
    let wakes = Atomic<Int>(0)
    let subscriber = EventSubscriber(
        maxEvents: 100, maxBytes: 1 << 20, startRevision: 1, isActive: true,
        notify: { wakes.add(1, ordering: .relaxed) })
    for event in batches(5) { subscriber.publish([event]) }
    #expect(wakes.load(ordering: .relaxed) == 1)
    #expect(revisions(subscriber.take()) == [2, 3, 4, 5, 6])
    subscriber.publish([.compaction(revision: 3)])
    #expect(wakes.load(ordering: .relaxed) == 2)
}

@Test func aFullQueueLeavesAGapThatNamesWhatIsMissing() {
    let subscriber = EventSubscriber(
        maxEvents: 3, maxBytes: 1 << 20, startRevision: 1, isActive: true, notify: {})
    subscriber.publish(batches(8))
    let delivery = subscriber.take()
    #expect(revisions(delivery) == [2, 3, 4])
    #expect(delivery.gap == 5...9)
    #expect(subscriber.take().gap == nil)
}

@Test func factsBeyondTheBoundAreCounted() {
    let subscriber = EventSubscriber(
        maxEvents: 1, maxBytes: 1 << 20, startRevision: 1, isActive: true, notify: {})
    subscriber.publish([.compaction(revision: 1), .compaction(revision: 2)])
    #expect(subscriber.take().droppedEvents == 1)
}

@Test func activationReportsWhatWillNotBeDelivered() {
    let subscriber = EventSubscriber(
        maxEvents: 100, maxBytes: 1 << 20, startRevision: 1, isActive: false, notify: {})
    let events = batches(4)
    subscriber.publish(Array(events[..<2]))
    #expect(subscriber.activate() == 3)
    subscriber.publish(Array(events[2...]))
    #expect(revisions(subscriber.take()) == [4, 5])
}

/// Regression test: the last watcher of a loop was cancelled between a publication and the loop's turn. After that,
/// every later watcher of that loop waited forever.
@Test func deactivationWhileNotifiedDoesNotSilenceTheNextActivation() {
    let wakes = Atomic<Int>(0)
    let subscriber = EventSubscriber(
        maxEvents: 100, maxBytes: 1 << 20, startRevision: 1, isActive: true,
        notify: { wakes.add(1, ordering: .relaxed) })
    let events = batches(2)
    subscriber.publish([events[0]])
    subscriber.deactivate()
    _ = subscriber.activate()
    subscriber.publish([events[1]])
    #expect(wakes.load(ordering: .relaxed) == 2)
    #expect(revisions(subscriber.take()) == [3])
}

@Test func aChangeOfUsersIsNeverDropped() {
    let subscriber = EventSubscriber(
        maxEvents: 2, maxBytes: 1 << 20, startRevision: 1, isActive: true, notify: {})
    let events = batches(4)
    subscriber.publish(
        Array(events[..<3]) + [.auth(revision: 7), events[3], .compaction(revision: 1), .auth(revision: 8)])
    let delivery = subscriber.take()
    #expect(delivery.events.map(\.name) == ["revision", "revision", "auth_changed"])
    guard case .auth(revision: 8)? = delivery.events.last else { return #expect(Bool(false), "the newest must stay") }
    #expect(delivery.gap == 4...5)
    #expect(delivery.droppedEvents == 1)
}
