import FoundationEssentials
import MoonraftNode
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica
@testable import MoonraftStorage
@testable import MoonraftTestBasics

struct DiskBudgetTests {
    private let budget = DiskBudget(WALConfiguration())
    private let mebibyte: Int64 = 1 << 20

    /// A disk with a complete reserve.
    private func usage(free: Int64, logFiles: [String] = ["1.wal"]) -> DiskBudget.Usage {
        var usage = DiskBudget.Usage(freeBytes: free, logFiles: logFiles)
        usage.ballastBytes = budget.wantedBallastBytes(usage)
        return usage
    }

    private func isFull(_ usage: DiskBudget.Usage, after previous: DiskRoom = .ample) -> Bool {
        budget.room(usage, after: previous).isFull
    }

    @Test func writesStopAtTheHeadroomAndResumeALittleAboveIt() {
        #expect([0, 1].map { isFull(usage(free: 8 * mebibyte + $0)) } == [true, false])
        #expect([0, 1].map { isFull(usage(free: 12 * mebibyte + $0), after: DiskRoom(bytes: 0)) } == [true, false])
    }

    @Test func freePagesCountWhileHalfOfTheMarginIsLeftOrTheFileIsNearlyEmpty() {
        var usage = usage(free: 0)
        usage.databaseBytes = 21 * mebibyte
        usage.reusableBytes = 100 * mebibyte
        usage.ballastBytes -= 8 * mebibyte
        #expect(!isFull(usage))
        usage.ballastBytes -= 1
        #expect(isFull(usage))
        usage.databaseBytes -= 1
        #expect(!isFull(usage))
    }

    @Test func aSmallDiskAcceptsNoMoreAtOnceThanItsReserveCanTake() {
        let rooms = [1023, 1024].map { budget.room(usage(free: $0 * mebibyte), after: .ample) }
        #expect(rooms.map { $0.maxUnmeasuredBytes / mebibyte } == [8, 338])
    }

    @Test func writesStopWhileAllKeysCanStillBeDeleted() {
        var usage = usage(free: (8 + 128) * mebibyte)
        usage.databaseBytes = 300 * mebibyte
        usage.keyCount = 1 << 20
        #expect(isFull(usage))
        usage.keyCount -= 1
        #expect(!isFull(usage))
    }

    @Test func aStartOnAFullDiskKeepsTheMarginOfTheDatabase() {
        let log = DiskBudget.fit(WALConfiguration(), freeBytes: 0)
        let volumes: [UInt64] = [24, 511, 512, 8192]
        #expect(volumes.map { DiskBudget(log, volumeBytes: $0 << 20).marginBytes / mebibyte } == [2, 8, 16, 16])
    }

    @Test func aSpareSegmentIsAPartOfTheReserve() {
        #expect(usage(free: 0).ballastBytes == 80 * mebibyte)
        #expect(usage(free: 0, logFiles: ["1.wal", WALFormat.spareName]).ballastBytes == 16 * mebibyte)
    }

    @Test func oldSegmentsGoOnlyIfTheDiskIsScarce() {
        let usages = [-1, 0].map { usage(free: 192 * mebibyte + $0, logFiles: ["1.wal", "2.wal"]) }
        #expect(usages.map { budget.room($0, after: .ample).releasesLog } == [true, false])
    }

    @Test func aSmallDiskGetsSmallSegmentsButTheSameLimitForEntries() {
        let logs = [0, 200, 2047, 2048, 1 << 40].map { DiskBudget.fit(WALConfiguration(), freeBytes: $0 << 20) }
        #expect(logs.map { $0.fileBytes >> 20 } == [2, 4, 32, 64, 64])
        #expect(logs.allSatisfy { $0.maxEntryBytes == WALConfiguration().maxEntryBytes })
    }

    // MARK: The documented size of a volume

    private func documentedBytes(quota: Int64) throws -> Int64 {
        let formula = try #require(
            try Repository.text(of: "docs/operating/sizing.md").firstMatch(
                of: #/volume = ([\d.]+) × quota \+ (\d+) MiB/#))
        let factor = try #require(Double(formula.1))
        let constant = try #require(Int64(formula.2))
        return Int64(factor * Double(quota)) + constant * mebibyte
    }

    @Test(arguments: [16 << 20, 2 << 30, 100 << 30] as [Int64])
    func theDocumentedVolumeAcceptsWritesDuringACopyAndBesideADirectoryThatWasSetAside(quota: Int64) throws {
        let database = quota + quota / QuotaBudget.marginDivisor
        let entries = MemoryBudget(bytes: 1 << 40).retainedEntries + ReplicaConfiguration().maxLogGrowthBytes
        let log = Int64(entries) + 3 * budget.segmentBytes
        let free = try documentedBytes(quota: quota) - 3 * database - 2 * log
        var usage = DiskBudget.Usage(freeBytes: free, logFiles: ["1.wal"])
        usage.databaseBytes = database
        #expect(!isFull(usage))
    }

    @Test func theVolumeOfTheChartFitsTheDefaultQuotaAndAnIndexOf256MiB() throws {
        let values = try Repository.text(of: "deploy/helm/moonraft/values.yaml")
        let size = try #require(values.firstMatch(of: #/\nstorage:\n  size: (\d+)Gi/#).flatMap { Int64($0.1) })
        let needed = try documentedBytes(quota: StateMachineConfiguration.defaultQuotaBytes) + 2 * 256 * mebibyte
        #expect(needed + 128 * 2_000_000 <= size << 30)
    }
}
