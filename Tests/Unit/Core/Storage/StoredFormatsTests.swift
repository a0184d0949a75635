import CMoonraftLMDB
import CMoonraftSupport
import Foundation
import MoonraftDisk
import Testing

@testable import MoonraftStorage

/// The files of later releases are recognized, and stay as they are.
@Suite struct StoredFormatsTests {
    private let temporary = TemporaryDirectory()
    private var root: String { temporary.path }
    private var database: String { root + "/member/db" }

    private func writeLog(version: UInt8, keepsChecksum: Bool = false) throws {
        let directory = root + "/member/wal"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        let header = WALSegmentHeader(
            sequence: 1, firstIndex: 1, metadata: testMetadata, hardState: WALHardState(), snapshot: WALSnapshot(),
            previousTerm: 0, previous: 0)
        var bytes = header.encoded().bytes
        bytes[8] = version
        let checksum = withUnsafeBytes(of: moonraft_crc32c(0, bytes, 124).littleEndian) { [UInt8]($0) }
        if !keepsChecksum { bytes.replaceSubrange(124..., with: checksum) }
        try Data(bytes).write(to: URL(fileURLWithPath: "\(directory)/\(header.name)"))
    }

    /// Each format has a summary of its own.
    private func writeDatabase(version: UInt8, keepsSummary: Bool = false) throws {
        try PosixDisk().createDirectory(root + "/member")
        let environment = try Backend(path: database, configuration: BackendConfiguration(mapBytes: 1 << 20))
            .environment
        let transaction = try environment.begin(writing: true)
        for key in [Array(Backend.formatKey.utf8)] + (keepsSummary ? [] : [BackendSummary.key]) {
            try key.withUnsafeBytes {
                try environment.reserve(transaction, .meta, $0, byteCount: 4).copyBytes(from: [0, 0, 0, version])
            }
        }
        #expect(mdb_txn_commit(transaction) == 0)
    }

    private func files() throws -> [String: Data?] {
        let paths = try FileManager.default.subpathsOfDirectory(atPath: root)
        return Dictionary(
            uniqueKeysWithValues: paths.map { ($0, FileManager.default.contents(atPath: "\(root)/\($0)")) })
    }

    private func expectRefusal(_ text: String) throws {
        let before = try files()
        let error = #expect(throws: StoredFormats.Unsupported.self) { try DataDirectory(checking: root) }
        #expect(error?.description.contains(text) == true)
        #expect(try files() == before)
    }

    @Test func aLogOfALaterReleaseIsRefusedBeforeTheLock() throws {
        try writeLog(version: 3)
        try expectRefusal("a later release")
    }

    @Test func soIsADatabaseWithoutItsLog() throws {
        try writeDatabase(version: 7)
        try expectRefusal("a later release")
    }

    @Test(arguments: [1, 4] as [UInt8]) func anEarlierFormatPassesButOpensOnlyAfterItsMigration(version: UInt8) throws {
        try writeLog(version: 1)
        try writeDatabase(version: version)
        try DataDirectory(checking: root).close()
        #expect(throws: BackendError.unsupportedFormat(path: database, found: UInt32(version))) {
            try Backend(path: database)
        }
    }

    @Test func thePresentFormatsPass() throws {
        try StoredFormats.check(dataDirectory: root)
        try writeLog(version: 2)
        try writeDatabase(version: 5, keepsSummary: true)
        try DataDirectory(checking: root).close()
    }

    @Test func aDamagedVersionIsDamageAndNotAnotherRelease() throws {
        try writeLog(version: 3, keepsChecksum: true)
        try writeDatabase(version: 4, keepsSummary: true)
        try StoredFormats.check(dataDirectory: root)
        let error = #expect(throws: BackendError.self) { try Backend(path: database) }
        #expect(error?.isDamage == true)
    }
}
