// Single records of the backend, as the tools for backups and migrations read, check and write them.
import MoonraftKVCodec
import Testing

@testable import MoonraftStateMachine

@Suite struct StoredRecordTests {
    private func message(_ write: (inout ByteWriter) -> Void) -> [UInt8] {
        var writer = ByteWriter()
        write(&writer)
        return writer.bytes
    }

    private func read(_ key: [UInt8], _ value: [UInt8], into meta: inout StoredMeta) -> Bool {
        key.withUnsafeBytes { key in value.withUnsafeBytes { meta.read(key, $0) } }
    }

    @Test func whatAToolWritesToMetaIsReadAgain() {
        var meta = StoredMeta()
        let absent = meta.changes.filter { $0.value == nil }.map { text($0.key) }
        #expect(
            absent == [
                "featureLevel", "finishedCompactRev", "forcedMembershipIndex", "history", "lastWrite", "origin",
                "scheduledCompactRev", "termStarts",
            ])
        meta.appliedIndex = 9
        meta.appliedTerm = 2
        meta.confState = [3]
        meta.forcedMembershipIndex = 4
        meta.currentRevision = 7
        meta.scheduledCompactRevision = 6
        meta.finishedCompactRevision = 0
        meta.lineage = Lineage(.bootstrap).restored()
        meta.origin = 5
        meta.featureLevel = FeatureLevel(number: 200)
        meta.lastWrite = ClientWrite(index: 8, term: 2, second: 1)
        var found = StoredMeta()
        let areSound = meta.changes.map { read($0.key, $0.value ?? [], into: &found) }
        #expect(found == meta && found.compactRevision == 6 && !areSound.contains(false))
    }

    @Test func aToolReadsTheMetaOfARunningMember() {
        let machine = Machine()
        machine.term = 9
        for value in ["1", "2", "3", "4"] { machine.put("k", value) }
        for revision in [3, 1] as [Int64] { machine.compact(revision) }
        machine.commit()
        var meta = StoredMeta()
        for (key, value) in machine.backend.buckets[.meta] ?? [:] { _ = read(key, value, into: &meta) }
        #expect([meta.appliedIndex, meta.appliedTerm] == [6, 9])
        #expect([meta.currentRevision, meta.scheduledCompactRevision, meta.finishedCompactRevision] == [5, 3, -1])
    }

    @Test func aDamagedPairIsNamedWhenAMemberStarts() {
        let negative = [UInt8](repeating: 0xFF, count: 8)
        let pairs: [(StateBucket, String, [UInt8])] = [
            (.meta, "consistent_index", [1]), (.meta, "term", [1]), (.meta, "forcedMembershipIndex", [1]),
            (.meta, "currentRevision", negative), (.meta, "leaseClock", negative), (.meta, "featureLevel", [1, 1]),
            (.meta, "scheduledCompactRev", StateBytes.revision(-2)), (.meta, "import", negative),
            (.meta, "finishedCompactRev", StateBytes.revision(-2)), (.meta, "importedFrom", [1]),
            (.meta, "finishedCompactRev", [UInt8](repeating: 0, count: 17)), (.lease, "k", [0x10, 5]),
            (.auth, "authEnabled", [2]), (.auth, "authRevision", StateBytes.bigEndian(0)), (.members, "1", []),
            (.membersRemoved, "0", []), (.cluster, "clusterVersion", bytes("3.6")), (.alarm, "k", []),
            (.plugins, "set/0000000000000002", [0x08, 1]), (.plugins, "piece/d/01/01", []),
            (.plugins, "piece/d/00/41", []), (.plugins, "numbers", [0x2A, 5]),
        ]
        for (bucket, key, value) in pairs {
            let backend = MemoryBackend()
            backend.put(bucket, bytes(key), value)
            #expect(throws: RestoreError.badBucket(bucket, key: bytes(key))) { _ = try Machine(restoring: backend) }
        }
    }

    @Test func aRecordIsSoundOnlyUnderItsOwnKey() {
        func isSound(_ bucket: StateBucket, _ key: [UInt8], _ value: [UInt8]) -> Bool {
            key.withUnsafeBytes { key in value.withUnsafeBytes { StoredState.isSound(bucket, key, $0) } }
        }
        let cases: [(bucket: StateBucket, key: [UInt8], other: [UInt8], value: [UInt8])] = [
            (.lease, StateBytes.bigEndian(7), StateBytes.bigEndian(8), [0x08, 7]),
            (.alarm, [0x10, 2], [0x10, 99], []),
            (.authRoles, bytes("a"), bytes("b"), [0x0A, 1, 0x61]),
            (.authUsers, bytes("a"), bytes("b"), [0x0A, 1, 0x61]),
            (.members, bytes("1f"), bytes("31"), [0x08, 31]),
            (.membersRemoved, bytes("1f"), bytes("01f"), bytes("removed")),
            (.auth, bytes("authEnabled"), bytes("authRevision"), [1]),
            (.plugins, bytes("set/0000000000000001"), bytes("set/1"), [0x08, 1]),
            (.cluster, bytes("downgrade"), bytes("clusterVersion"), bytes("x")),
        ]
        for (bucket, key, other, value) in cases {
            #expect(isSound(bucket, key, value) && !isSound(bucket, other, value), "\(bucket)")
        }
        let role = AuthRole(name: "a", permissions: [AuthPermission(.read, "z", "a")])
        #expect(!isSound(.authRoles, bytes("a"), message { role.encode(into: &$0) }))
    }

    @Test func aLeaseForEtcdHasWhatIsLeftNowButNeverNothing() {
        let owner: [UInt8] = [0x2A, 1, 0x75]
        // 50 of 60 seconds were left when the clock stood at 100.
        let record: [UInt8] = [0x08, 7, 0x10, 60, 0x18, 50, 0x20, 100] + owner
        for (clock, left) in [(0, 50), (1099, 50), (1100, 49), (49_100, 1), (99_000, 1)] as [(Int64, UInt8)] {
            let expected: [UInt8] = [0x08, 7, 0x10, 60, 0x18, left] + owner
            #expect(record.withUnsafeBytes { EtcdRecords.lease($0, clock: clock) } == expected)
        }
        let plain: [UInt8] = [0x08, 7, 0x10, 60]
        #expect(plain.withUnsafeBytes { EtcdRecords.lease($0, clock: 9000) } == plain)
        #expect(record.withUnsafeBytes { Array(StoredState.leaseWithoutTimeLeft($0)) } == plain)
    }

    @Test func usersAndRolesOfEtcdAreBroughtIntoOrder() {
        func user(_ roles: [AuthName]) -> [UInt8] { message { AuthUser(name: "u", roles: roles).encode(into: &$0) } }
        func role(_ ranges: [(String, String)]) -> [UInt8] {
            let role = AuthRole(name: "r", permissions: ranges.map { AuthPermission(.write, $0.0, $0.1) })
            return message { role.encode(into: &$0) }
        }
        #expect(user(["b", "a", "b"]).withUnsafeBytes { EtcdRecords.user($0) } == user(["a", "b"]))
        let stored = role([("a", "c"), ("a", "b"), ("b", "b"), ("", "b")])
        #expect(stored.withUnsafeBytes { EtcdRecords.role($0) } == role([("a", "b"), ("a", "c")]))
    }

    /// api/authpb/auth.proto of etcd.
    @Test func usersAndRolesHaveEtcdsFields() {
        let user = AuthUser(name: "a", passwordHash: "b", roles: ["c"])
        #expect(message { user.encode(into: &$0) } == [0x0A, 1, 0x61, 0x12, 1, 0x62, 0x1A, 1, 0x63])
        #expect(message { AuthUser(name: "a").encode(into: &$0) } == [0x0A, 1, 0x61, 0x22, 2, 0x08, 1])
        let role = AuthRole(name: "a", permissions: [AuthPermission(.readWrite, "b", "c")])
        #expect(message { role.encode(into: &$0) } == [0x0A, 1, 0x61, 0x12, 8, 0x08, 2, 0x12, 1, 0x62, 0x1A, 1, 0x63])
    }
}
