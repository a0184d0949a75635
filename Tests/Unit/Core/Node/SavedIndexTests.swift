// A start takes a checkpoint of the index only if it is whole and belongs to the database, and adds the newer records.

import Foundation
import MoonraftBase
import MoonraftDisk
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftTestBasics

@Suite final class SavedIndexTests {
    private let directory = FileManager.default.temporaryDirectory.appendingPathComponent(
        "moonraft-\(UUID().uuidString)")
    private var file: URL { directory.appendingPathComponent("member/index") }
    private var isSaved: Bool { FileManager.default.fileExists(atPath: file.path) }

    deinit { try? FileManager.default.removeItem(at: directory) }

    private var options: NodeOptions {
        var options = NodeOptions()
        options.dataDirectory = directory.path
        options.initialMembers = [("default", ["http://localhost:2380"])]
        options.backend.mapBytes = 1 << 30
        options.wal.segmentBytes = 1 << 20
        options.replica.tickInterval = .milliseconds(10)
        options.savedIndexRecords = 3
        return options
    }

    /// Starts a node, writes each letter as a key, and stops. Returns whether the start took the saved index.
    @discardableResult
    private func run(finding found: String = "", writing written: String = "", compactingTo revision: UInt8? = nil)
        throws -> Bool
    {
        let node = try Node(options: options) { fatalError($0) }
        node.start(sinks: [CollectingSink()])
        defer { node.stop() }
        #expect(node.waitUntilReady(seconds: 60))
        #expect(node.store.recordCount == found.count)
        for key in found.utf8 { #expect([key].withUnsafeBytes { node.store.metadata(of: $0) != nil }) }
        func apply(_ kind: Command.Kind, _ body: [UInt8]) {
            let waiter = Waiter<AppliedProposal>()
            #expect(node.propose(Command.encode(kind: kind, body: body), waiter: waiter))
            #expect(waiter.wait() != nil)
        }
        for key in written.utf8 { apply(.put, [0x0A, 1, key]) }
        if let revision { apply(.compact, [0x08, revision, 0x10, 1]) }
        return node.usesSavedIndex
    }

    /// Makes the directory look as after a crash, with a checkpoint from an earlier time.
    private func crash(with checkpoint: Data? = nil) throws {
        try checkpoint?.write(to: file)
        try FileManager.default.removeItem(atPath: file.path + ".note")
    }

    private func loads() throws -> Bool {
        let dataDirectory = try DataDirectory(root: directory.path, disk: PosixDisk())
        defer { try? dataDirectory.close() }
        return try SavedIndex(dataDirectory, options).load(fatal: { fatalError($0) }) { _ in
            try Backend(path: dataDirectory.database, configuration: options.backend)
        }.1 != nil
    }

    @Test func onlyALargeStoreSavesItsIndex() throws {
        try run(writing: "ab")
        #expect(!isSaved)
        #expect(try !run(finding: "ab", writing: "ca"))
        #expect(try run(finding: "abca", writing: "d"))
        #expect(try run(finding: "abcad"))
    }

    @Test func theRecordsAfterACheckpointAreAdded() throws {
        try run(writing: "abc")
        let earlier = try Data(contentsOf: file)
        try run(finding: "abc", writing: "da")
        try crash(with: earlier)
        #expect(try run(finding: "abcda"))
    }

    @Test(arguments: [(revision: 4, isUsed: true), (revision: 6, isUsed: false)] as [(UInt8, Bool)])
    func aCheckpointSurvivesOnlyCompactionsThatDoNotPassIt(revision: UInt8, isUsed: Bool) throws {
        try run(writing: "aabc")
        let earlier = try Data(contentsOf: file)
        try run(finding: "aabc", writing: "d", compactingTo: revision)
        try crash(with: earlier)
        #expect(try run(finding: "abcd") == isUsed)
    }

    @Test func aRunningMemberWritesACheckpoint() throws {
        try run(writing: "abc")
        try FileManager.default.removeItem(at: file)
        let node = try Node(options: options) { fatalError($0) }
        node.start(sinks: [CollectingSink()])
        try waitFor { isSaved }
        let checkpoint = try Data(contentsOf: file)
        node.stop()
        try crash(with: checkpoint)
        #expect(try loads())
    }

    @Test func theFourthStartInARowWithoutAScrubChecksAllPages() throws {
        try run(writing: "abc")
        #expect(try (1...4).map { _ in try loads() } == [true, true, true, false])
    }

    @Test func aDatabaseThatAnotherProgramHasWrittenIsIndexedAgain() throws {
        try run(writing: "abc")
        try FileManager.default.setAttributes(
            [.modificationDate: Date(timeIntervalSinceNow: 1)], ofItemAtPath: directory.path + "/member/db/data.mdb")
        #expect(try !run(finding: "abc"))
    }

    @Test func theCheckpointOfAnotherHistoryInTheSameFileIsNotUsed() throws {
        let database = directory.appendingPathComponent("member/db/data.mdb")
        try run(writing: "xyz")
        let other = try Data(contentsOf: database)
        try FileManager.default.removeItem(at: directory)
        try run(writing: "abc")
        try FileHandle(forWritingTo: database).write(contentsOf: other)
        try crash()
        #expect(try !loads())
    }

    /// Damages the length of the key `Z` in its record.
    private func damageARecord() throws { try damage { $0 + 1 } }

    /// Damages the kind of the page that holds that record.
    private func damageAPage() throws { try damage { $0 - $0 % Int(getpagesize()) + 10 } }

    /// Changes a byte as rot would, without a change of the file's time.
    ///
    /// - Parameter target: gets the position of the record, and returns that of the byte.
    private func damage(_ target: (Int) -> Int) throws {
        // A start reads the last record, and that of the first key. The others put these on another page.
        try run(writing: "bcZ" + String(repeating: "d", count: 150) + "A")
        let path = directory.path + "/member/db/data.mdb"
        var before = stat()
        #expect(stat(path, &before) == 0)
        let sound = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
        let file = try #require(FileHandle(forWritingAtPath: path))
        func number(at offset: Int) -> Int { Int(sound[offset]) | Int(sound[offset + 1]) << 8 }
        for place in 0..<sound.count - 2 where sound[place] == 0x0A && sound[place + 1...place + 2] == [1, 0x5A] {
            // LMDB leaves old bytes in the free space of a page, even of a branch. Only the nodes of a leaf count.
            let page = place - place % Int(getpagesize())
            guard number(at: page + 10) == 2, place - page >= number(at: page + 14) else { continue }
            try file.seek(toOffset: UInt64(target(place)))
            try file.write(contentsOf: [0x7F] as [UInt8])
        }
        try file.close()
        #expect(utimensat(AT_FDCWD, path, [before.st_atim, before.st_mtim], 0) == 0)
    }

    private var damageMessage: String {
        "backend: the record of revision 4 in \"\(directory.path)/member/db/data.mdb\" is damaged"
    }

    /// Starts from the saved index, and returns the first report of damage.
    private func reportedDamage() throws -> NodeLogEvent? {
        let box = Mailbox<NodeLogEvent>(capacity: 8)
        let report: LogEventHandler = { if $0.topic.kind == .damage { box.post($0) } }
        let node = try Node(options: options, report: report) { fatalError($0) }
        node.start(sinks: [CollectingSink()])
        defer { node.stop() }
        var events: [NodeLogEvent] = []
        box.take(into: &events, deadline: Instant.now + .seconds(60))
        #expect(node.usesSavedIndex)
        return events.first
    }

    @Test func aSavedIndexDoesNotHideADamagedRecord() throws {
        try damageARecord()
        #expect(try reportedDamage() == .recordDamaged(revision: 4, key: Array("Z".utf8), isRepairable: false))
        #expect(!FileManager.default.fileExists(atPath: file.path), "the next start must read the records")
    }

    @Test func aSavedIndexDoesNotHideADamagedPage() throws {
        try damageAPage()
        #expect(String(describing: try reportedDamage()).contains("(bucket key): is not the leaf page"))
    }

    @Test func pagesAreCheckedBeforeTheStartIfTheSavedIndexIsOfNoUse() throws {
        try damageAPage()
        try Data(contentsOf: file).dropLast().write(to: file)
        let error = #expect(throws: NodeStartError.self) { try self.run() }
        #expect(error?.description.contains("is not the leaf page") == true)
    }

    @Test func aStartThatFindsADamagedRecordNamesTheFile() throws {
        try damageARecord()
        try FileManager.default.removeItem(at: file)
        let error = #expect(throws: NodeStartError.self) { try self.run() }
        #expect(error?.description == damageMessage)
    }

    @Test func everyChangedByteAndEveryCutIsNoticed() throws {
        try run(writing: "abca")
        let whole = try Data(contentsOf: file)
        for position in whole.indices {
            var changed = whole
            changed[position] ^= 1
            for damaged in [changed, whole.prefix(position)] {
                try damaged.write(to: file)
                #expect(try !loads(), "byte \(position) of \(damaged.count)")
            }
        }
        try whole.write(to: file)
        #expect(try loads())
    }
}
