// etcd's requests, members and directories in our terms, and ours in etcd's. Numbers are from etcd's
// raft_internal.proto.
import CMoonraftSupport
import Foundation
import MoonraftBase
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftSnapshots

@Suite struct EtcdTranslationTests {
    private func message(_ build: (inout ByteWriter) -> Void) -> [UInt8] {
        var writer = ByteWriter()
        build(&writer)
        return writer.bytes
    }

    private func translate(_ requests: [UInt8]..., alarms: [Alarm] = []) throws -> [[UInt8]] {
        try EtcdCommands.translate(requests.map { EtcdLog.Entry(data: $0) }, alarms: alarms)
    }

    // MARK: Requests

    @Test func everyRequestThatChangesDataBecomesItsCommand() throws {
        let kinds: [UInt32: Command.Kind] = [
            4: .put, 5: .deleteRange, 6: .txn, 7: .compact, 8: .leaseGrant, 9: .leaseRevoke, 10: .alarm,
            11: .leaseCheckpoint, 1000: .authEnable, 1011: .authDisable, 1100: .userAdd, 1101: .userDelete,
            1103: .userChangePassword, 1104: .userGrantRole, 1105: .userRevokeRole, 1200: .roleAdd, 1201: .roleDelete,
            1203: .roleGrantPermission, 1204: .roleRevokePermission,
        ]
        let body: [UInt8] = [0x0A, 1, 0x61]
        let reading: [UInt32] = [3, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302]
        for field in Array(kinds.keys) + reading {
            // etcd applies compactions, grants, alarms and checkpoints for any user.
            let origin: Command.Origin = [7, 8, 10, 11].contains(field) ? .core : .client
            let expected = kinds[field].map { [Command.encode(kind: $0, origin: origin, body: body)] } ?? []
            #expect(try translate(message { $0.message(field, body) }) == expected, "field \(field)")
        }
    }

    @Test func aRequestKeepsItsUser() throws {
        for user in ["ann", ""] {
            let request = message { request in
                request.nested(9) { $0.int64(1, 7) }
                request.nested(100) { header in
                    header.uint64(1, 99)
                    header.string(2, user)
                    header.uint64(3, 12)
                }
            }
            let caller = user.isEmpty ? nil : Caller(user: "ann", revision: .max)
            #expect(try translate(request) == [Command.leaseRevoke(id: 7, caller: caller)])
        }
    }

    @Test func onlyTheHashOfAPasswordMoves() throws {
        func request(_ field: UInt32, hashField: UInt32, hash: String) -> [UInt8] {
            message { request in
                request.nested(field) { change in
                    change.string(1, "ann")
                    change.string(2, "secret")
                    change.string(hashField, hash)
                }
            }
        }
        #expect(
            try translate(request(1100, hashField: 4, hash: "aGFzaA=="), request(1103, hashField: 3, hash: "aGFzaA=="))
                == [
                    Command.userAdd("ann", passwordHash: "hash"),
                    Command.userChangePassword("ann", passwordHash: "hash"),
                ])
        #expect(throws: EtcdCommands.Rejection.self) { try translate(request(1100, hashField: 4, hash: "")) }
        #expect(throws: EtcdCommands.Rejection.self) { try translate(request(1103, hashField: 3, hash: "")) }
    }

    @Test func exactlyTheAlarmsThatRemainAreClearedAtTheEnd() throws {
        func request(_ action: AlarmAction, _ member: MemberID, _ type: AlarmType) -> [UInt8] {
            let body = Command.alarm(action, member: member, type: type).dropFirst(Command.headerSize)
            return message { $0.message(10, Array(body)) }
        }
        let commands = try translate(
            request(.deactivate, 7, .noSpace), request(.activate, 9, .corrupt), request(.get, 8, .noSpace),
            alarms: [Alarm(member: 7, type: .noSpace), Alarm(member: 8, type: .noSpace)])
        #expect(
            commands.dropFirst(5) == [
                Command.alarm(.deactivate, member: 8, type: .noSpace, origin: .core),
                Command.alarm(.deactivate, member: 9, type: .corrupt, origin: .core),
            ])
    }

    // MARK: Buckets

    @Test func membersAreWrittenAsEtcdWritesThem() {
        func json(_ member: Member) -> String { String(decoding: EtcdBuckets.json(member), as: UTF8.self) }
        #expect(
            json(Member(id: 17, name: "n", peerURLs: ["p", "q"], clientURLs: ["c"]))
                == #"{"id":17,"peerURLs":["p","q"],"name":"n","clientURLs":["c"]}"#)
        #expect(
            json(Member(id: 17, name: "", peerURLs: [], clientURLs: [], isLearner: true))
                == #"{"id":17,"peerURLs":[],"isLearner":true}"#)
    }

    @Test func theMembershipIsWrittenAsEtcdWritesIt() {
        func json(_ state: ConfState) -> String { String(decoding: EtcdBuckets.json(state), as: UTF8.self) }
        #expect(json(ConfState(voters: [1, 2])) == #"{"voters":[1,2],"auto_leave":false}"#)
        #expect(
            json(ConfState(voters: [1], votersOutgoing: [2, 4], learners: [3], learnersNext: [4], autoLeave: true))
                == #"{"voters":[1],"learners":[3],"voters_outgoing":[2,4],"learners_next":[4],"auto_leave":true}"#)
    }

    @Test func ourOwnBucketsHaveAPrefixAndThoseOfEtcdHaveNone() {
        func found(_ name: String) -> String? {
            EtcdBuckets.bucket(named: Array(name.utf8)).map { "\($0.bucket.name) \($0.isOwn)" }
        }
        let etcds = [
            "alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease", "members", "members_removed", "meta",
        ]
        for name in etcds { #expect(found(name) == "\(name) false" && found("moonraft.\(name)") == nil) }
        let own = BackendBucket.plugins.name
        #expect(found("moonraft.\(own)") == "\(own) true" && found(own) == nil && found("moonraft") == nil)
    }

    // MARK: The log

    /// A segment of etcd's log: the checksum so far, entries with these indexes, and perhaps a snapshot.
    private func segment(_ indexes: [UInt64], snapshot: UInt64? = nil, _ checksum: inout UInt32) -> [UInt8] {
        var records: [(type: Int64, data: [UInt8])] = [(4, [])]
        for index in indexes { records.append((2, message { $0.uint64(3, index) })) }
        if let snapshot { records.append((5, message { $0.uint64(1, snapshot) })) }
        var bytes: [UInt8] = []
        for (type, data) in records {
            if type != 4 { checksum = moonraft_crc32c(checksum, data, data.count) }
            let record = message { [checksum] record in
                record.int64(1, type)
                record.uint64(2, UInt64(checksum))
                record.data(3, data)
            }
            bytes += withUnsafeBytes(of: UInt64(record.count).littleEndian) { [UInt8]($0) } + record
        }
        return bytes
    }

    private func indexes(_ directory: TemporaryDirectory, after applied: UInt64) throws -> [UInt64] {
        try EtcdLog(in: directory.path, after: applied).entries.map(\.index)
    }

    @Test func theLogIsReadAcrossSegmentsAndOnlyTheLastMayBeCut() throws {
        let directory = try TemporaryDirectory()
        let names = ["0000000000000000-0000000000000001.wal", "0000000000000001-0000000000000004.wal"]
        var checksum: UInt32 = 0
        let first = segment([1, 2, 3], &checksum)
        let second = segment([4, 5], &checksum)
        try directory.write(names[0], first)
        try directory.write(names[1], second)
        try directory.write("0000000000000002-0000000000000005.tmp", [1, 2, 3, 4, 5, 6, 7, 8, 9])
        #expect(try indexes(directory, after: 0) == [1, 2, 3, 4, 5] && indexes(directory, after: 2) == [3, 4, 5])

        try directory.write(names[1], second.dropLast())
        #expect(try indexes(directory, after: 2) == [3, 4])
        try directory.write(names[0], first.dropLast())
        #expect(throws: SnapshotError.self) { try indexes(directory, after: 2) }
        #expect(try indexes(directory, after: 3) == [4], "the first segment is not needed")

        // A segment of another log has another checksum at its beginning.
        checksum = 1
        try directory.write(names[0], first)
        try directory.write(names[1], segment([4, 5], &checksum))
        #expect(throws: SnapshotError.self) { try indexes(directory, after: 2) }
    }

    @Test func aGapOrASnapshotBeyondTheDatabaseIsRejected() throws {
        let directory = try TemporaryDirectory()
        var checksum: UInt32 = 0
        try directory.write("0000000000000000-0000000000000000.wal", segment([1, 2, 4], snapshot: 4, &checksum))
        let gap = #expect(throws: SnapshotError.self) { try indexes(directory, after: 1) }
        #expect(gap?.description.hasSuffix("entries 3 to 3 are missing") == true)
        let behind = #expect(throws: SnapshotError.self) { try indexes(directory, after: 3) }
        #expect(behind?.description.contains("a snapshot up to entry 4, but its database ends at entry 3") == true)
        #expect(try indexes(directory, after: 4).isEmpty)
    }
}
