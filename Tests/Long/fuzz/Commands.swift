// Entries of the log, and the records that applying them leaves in the database.

import MoonraftKVCodec
import MoonraftMVCC

@testable import MoonraftSnapshots
@testable import MoonraftStateMachine

func commandHarnesses() -> [Harness] {
    let logs = (1...24).map { (seed: UInt64) in
        var random = RandomCommands(seed: seed)
        return (0..<8).map { _ in seed % 3 == 0 ? random.authCommand() : random.command() }
    }
    let everyKind = Command.Kind.allCases.map { Command.encode(kind: $0, body: [8, 1, 18, 1, 0x61]) }
    let machine = Machine()
    for entry in logs.joined() { machine.apply(entry) }
    machine.commit()
    let records = StateBucket.allCases.enumerated().flatMap { index, bucket in
        machine.backend.buckets[bucket, default: [:]].map { joined([[UInt8(index)], $0.key, $0.value]) }
    }
    var blocks: [[UInt8]] = []
    machine.store.writeIndex(blockBytes: 64) { blocks.append(Array($0)) }
    return [
        Harness("log", seeds: logs.map(joined) + everyKind) { input in
            let machine = Machine()
            for entry in parts(input) {
                _ = (Command.bodySize(of: entry), Command.tagBytes(of: entry))
                machine.apply(entry)
            }
            do { _ = try machine.restarted() } catch { fatalError("the member cannot start again: \(error)") }
        },
        Harness("stored state", seeds: records) { input in
            let part = parts(input, count: 3)
            let bucket = StateBucket.allCases[Int(try accepted(part[0].first)) % StateBucket.allCases.count]
            part[1].withUnsafeBytes { key in
                part[2].withUnsafeBytes { value in
                    _ = StoredState.isSound(bucket, key, value)
                    _ = (EtcdRecords.lease(value, clock: 1), EtcdRecords.user(value), EtcdRecords.role(value))
                }
            }
            let backend = MemoryBackend()
            backend.put(bucket, part[1], part[2])
            _ = try? Machine(restoring: backend)
        },
        Harness("saved index", seeds: [joined(blocks)]) { input in
            var loader = IndexLoader(configuration: MVCCConfiguration())
            for block in parts(input) { try check(block.withUnsafeBytes { loader.add($0) }) }
        },
        Harness(
            "commands of etcd",
            seeds: [message { $0.message(4, Put("a").message) }, message { $0.message(6, sampleTxn) }]
        ) {
            _ = try EtcdCommands.translate(parts($0).map { EtcdLog.Entry(index: 1, data: $0) }, alarms: [])
        },
    ]
}
