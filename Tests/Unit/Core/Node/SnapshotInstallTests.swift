// Installs another member's data file while clients read. Tests the backend thread, the store and the readers
// together.

import Foundation
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftNode
@testable import MoonraftTestBasics

@Suite struct SnapshotInstallTests {
    private let path = FileManager.default.temporaryDirectory
        .appendingPathComponent("moonraft-install-\(UUID().uuidString)").path

    init() throws {
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    private func backend(_ name: String) throws -> Backend {
        try Backend(path: path + "/" + name, configuration: BackendConfiguration(mapBytes: 256 << 20))
    }

    private func machine(_ backend: Backend) throws -> StateMachine {
        var store = MVCCConfiguration()
        // Every read comes from the backend, in several chunks.
        store.recentRecordBytes = 0
        store.rangeChunkKeys = 64
        let machine = StateMachine(
            store: MVCCStore(configuration: store),
            reader: try LMDBRecordReader(backend, fatal: { fatalError($0) }),
            configuration: StateMachineConfiguration())
        let reader = try backend.makeReader()
        try reader.renew()
        try machine.restore(from: BackendStateReader(reader: reader, fatal: { fatalError($0) }))
        return machine
    }

    /// Applies puts of `PREFIX-0000` and on, and commits.
    private func fill(
        _ backend: Backend, _ machine: StateMachine, _ prefix: String, count: Int
    ) throws {
        machine.confState = ConfState(voters: [1]).encoded
        machine.store.beginBatch()
        let first = machine.appliedIndex + 1
        for number in 0..<count {
            let digits = String(number)
            let key = Array((prefix + String(repeating: "0", count: 4 - digits.count) + digits).utf8)
            let body = [0x0A, UInt8(key.count)] + key + [0x12, UInt8(key.count)] + key
            _ = machine.apply(
                index: first + UInt64(number), term: 1, data: Command.encode(kind: .put, body: body),
                now: LeaseTime(milliseconds: 0))
        }
        machine.store.endBatch()
        let pending = try #require(machine.freeze())
        try backend.update { transaction throws(BackendError) in
            try transaction.write(pending)
        }
        if let records = pending.records { machine.store.release(records) }
    }

    private func thread(_ backend: Backend) -> BackendThread {
        BackendThread(
            backend: backend, slowTime: .seconds(1), status: NodeStatus(),
            fatal: { fatalError($0) }, onCommitted: { _ in }, onSlow: { _ in })
    }

    /// Reads all keys in a loop until told to stop.
    ///
    /// - Returns: how many reads saw the old state, and how many the new one.
    private func readAll(
        _ store: MVCCStore, _ backend: Backend, _ readers: Readers
    ) throws -> (old: Int, new: Int) {
        let reader = try LMDBRecordReader(backend, fatal: { fatalError($0) })
        var seen = (old: 0, new: 0)
        let all: [UInt8] = [0]
        while true {
            let isLast = readers.isStopped.load(ordering: .acquiring)
            var writer = ByteWriter()
            do {
                _ = try all.withUnsafeBytes { all in
                    try store.range(
                        RangeQuery(key: all, rangeEnd: all), reader: reader, into: &writer)
                }
            } catch MVCCError.compacted {
                // The store changed between two chunks. A real client gets this error and asks again.
                continue
            }
            let text = String(decoding: writer.bytes, as: UTF8.self)
            let old = text.components(separatedBy: "old-").count - 1
            let new = text.components(separatedBy: "new-").count - 1
            // Key and value of each record.
            #expect((old, new) == (600, 0) || (old, new) == (0, 1000))
            if old > 0 { seen.old += 1 } else { seen.new += 1 }
            if seen == (1, 0) { readers.started.add(1, ordering: .releasing) }
            if isLast { return seen }
        }
    }

    /// A reader sees the records and the index change at the same moment, although the file is replaced earlier.
    /// (The two states have records of different keys at the same revisions.)
    @Test func readersNeverSeeIndexAndRecordsOfDifferentStates() throws {
        let leader = try backend("leader")
        let leaderMachine = try machine(leader)
        try fill(leader, leaderMachine, "new-", count: 500)
        let snapshot = try leader.snapshot()
        let metadata = try ReceivedSnapshots.metadata(of: snapshot)
        #expect(metadata == SnapshotMetadata(index: 500, term: 1, confState: ConfState(voters: [1])))
        var bytes = [UInt8](repeating: 0, count: Int(snapshot.byteCount))
        try bytes.withUnsafeMutableBytes { try snapshot.read(at: 0, into: $0) }
        let file = path + "/arrived"
        try Data(bytes).write(to: URL(fileURLWithPath: file))

        let follower = try backend("follower")
        let followerMachine = try machine(follower)
        try fill(follower, followerMachine, "old-", count: 300)
        let thread = thread(follower)
        thread.start()
        let progress = Readers()
        let results = Mailbox<(old: Int, new: Int)>(capacity: 4)
        let store = followerMachine.store
        let readers = (0..<2).map { number in
            OwnedThread(name: "reader \(number)") {
                do { results.post(try readAll(store, follower, progress)) } catch { Issue.record(error) }
            }
        }
        try waitFor { progress.started.load(ordering: .acquiring) == 2 }
        let installed = Mailbox<InstalledSnapshot>(capacity: 1)
        thread.install(file: file, store: store.configuration) { installed.post($0) }
        var arrived: [InstalledSnapshot] = []
        installed.take(into: &arrived, deadline: Instant.now + .seconds(20))
        let taken = try #require(arrived.first)
        #expect(!FileManager.default.fileExists(atPath: file))
        // The new file is in place, and readers still get the old state.
        usleep(50_000)
        followerMachine.reset()
        try followerMachine.restore(
            from: taken.state, contents: taken.contents, activate: taken.activate)
        usleep(50_000)
        progress.isStopped.store(true, ordering: .releasing)
        for reader in readers { reader.join() }
        var seen: [(old: Int, new: Int)] = []
        results.take(into: &seen, deadline: .distantPast)
        #expect(seen.count == 2 && seen.allSatisfy { $0.old > 0 && $0.new > 0 })

        #expect(followerMachine.appliedIndex == 500)
        #expect(followerMachine.store.currentRevision == leaderMachine.store.currentRevision)
        // The follower accepts new writes, and its file can be opened again.
        try fill(follower, followerMachine, "new-", count: 501)
        thread.drain()
        thread.stop()
        let again = try machine(try backend("follower"))
        #expect(again.appliedIndex == 1001)
        #expect(again.store.keyCount == 501)
        try? FileManager.default.removeItem(atPath: path)
    }
}

/// Shared with threads.
private final class Readers: Sendable {
    /// How many have read the old state.
    let started = Atomic(0)
    let isStopped = Atomic(false)
}
