// The thread that makes scheduled backups, on a running node, and the exact limits of its plan.
import Foundation
import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import Testing

@testable import MoonraftArchive
@testable import MoonraftDisk
@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftSnapshots
@testable import MoonraftTestBasics

@Suite struct ScheduledBackupTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private func view(of node: Node) -> BackupView {
        BackupView(
            member: node.memberID, leader: node.memberID, voters: [node.memberID], reachable: [],
            peerInfo: node.peerInfo)
    }

    private func thread(_ node: Node, into name: String) -> Archiver {
        var options = BackupOptions()
        options.changeInterval = .zero
        options.keep = 2
        options.retentionSeconds = 1
        let view = self.view(of: node)
        return Archiver(
            options, store: DirectoryStore(location: directory.path + "/" + name), member: ArchivedMember(node)
        ) { view }
    }

    @Test func aBackupHasEveryWriteAndRemovesOnlyWhatIsItsOwn() throws {
        var options = directory.options
        options.replica.backendInterval = .seconds(3600)
        try ObservedNode.run(in: directory, options) { observed in
            let node = observed.node
            for key in ["a", "b", "c", "d"] { try observed.put(key) }
            let own = view(of: node).writer
            func name(_ revision: Int64, time: Int64 = 1000, by writer: UInt32, cluster: UInt64? = nil) -> String {
                var name = BackupName(
                    cluster: cluster ?? node.clusterID, time: time, revision: revision, timelineID: writer,
                    writer: writer)
                name.index = 1
                name.steadyTime = revision == 3 ? 10_000 : 0
                return name.text
            }
            let other = own ^ 0x100
            let going = [name(1, by: own), name(4, by: own) + ".part"]
            let staying = [
                name(2, by: own), name(3, by: own), name(90, by: other), name(80, time: 2000, by: other),
                name(4, by: other) + ".part",
                name(4, by: own, cluster: 1) + ".part", "notes.part",
            ]
            for file in going + staying { try directory.write("backups/" + file) }

            let thread = self.thread(node, into: "backups")
            thread.start()
            defer { thread.stop() }
            try waitFor {
                observed.logEvents.all.count { $0.topic.kind == .custom } == 2 || thread.statistics.failures > 0
            }

            let files = try directory.list("backups")
            let made = try #require(files.filter { !staying.contains($0) }.first.flatMap { BackupName($0) })
            #expect(Set(files) == Set(staying + [made.text]))
            #expect((made.revision, made.timelineID, made.writer) == (5, own, own) && made.index > 1)

            let path = directory.path + "/backups/" + made.text
            let file = try BackupFile(path)
            try file.checkDigest()
            let report = try file.inspect()
            #expect(report.revision == 5 && report.totalKeys == 4)
            let counted = thread.statistics
            #expect(counted.lastTime == made.time && counted.lastBytes == report.totalBytes)
            #expect(counted.successes == 1 && counted.failures == 0 && counted.lastDuration > .zero)
            let saved = NodeLogEvent.backupSaved(
                file: path, revision: 5, bytes: report.totalBytes, took: counted.lastDuration, removed: 1)
            let others = NodeLogEvent.backupsOfOtherData(
                directory: directory.path + "/backups", count: 2, newest: name(90, by: other))
            #expect(observed.logEvents.all.filter { $0.topic.kind == .custom } == [saved, others])
        }
    }

    /// A missing parent is probably a disk that is not mounted.
    @Test func aDirectoryWithoutItsParentIsNotMadeAndTheFailureIsCounted() throws {
        try ObservedNode.run(in: directory) { observed in
            let thread = self.thread(observed.node, into: "disk/backups")
            thread.start()
            defer { thread.stop() }
            try waitFor { observed.logEvents.all.contains { $0.topic.kind == .custom } }
            let failed = observed.logEvents.all.filter { $0.topic.kind == .custom }.map(LogEventLine.init)
            #expect(failed.map(\.message) == ["backup failed"])
            #expect(failed.first?.fields.first?.value == .text(directory.path + "/disk/backups"))
            #expect(thread.statistics.failures == 1 && thread.statistics.successes == 0)
            #expect(try directory.list("") == ["data"])
        }
    }

    @Test func aCopyNeedsItsOwnSizeAndAReserve() throws {
        let error = #expect(throws: DiskSpace.Missing.self) { try DiskSpace.check(directory.path, for: 1 << 60) }
        let missing = try #require(error)
        #expect(missing.needed == 1 << 60 + 128 << 20)
        #expect(
            missing.description.hasPrefix("a copy needs \(missing.needed) free bytes on the disk of \(directory.path)"))
    }

    // MARK: The plan

    /// The plan of a member whose data directory is 0xA1.
    private func plan(_ names: [BackupName], keep: Int = 24) -> BackupPlan {
        var peerInfo = PeerInfo()
        peerInfo.incarnation = 0x7777_7777_0000_00A1
        var options = BackupOptions()
        options.keep = keep
        let view = BackupView(member: 3, leader: 1, voters: [3, 1, 2], reachable: [1, 2], peerInfo: peerInfo)
        return BackupPlan(names.map(\.text), cluster: 7, view: view, options: options)
    }

    private func backup(at time: Int64, revision: Int64 = 5, timelineID: UInt32 = 0xA1) -> BackupName {
        BackupName(cluster: 7, time: time, revision: revision, timelineID: timelineID, writer: 0xA1)
    }

    @Test func clocksMayDifferByAMinute() {
        let near = backup(at: 5060)
        let far = backup(at: 5061)
        #expect(plan([backup(at: 10), near, far]).newest(at: 5000) == near)
    }

    @Test func theNewBackupStaysWhateverIsToBeKept() {
        let names = (1...3).map { backup(at: $0, revision: $0) }
        let made = backup(at: 4, revision: 4)
        #expect((0...5).map { plan(names + [made], keep: $0).surplus(after: made).count } == [3, 3, 2, 1, 0, 0])
    }

    @Test func membersWithSeveralTimelinesAgreeOnTheLowest() {
        #expect(plan([]).name(cluster: 7, at: 9) == backup(at: 9, revision: 0))
        let names = [backup(at: 1, timelineID: 0x50), backup(at: 2, timelineID: 0x30), backup(at: 3, timelineID: 0x70)]
        #expect(plan(names).name(cluster: 7, at: 9) == backup(at: 9, revision: 0, timelineID: 0x30))
    }
}
