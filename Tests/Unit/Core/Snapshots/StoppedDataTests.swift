// Work on the data of a stopped node: saving it, stepping through its history, and the rules for a valid backup.
import Foundation
import MoonraftDisk
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftSnapshots

@Suite struct StoppedDataTests {
    private let directory: TemporaryDirectory
    private var backup: String { directory.path + "/backup.db" }

    init() throws { directory = try TemporaryDirectory() }

    /// Leaves a stopped node at revision 6 that is compacted at 3. Only key c exists.
    private func writeHistory() throws {
        try ObservedNode.run(in: directory) { observed in
            try observed.apply(Command.leaseGrant(id: 7, ttlSeconds: 600))
            try observed.put("a", "1")
            try observed.put("a", "2")
            try observed.put("b", "3", lease: 7)
            try observed.delete("a", to: "c")
            try observed.put("c", "4")
            try observed.apply(Command.compact(revision: 3, physical: true))
        }
    }

    private func restore(members: [(name: String, peerURLs: [String])] = [("a", ["http://a"])]) -> SnapshotRestore {
        var restore = SnapshotRestore(
            snapshot: backup, dataDirectory: directory.path + "/new", name: "a", members: members, clusterToken: "t")
        restore.wal = directory.options.wal
        restore.backend = directory.options.backend
        return restore
    }

    // MARK: Saving and restoring

    @Test(arguments: [BackendCopyFormat.moonraft, .etcd])
    func aBackupInEitherFormatIsPrivateAndComesBackWhole(format: BackendCopyFormat) throws {
        try writeHistory()
        try directory.write("backup.db.part", [1])
        let outcome = try SnapshotSave.run(directory.options, to: backup, format: format)
        var status = stat()
        #expect(stat(backup, &status) == 0 && status.st_mode & 0o777 == 0o600)
        #expect(outcome.missingEntries == 0 && outcome.byteCount + 32 == UInt64(status.st_size))
        #expect(try directory.list("") == ["backup.db", "data"])

        let report = try BackupFile(backup).inspect()
        #expect(report.revision == 6 && report.totalKeys == 1 && report.records == 5)
        #expect(report.meta.compactRevision == 3 && report.pages * 4096 == report.totalBytes)
        #expect(report.hasDigest && !report.isFromEtcd && report.version == ProductVersion.storage)

        let restored = try restore().run()
        #expect(restored.revision > 1_000_000_006 && restored.isCompacted)
        #expect(restored.totalKeys == 1 && restored.laterEntries == 0 && !restored.isFromEtcd)
    }

    @Test func aBackupCountsTheEntriesThatOnlyTheLogHas() throws {
        var options = directory.options
        options.replica.backendInterval = .seconds(3600)
        let old = directory.path + "/old.mdb"
        let database = options.dataDirectory + "/member/db/data.mdb"
        try ObservedNode.run(in: directory, options) { _ in }
        try FileManager.default.copyItem(atPath: database, toPath: old)
        try ObservedNode.run(in: directory, options) { for key in ["a", "b"] { try $0.put(key) } }
        try #require(rename(old, database) == 0)
        // The second start has an entry of its own.
        #expect(try SnapshotSave.run(options, to: backup).missingEntries == 3)
        let history = try StoredHistory(options.dataDirectory, options, at: .newest) { fatalError($0) }
        #expect(history.missingEntries == 3)
    }

    @Test func aDirectoryWithoutAMemberIsNotSaved() {
        let error = #expect(throws: SnapshotError.self) { try SnapshotSave.run(directory.options, to: backup) }
        #expect(error?.description == "\"\(directory.path)/data\" contains no member")
    }

    @Test func aRestoreNeedsADigestAndDistinctMembersAndRoomForRevisions() throws {
        try writeHistory()
        let saved = try SnapshotSave.run(directory.options, to: backup)
        let twins = #expect(throws: SnapshotError.self) {
            try self.restore(members: [("a", ["http://a"]), ("b", ["http://a"])]).run()
        }
        #expect(twins?.description.contains("the same peer URLs") == true)

        try #require(truncate(backup, off_t(saved.byteCount)) == 0)
        var restore = self.restore()
        let bare = #expect(throws: SnapshotError.self) { try restore.run() }
        #expect(bare?.description.contains("snapshot missing hash") == true)

        restore.skipsDigest = true
        restore.revisionBump = .amount(1 << 53 - 6)
        let high = #expect(throws: SnapshotError.self) { try restore.run() }
        #expect(high?.description.contains("leaves no room for new revisions") == true)
        restore.revisionBump = .amount(1 << 53 - 7)
        #expect(try restore.run().revision == 1 << 53 - 1)
    }

    @Test func eachStepOfACheckReportsItsProgressFromTheBeginning() throws {
        try writeHistory()
        let saved = try SnapshotSave.run(directory.options, to: backup)
        let calls = Noted<(step: String, done: UInt64, total: UInt64)>()
        let file = try BackupFile(backup) { calls.add(($0, $1, $2)) }
        try file.checkDigest()
        #expect(calls.all.map(\.step) == ["Checking the digest"] && calls.all.map(\.done) == [saved.byteCount])
        _ = try file.inspect()
        let records = calls.all.dropFirst()
        #expect(records.allSatisfy { $0.step == "Checking the records" && $0.total == saved.byteCount })
        #expect(try #require(records.first).done < saved.byteCount)
    }

    // MARK: History

    @Test(arguments: [false, true]) func theHistoryBeginsAtTheCompactionAndRepeatsEachChange(ofBackup: Bool) throws {
        try writeHistory()
        if ofBackup { _ = try SnapshotSave.run(directory.options, to: backup) }
        let path = ofBackup ? backup : directory.options.dataDirectory
        do {
            let history = try StoredHistory(path, directory.options, at: .oldest) { fatalError($0) }
            #expect(history.store.currentRevision == 3 && history.store.keyCount == 1)
            #expect(history.next?.revision == 4)
            #expect(history.next?.changes == [StoredChange(key: [0x62], value: [0x33], lease: 7, isDelete: false)])
            history.advance(to: 4)
            #expect(history.store.currentRevision == 4 && history.store.keyCount == 2)
            #expect(
                history.next?.changes
                    == [0x61, 0x62].map { StoredChange(key: [$0], value: [], lease: 0, isDelete: true) })
            history.advance(to: 99)
            #expect(history.store.currentRevision == 6 && history.store.keyCount == 1 && history.next == nil)
        }
        let newest = try StoredHistory(path, directory.options, at: .newest) { fatalError($0) }
        #expect(newest.store.currentRevision == 6 && newest.store.compactRevision == 3 && newest.next == nil)
    }

    @Test func aKeyOfTheHistoryHasTheRevisionsVersionAndLeaseThatItHadThen() throws {
        try writeHistory()
        let history = try StoredHistory(directory.options.dataDirectory, directory.options, at: .oldest) {
            fatalError($0)
        }
        history.advance(to: 4)
        let known = ["a", "b", "c"].map { key in
            Array(key.utf8).withUnsafeBytes { history.store.metadata(of: $0) }
                .map { [$0.createRevision, $0.modRevision, $0.version, $0.lease] }
        }
        #expect(known == [[2, 3, 2, 0], [4, 4, 1, 7], nil])
    }

    // MARK: Rules for a backup

    private func check(_ inspection: inout SnapshotInspection, _ bucket: String, _ key: [UInt8], _ value: [UInt8])
        throws
    {
        try key.withUnsafeBytes { key in try value.withUnsafeBytes { try inspection.check(bucket, key, $0) } }
    }

    private func inspected(
        at main: Int64 = 5, key: String = "k", created: Int64 = 5, modified: Int64 = 5, version: Int64 = 1
    ) throws -> SnapshotInspection {
        var record = ByteWriter()
        record.string(1, key)
        record.int64(2, created)
        record.int64(3, modified)
        record.int64(4, version)
        var inspection = SnapshotInspection()
        try check(&inspection, "key", RevisionKey(main: main, sub: 0).withBytes { [UInt8]($0) }, record.bytes)
        return inspection
    }

    @Test func aRecordNeedsAKeyAVersionAndRevisionsThatFit() throws {
        _ = try inspected(at: 1, created: 1, modified: 1)
        #expect(throws: BackendFileError.self) { try inspected(key: "") }
        #expect(throws: BackendFileError.self) { try inspected(version: 0) }
        #expect(throws: BackendFileError.self) { try inspected(created: 0) }
        #expect(throws: BackendFileError.self) { try inspected(created: 6) }
        #expect(throws: BackendFileError.self) { try inspected(created: 4, modified: 4) }
    }

    @Test func theRevisionIsNeitherBelowARecordNorBelowTheCompaction() throws {
        func isValid(revision: Int64, compacted: Int64) throws -> Bool {
            var contents = EtcdContents()
            contents.meta.currentRevision = revision
            contents.meta.scheduledCompactRevision = compacted
            var inspection = try inspected()
            return (try? inspection.finish(contents, dataBytes: 0, hasDigest: false)) != nil
        }
        #expect(try isValid(revision: 5, compacted: 5))
        #expect(try !isValid(revision: 4, compacted: 4) && !isValid(revision: 5, compacted: 6))
    }

    @Test func aCopyFromTheMiddleOfAMigrationIsNoBackup() {
        var inspection = SnapshotInspection()
        let error = #expect(throws: BackendFileError.self) {
            try check(&inspection, "meta", Array(StateKey.importing.utf8), [1])
        }
        #expect(error.map { "\($0)".contains("while data was being imported from etcd") } == true)
    }
}
