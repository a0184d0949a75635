import MoonraftStorage
import Testing

/// A damaged log never returns an entry that was not written, and never silently loses data that later records
/// prove to have been durable. Method: every byte of a small log is flipped, and the log is cut at every byte. Each
/// variant either opens in a state that the log really had, or is rejected
/// with segment and offset.
@Suite struct WALDamageTests {
    /// Checks one damaged disk. Returns true if it opened.
    @discardableResult
    private func evaluate(
        _ disk: MemoryDisk, _ log: RecordedLog, atLeast: Int, _ what: @autoclosure () -> String
    ) throws -> Bool {
        let before = disk.paths(under: "/wal").map { disk.content($0) }
        do throws(WALError) {
            let opened = try openLog(disk)
            let number = log.states.lastIndex(of: opened.log)
            guard let number, number >= atLeast else {
                Issue.record("\(what()): opened to state \(String(describing: number)) of \(atLeast)")
                return true
            }
            try opened.wal.append(
                WALHardState(
                    term: opened.log.hardState.term + 1, vote: 0,
                    commit: opened.log.hardState.commit))
            try opened.wal.flush()
            try opened.wal.close()
            var expected = opened.log
            expected.hardState.term += 1
            expected.hardState.vote = 0
            let again = try openLog(disk)
            if again.log != expected || again.replay.cut != nil {
                Issue.record("\(what()): differs when opened again")
            }
            return true
        } catch {
            switch error {
            case .corrupt(let segment, let offset, let reason):
                if !segment.hasSuffix(".wal") || offset > 1024 || reason.isEmpty {
                    Issue.record("\(what()): refused without a place: \(error)")
                }
            case .unsupportedVersion, .missing:
                break
            default:
                Issue.record("\(what()): \(error)")
            }
            // A rejected log is not changed, so it can be examined.
            if before != disk.paths(under: "/wal").map({ disk.content($0) }) {
                Issue.record("\(what()): refused, but changed")
            }
            if disk.openDescriptors != 0 {
                Issue.record("\(what()): \(disk.openDescriptors) files left open")
            }
            return false
        }
    }

    @Test func everyByteFlipped() throws {
        var log = try RecordedLog()
        try log.fill()
        let paths = log.disk.paths(under: "/wal")
        #expect(paths.count > 2)
        let confirmed = log.flushed[log.flushed.count - 1]
        var opened = 0
        var rejected = 0
        for path in paths {
            let content = log.disk.content(path)
            for offset in content.indices {
                // One bit for each position, so that all bits are tested over the whole file.
                let disk = log.disk.clone()
                var bytes = content
                bytes[offset] ^= 1 << UInt8(offset % 8)
                disk.setContent(path, bytes)
                let ok = try evaluate(
                    disk, log, atLeast: confirmed, "\(path) flipped at \(offset)")
                if ok { opened += 1 } else { rejected += 1 }
            }
        }
        // Damage after the end is accepted; all other damage is rejected.
        #expect(rejected > 1500)
        #expect(opened > 300)
    }

    /// A file that ends early is a prefix of the log, as far as its records show.
    @Test func cutAtEveryByte() throws {
        var log = try RecordedLog()
        try log.fill()
        let paths = log.disk.paths(under: "/wal")
        for (number, path) in paths.enumerated() {
            let content = log.disk.content(path)
            for length in 0..<content.count {
                let disk = log.disk.clone()
                disk.setContent(path, Array(content.prefix(length)))
                // Cut records leave no trace. So only a file that is followed by others is known to be incomplete.
                let opened = try evaluate(disk, log, atLeast: 0, "\(path) cut to \(length)")
                if opened, number < paths.count - 1 {
                    let end = content.lastIndex { $0 != 0 } ?? 0
                    if length <= end - 8 {
                        Issue.record("\(path) cut to \(length) opened though segments follow")
                    }
                }
            }
        }
    }

    /// As above, but the missing part reads as zeros, like a torn preallocated file.
    @Test func zerosFromEveryByte() throws {
        var log = try RecordedLog()
        try log.fill()
        let path = log.disk.paths(under: "/wal").last ?? ""
        let content = log.disk.content(path)
        for length in 0..<content.count {
            let disk = log.disk.clone()
            var bytes = Array(content.prefix(length))
            bytes += [UInt8](repeating: 0, count: content.count - length)
            disk.setContent(path, bytes)
            try evaluate(disk, log, atLeast: 0, "zeros from \(length)")
        }
    }

    /// A crash in the middle of an append can leave such bytes behind.
    @Test(arguments: [
        String(repeating: "\0", count: 8) + String(repeating: "garbage", count: 9), "\u{1}",
        String(repeating: "\u{FF}", count: 37),
    ])
    func bytesAfterTheLastRecordAreCut(tail: String) throws {
        var log = try RecordedLog()
        try log.write(TestBatch(hardState: WALHardState(term: 1, vote: 1), entries: entries(1...3, term: 1)))
        let path = log.disk.paths(under: "/wal")[0]
        var bytes = log.disk.content(path)
        let last = try #require(bytes.lastIndex(where: { $0 != 0 }))
        let end = (last + 8) & ~7
        for (offset, byte) in tail.unicodeScalars.enumerated() { bytes[end + offset] = UInt8(byte.value) }
        let disk = log.disk.clone()
        disk.setContent(path, bytes)
        let opened = try evaluate(disk, log, atLeast: log.flushed[0], "bytes after the end")
        #expect(opened)
    }

    /// Byte 8 belongs to the version, and byte 20 to the number of the segment.
    @Test(arguments: [8, 20])
    func aDamagedHeaderIsRejectedWithTheNameOfItsSegment(offset: Int) throws {
        var log = try RecordedLog()
        try log.write(TestBatch(hardState: WALHardState(term: 1, vote: 1), entries: entries(1...3, term: 1)))
        let path = log.disk.paths(under: "/wal")[0]
        var bytes = log.disk.content(path)
        bytes[offset] ^= 0x40
        log.disk.setContent(path, bytes)
        let error = #expect(throws: WALError.self) { try openLog(log.disk) }
        #expect(error?.description.contains("0000000000000001-0000000000000001.wal") == true)
    }

    @Test func aRecordBelowALaterBatchIsNotCut() throws {
        var log = try RecordedLog(configuration: WALConfiguration(segmentBytes: 4096))
        try log.write(
            TestBatch(hardState: WALHardState(term: 1, vote: 1), entries: entries(1...3, term: 1)))
        try log.write(
            TestBatch(
                hardState: WALHardState(term: 1, vote: 1, commit: 3), entries: entries(4...4, term: 1)))
        let path = log.disk.paths(under: "/wal")[0]
        var bytes = log.disk.content(path)
        // The second record: header 128, hard state 48; any byte of its payload.
        bytes[128 + 48 + 30] ^= 0x10
        log.disk.setContent(path, bytes)
        let error = #expect(throws: WALError.self) { try openLog(log.disk) }
        guard case .corrupt(let segment, 176, let reason)? = error else {
            Issue.record("\(String(describing: error))")
            return
        }
        #expect(segment == "0000000000000001-0000000000000001.wal")
        #expect(reason.contains("was written later, when this part was already durable"))
    }

    /// A commit index that was written without syncing still proves that the batch before it was durable.
    @Test func aCommitOnlyRecordConfirmsTheBatchBeforeIt() throws {
        var log = try RecordedLog()
        try log.write(
            TestBatch(hardState: WALHardState(term: 1, vote: 1), entries: entries(1...3, term: 1)))
        try log.wal.append(WALHardState(term: 1, vote: 1, commit: 3))
        #expect(try log.wal.flush() == false)
        let path = log.disk.paths(under: "/wal")[0]
        var bytes = log.disk.content(path)
        bytes[128 + 48 + 64 + 30] ^= 1
        log.disk.setContent(path, bytes)
        #expect(throws: WALError.self) { try openLog(log.disk) }
    }

    @Test func missingSegments() throws {
        var log = try RecordedLog()
        try log.fill()
        let paths = log.disk.paths(under: "/wal")
        for path in paths.dropFirst() {
            let disk = log.disk.clone()
            disk.delete(path)
            #expect(throws: WALError.self, "\(path)") { try openLog(disk) }
        }
        // The oldest segment may have been deleted, because a snapshot follows; the entries up to the snapshot are
        // missing.
        let disk = log.disk.clone()
        disk.delete(paths[0])
        #expect(try openLog(disk).replay.firstIndex == 51)
        for path in paths {
            log.disk.delete(path)
        }
        #expect(throws: WALError.missing(directory: "/wal")) { try openLog(log.disk) }
    }

    @Test func swappedAndForeignSegments() throws {
        var log = try RecordedLog()
        try log.fill()
        let paths = log.disk.paths(under: "/wal")
        for first in paths {
            for second in paths where second != first {
                let disk = log.disk.clone()
                disk.setContent(first, log.disk.content(second))
                disk.setContent(second, log.disk.content(first))
                #expect(throws: WALError.self) { try openLog(disk) }
            }
        }
        // The same segment of another member, which differs only in its metadata.
        let foreign = MemoryDisk()
        let other = try WAL.create(
            disk: foreign, directory: "/wal", configuration: small,
            metadata: WALMetadata(clusterID: 1, memberID: 2, salt: 3))
        let last = paths[paths.count - 1]
        for path in paths.dropLast() {
            let disk = log.disk.clone()
            disk.setContent(path, foreign.content(paths[0]))
            #expect(throws: WALError.self) { try openLog(disk) }
        }
        #expect(other.lastIndex == 0)
        // An older copy of the newest segment lacks records. The structure of its batches cannot show that, but the
        // state machine's applied index does.
        var bytes = log.disk.content(last)
        bytes.replaceSubrange(128..., with: [UInt8](repeating: 0, count: bytes.count - 128))
        log.disk.setContent(last, bytes)
        #expect(throws: WALError.self) { try openLog(log.disk, replayFrom: 57) }
    }

    /// The names say which segments hold which entries, so they must be true.
    @Test func aSegmentUnderAnotherFirstIndexIsRejectedWithItsRealName() throws {
        var log = try RecordedLog()
        try log.fill()
        for path in log.disk.paths(under: "/wal") {
            let name = String(path.dropFirst("/wal/".count))
            let wrong = String(name.prefix(17)) + "0000000000000fff.wal"
            let disk = log.disk.clone()
            try disk.rename(path, to: "/wal/" + wrong)
            let rejection = WALError.corrupt(
                segment: wrong, offset: 16, reason: "the header belongs to segment \(name)")
            #expect(throws: rejection) { try openLog(disk) }
        }
    }

    @Test func gapsAgainstTheStateMachineAreRejected() throws {
        let disk = MemoryDisk()
        let wal = try WAL.create(
            disk: disk, directory: "/wal", configuration: small, metadata: testMetadata)
        try wal.append(
            TestBatch(
                hardState: WALHardState(term: 1, vote: 1, commit: 60), entries: entries(1...60, term: 1)))
        try wal.flush()
        try wal.truncate(before: 40)
        let first = wal.firstIndex
        #expect(first > 1 && first <= 40)
        #expect(throws: Never.self) { try openLog(disk.clone(), replayFrom: first) }
        #expect(throws: Never.self) { try openLog(disk.clone(), replayFrom: 61) }
        #expect(throws: WALError.self) { try openLog(disk.clone(), replayFrom: first - 1) }
        #expect(throws: WALError.self) { try openLog(disk.clone(), replayFrom: 62) }
    }

    /// Bytes stored by a client are never read as records, whatever they look like.
    @Test func valuesThatLookLikeRecords() throws {
        let disk = MemoryDisk()
        let configuration = WALConfiguration(segmentBytes: 8192)
        let wal = try WAL.create(
            disk: disk, directory: "/wal", configuration: configuration, metadata: testMetadata)
        try wal.append(
            TestBatch(hardState: WALHardState(term: 1, vote: 1), entries: entries(1...4, term: 1)))
        try wal.flush()
        let path = disk.paths(under: "/wal")[0]
        // A value made of the log's own bytes, at the same offset modulo 8.
        let image = Array(disk.content(path)[128..<400])
        try wal.append(TestEntry(index: 5, term: 1, data: image))
        try wal.flush()
        var bytes = disk.content(path)
        // The second sector of that entry is never written.
        bytes.replaceSubrange(512..., with: [UInt8](repeating: 0, count: bytes.count - 512))
        disk.setContent(path, bytes)
        let opened = try openLog(disk, configuration: configuration)
        #expect(opened.replay.lastIndex == 4)
        #expect(opened.replay.cut?.cause == .tornWrite)
    }

    @Test func newerVersionIsNamed() throws {
        let disk = MemoryDisk()
        _ = try WAL.create(
            disk: disk, directory: "/wal", configuration: small, metadata: testMetadata)
        let path = disk.paths(under: "/wal")[0]
        var bytes = disk.content(path)
        bytes[8] = 3
        let checksum = checksumOfHeader(bytes)
        for number in 0..<4 {
            bytes[124 + number] = UInt8(truncatingIfNeeded: checksum >> UInt32(8 * number))
        }
        disk.setContent(path, bytes)
        #expect(
            throws: WALError.unsupportedVersion(
                segment: "0000000000000001-0000000000000001.wal", found: 3)
        ) { try openLog(disk) }
    }
}
