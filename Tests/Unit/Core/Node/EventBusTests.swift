// Every subscriber gets each event or is told what it has missed, and events have the names that logs and metrics show.

import MoonraftMVCC
import MoonraftReplica
import Synchronization
import Testing

@testable import MoonraftNode

@Suite struct EventBusTests {
    private final class NoRecords: RecordReader {
        func begin() {}
        func end() {}
        func get(_ revision: Revision) -> UnsafeRawBufferPointer? { nil }
        func scan(from: Revision, _ body: (Revision, Bool, UnsafeRawBufferPointer) -> Bool) {}
    }

    private final class Calls: Sendable { let count = Atomic(0) }

    private let store = MVCCStore()
    private let calls = Calls()
    private var wakeUps: Int { calls.count.load(ordering: .relaxed) }

    /// The next revision, from 2 on.
    private func change(bytes: Int = 1) throws -> NodeEvent {
        let value = [UInt8](repeating: 1, count: bytes)
        store.beginBatch()
        defer { store.endBatch() }
        store.begin(reader: NoRecords())
        [UInt8(1)].withUnsafeBytes { key in value.withUnsafeBytes { _ = store.put(key: key, value: $0, lease: 0) } }
        let batch = store.commit()
        return .revision(try #require(batch))
    }

    private func subscriber(events: Int = 100, bytes: Int = 1 << 20, isActive: Bool = true) -> EventSubscriber {
        EventSubscriber(maxEvents: events, maxBytes: bytes, startRevision: 1, isActive: isActive) { [calls] in
            calls.count.add(1, ordering: .relaxed)
        }
    }

    @Test func onlyThoseWhoAskGetTheLogAndNoRequestFloodsIt() {
        let bus = EventBus()
        let other = subscriber()
        let reader = EventSubscriber(maxEvents: 9, maxBytes: 999, startRevision: 1, isActive: true, includesLog: true) {
        }
        bus.add(other)
        bus.add(reader)
        let report = bus.reporting { [calls] _ in calls.count.add(1, ordering: .relaxed) }
        report(.diskFull)
        report(.slowRequest(SlowRequest()))
        #expect(reader.take().events.map(\.name) == ["log"] && other.take().events.isEmpty)
        #expect(wakeUps == 2, "the log has both")
    }

    @Test func onlyTheRemovedSubscriberGetsNothingMore() {
        let bus = EventBus()
        let leaving = subscriber()
        let staying = subscriber()
        bus.add(leaving)
        bus.add(staying)
        bus.publish([])
        #expect(wakeUps == 0)
        bus.publish([.compaction(revision: 1)])
        bus.remove(leaving)
        bus.publish([.leader(memberID: 1, term: 2)])
        #expect(leaving.take().events.map(\.name) == ["compaction"])
        #expect(staying.take().events.map(\.name) == ["compaction", "leader_changed"])
    }

    @Test func bytesFillAQueueAndComeFreeWhenItIsEmptied() throws {
        let subscriber = subscriber(bytes: 1500)
        for first: Int64 in [2, 6] {
            subscriber.publish(try (0..<4).map { _ in try change(bytes: 1000) })
            let delivery = subscriber.take()
            #expect(delivery.events.count == 2 && delivery.gap == first + 2...first + 3)
        }
        subscriber.publish(try (0..<4).map { _ in try change(bytes: 1000) })
        subscriber.deactivate()
        #expect(subscriber.activate() == 13)
        subscriber.publish([try change()])
        let delivery = subscriber.take()
        #expect(delivery.events.count == 1 && delivery.gap == nil)
    }

    @Test func aSnapshotLeavesAGapThatLaterRevisionsJoin() throws {
        let subscriber = subscriber()
        subscriber.publish([try change()])
        _ = (try change(), try change())
        subscriber.publish([.restored(revision: 4), try change(), .restored(revision: 9)])
        let delivery = subscriber.take()
        #expect(delivery.events.count == 1 && delivery.gap == 3...9)
        // The repair of a member that had diverged can go back.
        subscriber.publish([.restored(revision: 9), .restored(revision: 7)])
        #expect(subscriber.take().gap == nil && subscriber.activate() == 7)
    }

    @Test(arguments: [(2, 3...3), (4, 4...5)] as [(Int64, ClosedRange<Int64>)])
    func aRepairThatLowersTheRevisionCutsTheGap(repaired: Int64, gap: ClosedRange<Int64>) throws {
        let subscriber = subscriber(events: 2)
        let changes = try (2...7).map { _ in try change() }
        subscriber.publish(changes + [.restored(revision: repaired), changes[Int(repaired) - 1]])
        #expect(subscriber.take().gap == gap)
    }

    @Test func anInactiveSubscriberOnlyFollowsTheRevision() throws {
        let subscriber = subscriber(isActive: false)
        subscriber.publish([try change(), .compaction(revision: 1), .restored(revision: 8)])
        let delivery = subscriber.take()
        #expect(delivery.events.isEmpty && delivery.gap == nil && wakeUps == 0)
        #expect(subscriber.activate() == 8)
    }

    @Test func droppedEventsAreReportedOnce() {
        let subscriber = subscriber(events: 2)
        subscriber.publish((1...5).map { .compaction(revision: $0) })
        #expect(subscriber.take().droppedEvents == 3)
        subscriber.publish([.auth(revision: 1), .auth(revision: 2)])
        let delivery = subscriber.take()
        #expect(delivery.droppedEvents == 0 && delivery.events.count == 2 && wakeUps == 2)
    }

    @Test func eventsHaveTheirNames() throws {
        let names: [(NodeEvent, String)] = [
            (try change(), "revision"), (.restored(revision: 1), "restored"), (.auth(revision: 1), "auth_changed"),
            (.lease(LeaseEvent(kind: .expired, id: 1, timeToLiveSeconds: 0)), "lease_expired"),
            (.alarm(AlarmEvent(raised: true, memberID: 1, type: 1)), "alarm_raised"),
            (.alarm(AlarmEvent(raised: false, memberID: 1, type: 1)), "alarm_cleared"),
            (.membership(MembershipEvent(kind: .promoted, memberID: 1)), "member_promoted"),
            (.plugin(.failed), "plugin_failed"),
            (.slowDisk(operation: .walSync, took: .nanoseconds(1)), "slow_disk"),
            (.slowApply(entries: 1, took: .nanoseconds(1)), "slow_apply"),
        ]
        for (event, name) in names { #expect(event.name == name) }
        #expect([DiskOperation.walSync, .backendCommit].map(\.rawValue) == ["wal_sync", "backend_commit"])
    }
}
