import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct BackendWorkTests {
    private var work = BackendWork(ReplicaConfiguration(), appliedIndex: 0, compactRevision: 0, now: .second(1))
    private var situation = BackendWork.Situation(
        isLeader: true, isRepairing: false, stableIndex: 9, newCommitIndex: nil)
    private let snapshot = SnapshotMetadata(index: 9, term: 2, confState: ConfState())

    @Test mutating func aDefragmentationWaitsForACompactionAndItsCommit() {
        work.schedule.beginCompaction()
        _ = work.requestDefragmentation(Waiter())
        #expect(work.next(situation) == nil)
        work.schedule.compactionStepped(hasMore: false, isScanning: false, now: .second(1))
        work.schedule.beginCommit(deletions: 1, now: .second(1))
        #expect(work.next(situation) == nil)
        _ = work.schedule.committed(now: .second(2))
        #expect(work.next(situation) == .defragment)
    }

    @Test mutating func anInterruptedDefragmentationIsRepeatedAfterTheInstallation() {
        _ = work.requestDefragmentation(Waiter())
        work.beginDefragmentation()
        work.accept(Installation(snapshot, from: 2, needsMarker: false))
        #expect(work.next(situation) == nil)
        #expect(work.endDefragmentation(.interrupted).isEmpty)
        #expect(work.next(situation) == .install)
        #expect(work.beginInstallation() == snapshot)
        #expect(work.next(situation) == nil)
        _ = work.endInstallation()
        work.schedule.compactionStepped(hasMore: false, isScanning: false, now: .second(1))
        #expect(work.next(situation) == .defragment)
    }

    @Test mutating func anInstallationWaitsForItsMarker() {
        work.accept(Installation(snapshot, from: 2, needsMarker: true))
        work.markerHandedOut(snapshot, sequence: 4)
        work.persisted(through: 3)
        #expect(work.next(situation) == nil)
        work.persisted(through: 4)
        #expect(work.next(situation) == .install)
    }

    @Test mutating func anOutgoingSnapshotNeedsALeaderAndANewCommit() {
        let message = Message(from: 1, to: 2, term: 2, body: .snapshot(snapshot))
        work.outgoingSnapshots.enqueue(
            SnapshotRequest(to: 2, name: MemberName(id: 2, name: "m2"), entriesBehind: 9, message: message))
        work.schedule.beginCommit(deletions: 0, now: .second(1))
        #expect(work.next(situation) == nil)
        situation.newCommitIndex = 8
        #expect(work.next(situation) == nil)
        situation.newCommitIndex = 9
        #expect(work.next(situation) == .sendSnapshots)
        situation.isLeader = false
        #expect(work.next(situation) == .cancelSnapshots)
    }

    @Test mutating func theCommitInProgressDoesNotCompleteALaterRequest() {
        work.schedule.beginCommit(deletions: 0, now: .second(1))
        _ = work.schedule.holdUntilCommitted(.commit(Waiter()))
        #expect(work.schedule.committed(now: .second(2)).waiters.isEmpty)
        work.schedule.beginCommit(deletions: 0, now: .second(2))
        #expect(work.schedule.committed(now: .second(3)).waiters.count == 1)
    }

    @Test mutating func aCompactionPausesAtAFullBatchOfDeletions() {
        work.schedule.beginCompaction()
        let isDue = [999, 1000].map { work.schedule.isCompactionStepDue(pendingDeletions: $0, now: .second(1)) }
        #expect(isDue == [true, false])
    }
}
