import MoonraftBase
import Testing

@testable import MoonraftRaftCore
@testable import MoonraftReplica

@Suite struct ReadIndexQueueTests {
    private var reads = ReadIndexQueue()

    private mutating func read(at second: Double) {
        reads.enqueue(ConfirmableRequest(.read(Waiter()), since: .second(second)))
    }

    @Test mutating func aReadWaitsForItsConfirmationAndItsEntry() {
        read(at: 1)
        let context = reads.beginRound()
        #expect(reads.takeReadable(appliedIndex: 9).isEmpty)
        reads.confirm(ReadState(context: context, index: 10))
        #expect(reads.takeReadable(appliedIndex: 9).isEmpty)
        #expect(reads.takeReadable(appliedIndex: 10).count == 1)
    }

    @Test mutating func laterReadsShareTheNextRound() {
        read(at: 1)
        let context = reads.beginRound()
        read(at: 2)
        read(at: 3)
        #expect(!reads.isRoundDue)
        reads.confirm(ReadState(context: context, index: 10))
        #expect(reads.takeReadable(appliedIndex: 10).count == 1)
        #expect(reads.isRoundDue && reads.queuedCount == 2)
    }

    @Test mutating func overlappingRoundsHaveTheirOwnReadIndexes() {
        reads.depth = 2
        read(at: 1)
        let first = reads.beginRound()
        read(at: 2)
        let second = reads.beginRound()
        reads.confirm(ReadState(context: first, index: 10))
        #expect(reads.takeReadable(appliedIndex: 10).map(\.since) == [.second(1)])
        reads.confirm(ReadState(context: second, index: 11))
        #expect(reads.takeReadable(appliedIndex: 10).isEmpty)
        #expect(reads.takeReadable(appliedIndex: 11).count == 1)
    }

    @Test mutating func roundsBeyondTheDepthGrowAndAreLimited() {
        reads.depth = 4
        var sizes: [Int] = []
        for _ in 0..<100 {
            read(at: 1)
            guard reads.isRoundDue else { continue }
            sizes.append(reads.queuedCount)
            _ = reads.beginRound()
        }
        #expect(sizes == [1, 1, 1, 1, 2, 2, 3])
    }

    @Test mutating func reportsAboutAnExpiredRoundDoNotAffectTheNext() {
        read(at: 1)
        let expired = reads.beginRound()
        #expect(reads.expire(before: .second(1)).round.isEmpty)
        #expect(reads.expire(before: .second(1.001)).round.count == 1)
        reads.confirm(ReadState(context: expired, index: 10))
        read(at: 2)
        let next = reads.beginRound()
        reads.confirm(ReadState(context: expired, index: 10))
        #expect(reads.takeReadable(appliedIndex: 10).isEmpty)
        #expect(reads.abandon(expired).isEmpty)
        #expect(reads.abandon(next).count == 1)
    }
}
