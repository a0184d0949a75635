// The files of a data directory, and backups.

import Foundation
import MoonraftDisk
import MoonraftFormats
import MoonraftWire

@testable import MoonraftMigration
@testable import MoonraftSnapshots
@testable import MoonraftNode
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks
@testable import MoonraftReplica
@testable import MoonraftStateMachine
@testable import MoonraftStorage

func storageHarnesses() throws -> [Harness] {
    let directory = try emptyDirectory("files")
    let segment = "0000000000000000-0000000000000000.wal"
    let entry = message {
        $0.uint64(3, 1)
        $0.message(4, [34, 3, 10, 1, 0x61])
    }
    let record: [UInt8] = [8, 2, 16, 1, 26, UInt8(entry.count)] + entry
    let snapshot = EtcdFile_Snapshot.with {
        $0.store = Data(#"{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"a1":{}}}}}}}}"#.utf8)
        $0.metadata.confState.voters = [0xA1]
    }
    let snapshotFile = EtcdFile_SnapshotFile.with {
        $0.crc = 1
        $0.data = Data(snapshot.encoded)
    }
    let codec = RecordCodec()
    let plain = message {
        $0.message(1, [0x61])
        $0.message(5, [UInt8](repeating: 7, count: 1000))
    }
    let compressed = [try accepted(plain.withUnsafeBytes { codec.compress($0).map(Array.init) })]
    return [try logHarness()] + (try backupHarnesses()) + [
        raw("compressed record", compressed) { try accepted(codec.plain($0)) },
        Harness("Raft snapshot of etcd", seeds: [snapshotFile.encoded]) { input in
            try write(input, to: "\(directory)/1-1.snap")
            try check(!EtcdRaftSnapshot.newest(in: directory, upTo: .max).members.isEmpty)
        },
        Harness("log of etcd", seeds: [[UInt8(record.count), 0, 0, 0, 0, 0, 0, 0] + record]) { input in
            try write(input, to: "\(directory)/\(segment)")
            try check(!EtcdLog(in: directory, after: 0).entries.isEmpty)
        },
        try fileHarness("roster") { directory in
            var incarnations = IncarnationTable()
            incarnations.add(1, 2)
            try IncarnationStore(disk: PosixDisk(), directory: directory).save(incarnations)
        } read: {
            _ = try IncarnationStore(disk: PosixDisk(), directory: $0).load()
        },
        try fileHarness("positions") {
            try FeedPositions(directory: $0, clusterID: 1).write([("feed", 7)])
        } read: {
            _ = try FeedPositions(directory: $0, clusterID: 1).read()
        },
        try fileHarness("state") { directory in
            let state = try DurableState(AtomicFile(directory: directory, name: "state"))
            _ = state.increment([0x61], by: 2)
            try state.save()
        } read: {
            _ = try DurableState(AtomicFile(directory: $0, name: "state")).increment([0x61], by: 1)
        },
        try fileHarness("spool") { directory in
            let spool = try SpoolBacklog(directory: directory, maxBytes: 1 << 20)
            try bytes("{}\n{}\n{}\n").withUnsafeBytes { try spool.append($0, count: 3) }
            _ = spool.drop(try accepted(try spool.first(1, bytes: 100)))
            spool.save()
        } read: { directory in
            let spool = try SpoolBacklog(directory: directory, maxBytes: 1 << 20)
            _ = try SpoolBacklog.contents(of: directory).lines
            _ = spool.drop(try accepted(try spool.first(2, bytes: 100)))
        },
    ]
}

/// The parts of an input replace the files that `make` writes.
private func fileHarness(
    _ name: String, make: (String) throws -> Void, read: @escaping (String) throws -> Void
) throws -> Harness {
    let directory = try emptyDirectory(name)
    try make(directory)
    let paths = try PosixDisk().list(directory).map { "\(directory)/\($0)" }
    return Harness(name, seeds: [joined(try paths.map(contents))]) { input in
        for file in try PosixDisk().list(directory) { unlink("\(directory)/\(file)") }
        for (path, part) in zip(paths, parts(input)) { try write(part, to: path) }
        try read(directory)
    }
}

private func logHarness() throws -> Harness {
    var configuration = WALConfiguration()
    configuration.segmentBytes = 512
    return try fileHarness("log") { directory in
        let log = try WAL.create(
            disk: PosixDisk(), directory: directory, configuration: configuration,
            metadata: WALMetadata(clusterID: 1, memberID: 2, salt: 3))
        try log.append(WALHardState(term: 1))
        for index in 1...8 as ClosedRange<UInt64> {
            try bytes("entry").withUnsafeBytes { try log.append(WALEntry(index: index, term: 1, kind: 0, payload: $0)) }
            try log.append(WALHardState(term: 1, vote: 2, commit: index))
            _ = try log.flush()
        }
        try log.append(WALSnapshot(index: 2, term: 1), restartsLog: false)
        _ = try log.flush()
        try log.close()
    } read: { directory in
        try WAL.open(disk: PosixDisk(), directory: directory, configuration: configuration, replayFrom: 1) { _ in }
            .wal.close()
    }
}

/// Pages are mostly empty, so an input holds only the start and the end of each.
private func backupHarnesses() throws -> [Harness] {
    let directory = try emptyDirectory("backups")
    let options = nodeOptions(in: directory)
    let node = try Node(options: options) { fatalError($0) }
    node.start(sinks: [])
    try check(node.waitUntilReady(seconds: 60) && node.waitUntilPublished(seconds: 60))
    let commands = [
        Command.leaseGrant(id: 5, ttlSeconds: 600), Command.encode(kind: .put, body: Put("a", "1", lease: 5).message),
        Command.encode(kind: .txn, body: sampleTxn), Command.encode(kind: .roleAdd, body: [10, 1, 0x72]),
    ]
    for command in commands { try check(node.propose(command, waiter: nil)) }
    sleep(1)
    node.stop()
    let page = 4096
    return try [(BackendCopyFormat.moonraft, 160, 1024), (.etcd, 768, 0)].map { format, head, tail in
        let path = "\(directory)/\(format)"
        _ = try SnapshotSave.run(options, to: path, format: format)
        let file = try contents(of: path)
        let seed = stride(from: page, through: file.count, by: page).flatMap {
            file[($0 - page)...].prefix(head) + file[..<$0].suffix(tail)
        }
        return Harness("backup of \(format)", seeds: [seed]) { input in
            var file: [UInt8] = []
            for end in stride(from: head + tail, through: input.count, by: head + tail) {
                file += input[(end - head - tail)..<(end - tail)]
                file += [UInt8](repeating: 0, count: page - head - tail)
                file += input[(end - tail)..<end]
            }
            try write(file, to: path)
            _ = try BackupFile(path).inspect()
        }
    }
}
