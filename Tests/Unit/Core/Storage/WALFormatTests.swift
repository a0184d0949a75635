import MoonraftStorage
import Testing

/// Format version 1 does not change: a log written by today's code equals the bytes recorded here, and those bytes
/// can be opened. If this test fails, the format has changed: give it a new version, keep reading the old one, and
/// add to the version history in docs/internals/storage-format.md.
@Suite struct WALFormatTests {
    @Test func goldenBytes() throws {
        let disk = MemoryDisk()
        let wal = try WAL.create(
            disk: disk, directory: "/wal", configuration: small, metadata: testMetadata,
            base: WALSnapshot(index: 4, term: 2))
        try wal.append(
            TestBatch(
                hardState: WALHardState(term: 3, vote: 5, commit: 5),
                entries: [
                    TestEntry(index: 5, term: 2, kind: 0, data: []),
                    TestEntry(index: 6, term: 3, kind: 7, data: Array("moonraft".utf8) + [0xff]),
                ]))
        try wal.flush()
        try wal.append(WALSnapshot(index: 5, term: 2), restartsLog: false)
        try wal.append(WALSnapshot(index: 9, term: 3), restartsLog: true)
        try wal.append(TestEntry(index: 10, term: 3, data: [UInt8](repeating: 0x41, count: 600)))
        try wal.flush()
        let paths = disk.paths(under: "/wal")
        #expect(
            paths == [
                "/wal/0000000000000001-0000000000000005.wal",
                "/wal/0000000000000002-000000000000000a.wal",
            ])
        for (path, golden) in zip(paths, [first, second]) {
            let bytes = disk.content(path)
            let used = (bytes.lastIndex { $0 != 0 } ?? -1) + 1
            #expect(bytes.count == 1024)
            #expect(lines(of: bytes.prefix(used)) == golden)
        }
        let stored = MemoryDisk()
        try stored.createDirectory("/wal")
        for (path, golden) in zip(paths, [first, second]) {
            let bytes = golden.flatMap { $0.split(separator: " ") }
                .flatMap { word in
                    (0..<word.count / 2).map { number in
                        let start = word.index(word.startIndex, offsetBy: number * 2)
                        return UInt8(word[start..<word.index(start, offsetBy: 2)], radix: 16) ?? 0
                    }
                }
            stored.setContent(path, bytes + [UInt8](repeating: 0, count: 1024 - bytes.count))
        }
        let opened = try openLog(stored, replayFrom: 5)
        #expect(opened.replay.hardState == WALHardState(term: 3, vote: 5, commit: 9))
        #expect(opened.replay.snapshot == WALSnapshot(index: 9, term: 3))
        #expect(opened.log.entries.map(\.index) == [10])
        #expect(opened.log.entries.first?.data.count == 600)
    }

    /// 32 bytes per line, in words of eight.
    private func lines(of bytes: some Collection<UInt8>) -> [String] {
        func groups(of size: Int, _ parts: [String], separator: String) -> [String] {
            stride(from: 0, to: parts.count, by: size).map { parts[$0...].prefix(size).joined(separator: separator) }
        }
        let digits: [String] = bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
        return groups(of: 4, groups(of: 8, digits, separator: ""), separator: " ")
    }

    /// Header; hard state (term 3, vote 5, commit as before); entry 5; entry 6; hard state (commit
    /// 5); marker 5; marker 9 that restarts the log; end.
    private let first = [
        "4d5241465457414c 0200000080000000 0100000000000000 0500000000000000",
        "8877665544332211 00ffeeddccbbaa99 0807060504030201 0200000000000000",
        "0000000000000000 0400000000000000 0400000000000000 0200000000000000",
        "0200000000000000 0000000000000000 0000000000000000 0000000026c54dbf",
        "29fb7b0318000000 0100000026c54dbf 8000000026c54dbf 0300000000000000",
        "0500000000000000 0400000000000000 cccebd9c10000000 0200000026c54dbf",
        "8000000029fb7b03 0500000000000000 0200000000000000 bdeabd6219000000",
        "0207000026c54dbf 80000000cccebd9c 0600000000000000 0300000000000000",
        "6d6f6f6e72616674 ff00000000000000 dfc4501718000000 0100000026c54dbf",
        "80000000bdeabd62 0300000000000000 0500000000000000 0500000000000000",
        "88f302d610000000 0300000026c54dbf 40010000dfc45017 0500000000000000",
        "0200000000000000 5c16cdd210000000 0301000026c54dbf 4001000088f302d6",
        "0900000000000000 0300000000000000 7199346608000000 0400000026c54dbf",
        "400100005c16cdd2 09",
    ]

    /// Header with the state at the cut; entry 10, 600 times 'A'.
    private let second =
        [
            "4d5241465457414c 0200000080000000 0200000000000000 0a00000000000000",
            "8877665544332211 00ffeeddccbbaa99 0807060504030201 0300000000000000",
            "0500000000000000 0900000000000000 0900000000000000 0300000000000000",
            "0300000000000000 0000000000000000 0000000000000000 71993466e8d76e8a",
            "c87768ce68020000 02000000e8d76e8a 80000000e8d76e8a 0a00000000000000",
            "0300000000000000 4141414141414141 4141414141414141 4141414141414141",
        ]
        + [String](
            repeating: "4141414141414141 4141414141414141 4141414141414141 4141414141414141", count: 18)
}
