import MoonraftStorage
import Testing

/// Recovery tells damage in the last batch from an unfinished write. Method: a log ends with a batch of a vote and two
/// entries, which spans several blocks. A test changes it, and looks at the cause that recovery names.
@Suite struct WALCutTests {
    private struct Log {
        static let configuration = WALConfiguration(segmentBytes: 16_384)
        let disk = MemoryDisk()
        let path: String
        /// The last segment before and after the last batch.
        let before: [UInt8]
        let after: [UInt8]
        /// Where the records of the batch begin, and where the last one ends.
        let starts: [Int]
        var batch: Range<Int> { starts[0]..<starts[3] }

        /// - Parameter earlierValueBytes: the size of the values that the file held before it was recycled.
        init(filling value: UInt8 = 0x76, earlierValueBytes: Int? = nil) throws {
            let wal = try WAL.create(
                disk: disk, directory: "/wal", configuration: Self.configuration, metadata: testMetadata)
            func add(_ count: Int, _ byte: UInt8) throws {
                try wal.append(TestEntry(index: wal.lastIndex + 1, term: 1, data: Array(repeating: byte, count: count)))
            }
            try wal.append(WALHardState(term: 1, vote: 1))
            while let earlierValueBytes, wal.statistics.segmentsCut < 2 {
                try add(earlierValueBytes, 0x65)
                try wal.append(WALHardState(term: 1, vote: 1, commit: wal.lastIndex))
                try wal.flush()
                try wal.truncate(before: wal.lastIndex)
            }
            try add(8, 1)
            try wal.flush()
            path = try #require(disk.paths(under: "/wal").last { $0.hasSuffix(".wal") })
            before = disk.content(path)
            try wal.append(WALHardState(term: 2, vote: 2, commit: wal.hardState.commit))
            try add(5_000, value)
            try add(600, value)
            try wal.flush()
            after = disk.content(path)
            let start = try #require(zip(before, after).map(==).firstIndex(of: false)) & ~7
            starts = [start, start + 48, start + 48 + 5_040, start + 48 + 5_040 + 640]
        }

        func cause(after change: (inout [UInt8]) -> Void) throws -> WALCut.Cause? {
            var bytes = after
            change(&bytes)
            let changed = disk.clone()
            changed.setContent(path, bytes)
            return try WAL.open(
                disk: changed, directory: "/wal", configuration: Self.configuration, replayFrom: replayFrom,
                mayCut: { _ in true }, step: { _ in }
            ).replay.cut?.cause
        }

        /// The first index of the last segment.
        private var replayFrom: UInt64 { UInt64(path.dropLast(4).suffix(16), radix: 16) ?? 0 }

        func cause(withoutSector sector: Int) throws -> WALCut.Cause? {
            let range = sector * 512..<sector * 512 + 512
            return try cause { $0.replaceSubrange(range, with: before[range]) }
        }
    }

    @Test(arguments: [0x76, 0] as [UInt8], [nil, 100] as [Int?])
    func aFlippedBitInTheLastBatchIsDamage(value: UInt8, earlierValueBytes: Int?) throws {
        let log = try Log(filling: value, earlierValueBytes: earlierValueBytes)
        let headers = log.starts.dropLast().flatMap { $0..<$0 + 40 }
        for offset in headers + stride(from: log.batch.lowerBound, to: log.batch.upperBound, by: 397) {
            #expect(try log.cause { $0[offset] ^= 1 << UInt8(offset % 8) } == .damage, "byte \(offset)")
        }
    }

    @Test func anotherByteInALengthOrAValueIsDamage() throws {
        let log = try Log()
        let distances = [4, 5, 6, 7, 300]
        for offset in log.starts[1...2].flatMap({ start in distances.map { start + $0 } }) {
            #expect(try log.cause { $0[offset] ^= 0xFF } == .damage, "byte \(offset)")
        }
    }

    @Test(arguments: [nil, 100] as [Int?])
    func aSectorThatWasNeverWrittenIsATornWrite(earlierValueBytes: Int?) throws {
        let log = try Log(earlierValueBytes: earlierValueBytes)
        for sector in log.batch.lowerBound / 512...(log.batch.upperBound - 1) / 512 {
            #expect(try log.cause(withoutSector: sector) == .tornWrite, "sector \(sector)")
        }
    }

    @Test func aSectorOfNoiseIsNeverATornWrite() throws {
        let log = try Log()
        for sector in log.batch.lowerBound / 512 + 1...(log.batch.upperBound - 1) / 512 {
            let cause = try log.cause { bytes in
                for offset in sector * 512..<sector * 512 + 512 { bytes[offset] = UInt8(offset * 7 % 251) }
            }
            #expect(cause == .damage || cause == .unknown, "sector \(sector)")
        }
    }

    @Test func aSectorFromTheMiddleOfAnEarlierValueProvesNothing() throws {
        let log = try Log(earlierValueBytes: 7_000)
        #expect(try log.cause(withoutSector: log.starts[1] / 512 + 5) == .unknown)
    }

    @Test func aReplacedLogIsNewOrStillDamagedAfterACrash() throws {
        var log = try RecordedLog()
        try log.fill()
        let base = WALSnapshot(index: 52, term: 3)
        log.disk.setContent(log.disk.paths(under: "/wal")[0], [1, 2, 3])
        for operation in 0..<100 {
            let disk = log.disk.clone()
            disk.failAt = (operation, 5)
            let wal = try? WAL.replace(
                disk: disk, directory: "/wal", configuration: small, metadata: testMetadata, base: base)
            disk.failAt = nil
            let opened = try? openLog(
                disk.afterPowerCut(newNames: operation % 2 == 0) { _, _ in false }, replayFrom: 53)
            #expect(opened?.replay == nil || opened?.replay.lastIndex == 52)
            if wal != nil {
                #expect(opened?.replay.snapshot == base)
                return
            }
        }
        Issue.record("the log was never replaced")
    }
}
