// What a migration asks etcd, and what it sends to the new cluster.

import Moonraft
import MoonraftKVCodec
import MoonraftMigrationMessages
import MoonraftRPC
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftCommandKit
@testable import MoonraftMigrationCommands
@testable import MoonraftStateMachine

@Suite struct MigrationStepTests {
    /// Other tests block all threads for minutes.
    private static let timeout = Duration.seconds(3600)

    private let server: ScriptedServer

    init() throws { server = try ScriptedServer(adding: .migration) }

    private func session() throws -> Session {
        let command = try parse(
            "migrate --endpoints \(server.endpoint) --dial-timeout 1h --keepalive-time 0s", as: MigrateCommand.self)
        return try Session(command, printing: nil)
    }

    private func source() throws -> EtcdSource {
        let source = EtcdSource(try session().channel)
        source.timeout = Self.timeout
        return source
    }

    private func steps<Field>(_ field: (ImportStep) -> Field) throws -> [Field] {
        try server.messages("Import").map { message in try message.withUnsafeBytes { field(try ImportStep($0)) } }
    }

    @Test func eachStepBuildsOnTheLastResponse() async throws {
        server.on("Import", "7 2 5 9")
        let target = ImportTarget(try session().channel, source: 5)
        target.timeout = Self.timeout
        try await target.begin()
        #expect(target.last.main == 7 && target.last.sub == 2 && target.currentSource == 5 && target.keyCount == 9)
        try await target.add([], revision: 8, isComplete: true)
        try await target.compact(to: 6)
        try await target.finish()
        #expect(server.calls() == ["Import begin", "Import records", "Import compact", "Import finish"])
        let numbers = try steps { [Int64($0.source), $0.previous.main, $0.previous.sub, $0.revision] }
        #expect(numbers == [[5, 0, 0, 0], [5, 7, 2, 8], [5, 0, 0, 6], [5, 0, 0, 0]])
    }

    @Test func authenticationStaysOnWhileManyUsersAreReplaced() async throws {
        var accounts = SourceAccounts()
        // User {1 name, 3 roles}.
        let admin = Array("\n\u{1}z\u{1A}\u{4}root".utf8)
        for (bucket, key, value) in [
            ("auth", "authEnabled", [UInt8(1)]),
            ("authRoles", "a", [UInt8](repeating: 1, count: ImportTarget.batchBytes)),
            ("authRoles", "b", [1]), ("authUsers", "z", admin),
        ] {
            Array(key.utf8).withUnsafeBytes { key in
                value.withUnsafeBytes { accounts.take(Array(bucket.utf8), key, $0) }
            }
        }
        #expect(accounts.records.map { String(decoding: $0.key, as: UTF8.self) } == ["authEnabled", "z", "a", "b"])
        let target = ImportTarget(try session().channel, source: 5)
        target.timeout = Self.timeout
        try await target.replace(accounts, keepsAuth: true)
        #expect(try steps { "\($0.accounts.count) \($0.enablesAuth)" } == ["2 true", "1 true", "1 true"])
    }

    @Test func onlyTheFirstStepReplacesAndOnlyTheLastSwitchesAuthenticationOn() async throws {
        var accounts = SourceAccounts()
        func take(_ bucket: String, _ key: String, _ value: [UInt8]) {
            Array(key.utf8).withUnsafeBytes { key in
                value.withUnsafeBytes { accounts.take(Array(bucket.utf8), key, $0) }
            }
        }
        take("auth", "authRevision", [0, 0, 0, 0, 0, 0, 0, 0])
        #expect(accounts.records.isEmpty)
        take("auth", "authEnabled", [1])
        take("auth", "authRevision", [0, 0, 0, 0, 0, 0, 1, 2])
        take("authUsers", "authRevision", [UInt8](repeating: 1, count: ImportTarget.batchBytes))
        take("authUsers", "b", [1])
        #expect(accounts.version == .init(revision: 258, isEnabled: true))
        let target = ImportTarget(try session().channel, source: 5)
        target.timeout = Self.timeout
        try await target.replace(accounts)
        try await target.replace(leases: [:])
        let found = try steps { "\($0.action) \($0.accounts.count) \($0.isFirst) \($0.enablesAuth)" }
        #expect(
            found == [
                "accounts 2 true false", "accounts 1 false false", "accounts 1 false true", "leases 0 true false",
            ])
    }

    @Test func stepsEndBetweenRevisionsUnlessOneIsTooLarge() {
        var batch = RecordBatch()
        func add(_ records: [(revision: UInt8, kibibytes: Int)], isWhole: Bool) -> [String] {
            for (revision, size) in records {
                [UInt8](repeating: revision, count: size << 10).withUnsafeBytes {
                    batch.add(UnsafeRawBufferPointer(rebasing: $0[..<17]), $0)
                }
            }
            return batch.takeSteps(includingLastRevision: isWhole).map { "\($0.count)\($0.endsRevision ? "" : "+")" }
        }
        #expect(
            add([(1, 1400), (2, 100), (3, 100), (3, 100), (3, 100), (4, 100)], isWhole: true) == ["1", "1", "3", "1"])
        #expect(add([(5, 600), (5, 600), (5, 1), (6, 1)], isWhole: true) == ["1+", "2", "1"])
        // The rest of a fragmented response may continue its last revision.
        #expect(add([(7, 1), (8, 1)], isWhole: false) == ["1"] && add([], isWhole: false) == [])
        #expect(add([(8, 1)], isWhole: true) == ["2"] && add([], isWhole: true) == [])
    }

    @Test func aSearchFindsTheExactRevisionOfACompaction() async throws {
        let source = try source()
        let compacted = ScriptedServer.Response.rejection("etcdserver: mvcc: required revision has been compacted")
        // It asks for 2, 6, 8 and 7.
        server.on("Range", compacted, compacted, "", "")
        #expect(try await source.compaction(after: 2, upTo: 10) == 7)
        #expect(try await source.compaction(after: 7, upTo: 10) == nil)
    }

    @Test func onlyTheAlarmOfACutOverCounts() async throws {
        let source = try source()
        let own = "memberID: \(0x6D6F_6F6E_7261_6674) alarm: CORRUPT"
        server.on("Alarm", "alarms { memberID: 1 alarm: CORRUPT }", "alarms { \(own) }")
        #expect(try await [source.rejectsWrites(), source.rejectsWrites()] == [false, true])
        try await source.raise(alarm: 0x6D6F_6F6E_7261_6674)
        try await source.clear(alarms: [0x6D6F_6F6E_7261_6674])
        #expect(
            server.calls() == ["Alarm", "Alarm", "Alarm action: ACTIVATE \(own)", "Alarm action: DEACTIVATE \(own)"])
    }

    @Test func etcdsPlaceIsConfirmedByAMajority() async throws {
        let source = try source()
        server.on(
            "Range", "header { cluster_id: 1 member_id: 2 revision: 3 }", "count: 4", "",
            .rejection("etcdserver: mvcc: required revision has been compacted"), .rejection("etcdserver: no"))
        let place = try await source.place()
        #expect(try await source.keyCount() == 4 && place.cluster == 1 && place.revision == 3)
        #expect(
            server.calls() == [
                #"Range key: '\000' count_only: true"#, #"Range key: '\000' range_end: '\000' count_only: true"#,
            ])
        #expect(try await [source.isCompacted(2), source.isCompacted(2)] == [false, true])
        await #expect(throws: CallError.self) { try await source.isCompacted(2) }
    }

    @Test func afterTheDeadlineOnlyNewLeasesAreAskedFor() async throws {
        let source = try source()
        server.on("LeaseLeases", "leases { ID: 1 } leases { ID: 2 }")
        server.on("LeaseTimeToLive", "ID: 2 grantedTTL: 30", "ID: 2 grantedTTL: 30", "ID: 1 grantedTTL: 90")
        #expect(try await source.leases(known: [1: 60, 9: 60]) == [1: 60, 2: 30])
        #expect(try await source.leases(known: [1: 60], deadline: .now + Self.timeout) == [1: 90, 2: 30])
    }

    /// The records that a watch from revision 5 on brings, as revision and stored bytes, and why it ends.
    private func follow(_ responses: [String]) async throws -> (records: [String], end: SourceChanges.Ended?) {
        server.on("Watch", .init(responses))
        let changes = SourceChanges(try session(), from: 5)
        var batch = RecordBatch()
        var end: SourceChanges.Ended?
        do {
            for _ in 0..<100 { try await changes.collect(into: &batch, timeout: .seconds(1)) }
        } catch {
            end = error as? SourceChanges.Ended
        }
        let records = try batch.takeSteps(includingLastRevision: true).flatMap(\.records).withUnsafeBytes { bytes in
            try ImportStep(bytes).records.map { pair in
                let record = try ImportRecord(pair)
                let verb = record.isTombstone ? "deletes" : "puts"
                return "\(record.revision.main).\(record.revision.sub) \(verb) \(record.bytes.count)"
            }
        }
        return (records, end)
    }

    private func put(_ revision: Int) -> String {
        "events { kv { key: 'k' create_revision: 2 mod_revision: \(revision) version: 1 } }"
    }

    @Test func changesAreNumberedWithinTheirRevision() async throws {
        let deletion = "events { type: DELETE kv { key: 'k' mod_revision: 5 } }"
        let (records, end) = try await follow([put(5), deletion + put(6), "canceled: true cancel_reason: 'no'"])
        #expect(records == ["5.0 puts 9", "5.1 deletes 3", "6.0 puts 9"])
        #expect(end?.reason == "etcd ended the watch: no" && end?.isTemporary == false)
        #expect(
            server.calls() == [
                #"Watch create_request { key: '\000' range_end: '\000' start_revision: 5 fragment: true }"#
            ])
    }

    @Test func aGapOrACompactionCallsForAnotherSnapshot() async throws {
        let gap = try await follow([put(6), put(8)])
        #expect(gap.records == ["6.0 puts 9"] && gap.end?.isTemporary == true)
        #expect(try await follow([put(7)]).end?.isTemporary == true)
        #expect(try await follow(["canceled: true compact_revision: 6"]).end?.isTemporary == true)
    }

    @Test func aDryRunChangesNothingAndReportsWhetherTheClusterIsEmpty() throws {
        let console = try Console(adding: .migration)
        server.on("Range", "header { cluster_id: 5 revision: 9 } count: 8")
        server.on("LeaseLeases", "leases { ID: 1 }")
        server.on("UserList", "users: ['a', '\(String(repeating: "b", count: 511))']")
        server.on("RoleList", "roles: ['a', 'b', '\(String(repeating: "c", count: 512))']")
        server.on("MemberList", "members {}")
        server.on("Import", .rejection("unknown service", .unimplemented))
        console.server.on("Import", "", "", "7 0 5")
        console.server.on("Range", "header { revision: 1 }", "header { revision: 3 }")
        let states = [
            "empty", "has keys or their history, so it would be rejected",
            "has data up to revision 7, and waits for more",
        ]
        for state in states {
            var expected = Outcome.printed(
                "moves:     revision 9, 8 keys with their history", "           1 lease, 2 users, 3 roles",
                "stays:     1 member, 0 alarms, tokens of users",
                "rejected:  the name \(String(repeating: "c", count: 32))... is longer than 511 bytes",
                "note:      with authentication, Status and LeaseKeepAlive need a login. Up to 3.5.16, etcd asked for",
                "           none. RabbitMQ and etcd grpc-proxy need auth.anonymous-status-and-keepalive",
                "new cluster: \(state)")
            expected.err = "Error: the migration would be rejected\n"
            expected.code = 1
            #expect(try console.run("migrate --dry-run --from \(server.endpoint)") == expected)
        }
        let reads = ["Import ask", "Status", "Range", "LeaseLeases", "UserList", "RoleList"]
        #expect(console.server.calls().allSatisfy { call in reads.contains { call.hasPrefix($0) } })
    }

    @Test func aRevisionThatIsNoNumberIsUnknown() async throws {
        server.on("AuthStatus", .rejection("unknown method", .unimplemented))
        server.serve("/metrics", "\netcd_debugging_auth_revision NaN\n")
        #expect(try await source().accountsVersion() == nil)
    }
}

@Suite struct CopyReportTests {
    @Test(arguments: [(true, "40"), (false, "56")])
    func aWorkingLinkShowsBothRevisionsAsOfOneMoment(isAlive: Bool, shown: String) {
        let report = Moonraftpb_MigrationReport.with {
            $0.header.revision = 56
            $0.isLinkAlive = isAlive
            $0.link.etcdRevision = 40
            $0.link.moonraftRevision = 40
        }
        #expect(MigrationReport(report: report).sizeLines[1].split(separator: " ") == ["Revision", "40", shown[...]])
    }
}
