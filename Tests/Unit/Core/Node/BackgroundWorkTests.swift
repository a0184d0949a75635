// When work that no client waits for may run.

import Glibc
import MoonraftBase
import MoonraftThreads
import Testing

@testable import MoonraftNode

@Suite struct PaceControllerTests {
    private var controller = PaceController()
    private var now = Instant.distantPast + .seconds(10)
    private var pause: Duration { controller.pause(after: .milliseconds(10), now: now) }

    private mutating func sync(milliseconds: Int, periods: Int) {
        for _ in 0..<periods {
            now = now + PaceController.period
            controller.synced(in: .milliseconds(milliseconds), now: now)
        }
    }

    @Test(arguments: [1, 40]) mutating func workDoesNotPauseWhileSyncsTakeTheirUsualTime(milliseconds: Int) {
        sync(milliseconds: milliseconds, periods: 50)
        #expect(pause == .zero)
    }

    @Test mutating func pausesGrowWhileSyncsAreSlowAndShrinkAfterwards() {
        sync(milliseconds: 1, periods: 5)
        sync(milliseconds: 30, periods: 2)
        #expect(pause == .milliseconds(20))
        sync(milliseconds: 30, periods: 20)
        #expect(pause == .milliseconds(40))
        sync(milliseconds: 1, periods: 30)
        #expect(pause < .milliseconds(1))
    }

    @Test mutating func lateWritesCountOnceInEachPeriod() {
        sync(milliseconds: 1, periods: 5)
        for _ in 0..<100 { controller.slowDown() }
        #expect(pause == .milliseconds(10))
    }

    @Test mutating func workDoesNotPauseWhileNobodyWrites() {
        sync(milliseconds: 1, periods: 5)
        sync(milliseconds: 30, periods: 5)
        now = now + .seconds(2)
        #expect(pause == .zero)
    }
}

@Suite struct CheckpointScheduleTests {
    private let start = Instant.distantPast + .seconds(1_000)

    private func dueAfter(took: Duration, bytes: Int, hasCheckpoint: Bool = true) -> Int? {
        var schedule = CheckpointSchedule()
        schedule.attempted(took: took, committedBytes: 0, now: start)
        return (0..<1_000).first {
            schedule.isDue(hasCheckpoint: hasCheckpoint, committedBytes: bytes, now: start + .seconds($0))
        }
    }

    @Test func anUnchangedStoreKeepsItsCheckpoint() { #expect(dueAfter(took: .seconds(1), bytes: 0) == nil) }

    @Test func aChangedStoreGetsOneEachMinuteUnlessThatIsCostly() {
        #expect(dueAfter(took: .milliseconds(100), bytes: 1) == 60)
        #expect(dueAfter(took: .seconds(4), bytes: 1) == 200)
    }

    @Test func oneComesSoonerIfAStartWouldBeSlow() {
        #expect(dueAfter(took: .milliseconds(100), bytes: 1 << 30) == 1)
        #expect(dueAfter(took: .milliseconds(100), bytes: 0, hasCheckpoint: false) == 1)
    }
}

@Test func onlyAFileWithoutANameIsShortened() throws {
    let descriptors = (0..<2).map { _ in
        var name = Array("/tmp/moonraft-XXXXXX".utf8CString)
        let descriptor = mkstemp(&name)
        ftruncate(descriptor, 9 << 20)
        return (descriptor, name)
    }
    defer { for (descriptor, name) in descriptors { _ = (close(descriptor), unlink(name)) } }
    unlink(descriptors[0].1)
    let done = Mailbox<Bool>(capacity: 1)
    DeletedFiles.free(descriptors.map(\.0), BackgroundPacer()) { done.post(true) }
    var signals: [Bool] = []
    while signals.isEmpty { done.take(into: &signals, deadline: .now + .seconds(1)) }
    #expect(descriptors.map { lseek($0.0, 0, SEEK_END) } == [1 << 20, 9 << 20])
}
