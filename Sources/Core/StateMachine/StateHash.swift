import CMoonraftSupport
import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    /// A hash that members compare at equal log indexes. It takes no time that grows with the number of keys. It covers
    /// the live keys with their values, the revisions, users and roles, the members, and the number of leases.
    package var runningHash: UInt32 {
        var writer = ByteWriter(capacity: 256)
        writer.uint64(1, store.liveHash)
        writer.int64(2, store.currentRevision)
        writer.int64(3, store.compactRevision)
        writer.int64(4, Int64(leaseCount))
        writer.nested(5) { auth.encode(into: &$0) }
        for member in members { writer.uint64(6, member.id.rawValue) }
        writer.uint64(7, plugins.activation)
        writer.uint64(8, namedRecords.changeCount)
        return writer.bytes.withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
    }

    /// False for data of a release before 0.6, until the raise of its level has evened out how its users were noted.
    package var hasComparableHash: Bool { featureLevel >= .release06 }

    /// A hash of all replicated state. It is equal on members that have applied the same entries. For tests and the
    /// simulator, because it reads every record. Do not call it inside a batch.
    package func stateHash() -> UInt32 {
        var writer = ByteWriter(capacity: 1024)
        writer.uint64(1, appliedIndex)
        writer.uint64(2, appliedTerm)
        writer.int64(3, store.currentRevision)
        writer.int64(4, store.compactRevision)
        for lease in lessor.sortedByID {
            writer.message(5, lease.record)
            for key in lease.sortedKeys() {
                writer.message(6, key)
            }
        }
        for alarm in alarms {
            writer.message(7, alarm.encoded)
        }
        for member in members {
            writer.message(8, member.encoded)
        }
        writer.string(9, clusterVersion ?? "")
        writer.uint64(10, UInt64(recordsHash()))
        for id in removedMembers { writer.uint64(11, id.rawValue) }
        writer.int64(12, lessor.clock)
        writer.nested(13) { auth.encode(into: &$0) }
        if !plugins.isUnused { writer.message(14, plugins.hashedBytes) }
        writer.uint64(15, UInt64(featureLevel.number))
        if let importing { writer.message(16, importing.stored) }
        writer.uint64(17, importedFrom)
        writer.data(18, timers.encoded)
        writer.data(19, lineage.encoded)
        writer.data(20, times.encoded)
        writer.data(22, namedRecords.encoded)
        return Self.fold(writer.bytes)
    }

    private func recordsHash() -> UInt32 {
        do throws(MVCCError) {
            return try store.hash(revision: store.currentRevision, reader: reader).hash
        } catch {
            preconditionFailure("hash at the current revision failed: \(error)")
        }
    }

    /// FNV-1a.
    private static func fold(_ bytes: [UInt8]) -> UInt32 {
        bytes.reduce(0x811C_9DC5) { ($0 ^ UInt32($1)) &* 0x0100_0193 }
    }
}
