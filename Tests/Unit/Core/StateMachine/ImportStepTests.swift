// The single steps of a migration from etcd: what each one checks, replaces and returns.
import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct ImportStepTests {
    private let machine = Machine()

    @discardableResult
    private func step(
        _ action: ImportStep.Action, on machine: Machine? = nil, _ field: UInt32 = 3, _ list: [[UInt8]] = [],
        _ change: (inout ImportStep) -> Void = { _ in }
    ) -> ApplyResult {
        var step = ImportStep(action: action, source: 77, run: 5)
        change(&step)
        var body = ByteWriter()
        body.raw(step.proto.encoded)
        for element in list { body.message(field, element) }
        return (machine ?? self.machine).apply(Command.encode(kind: .importData, origin: .core, body: body.bytes))
    }

    private func message(_ write: (inout ByteWriter) -> Void) -> [UInt8] {
        var writer = ByteWriter()
        write(&writer)
        return writer.bytes
    }

    /// A pair of etcd's bucket "key", at revision 4.
    private func record(
        _ key: String = "k", sub: UInt64 = 0, created: Int64 = 4, modified: Int64 = 4, version: Int64 = 1,
        separator: String = "_", mark: String = ""
    ) -> [UInt8] {
        let place: [[UInt8]] = [StateBytes.bigEndian(4), bytes(separator), StateBytes.bigEndian(sub), bytes(mark)]
        return message { pair in
            pair.data(1, place.flatMap { $0 })
            pair.nested(2) { value in
                value.string(1, key)
                value.int64(2, created)
                value.int64(3, modified)
                value.int64(4, version)
            }
        }
    }

    private func account(_ bucket: String, _ key: String, _ value: [UInt8]) -> [UInt8] {
        message { pair in
            pair.string(1, bucket)
            pair.string(2, key)
            pair.message(3, value)
        }
    }

    private func user(_ name: String, roles: [AuthName] = []) -> [UInt8] {
        account("authUsers", name, message { AuthUser(name: AuthName(name), roles: roles).encode(into: &$0) })
    }

    private func role(_ name: String, _ permissions: [AuthPermission] = []) -> [UInt8] {
        let role = AuthRole(name: AuthName(name), permissions: permissions)
        return account("authRoles", name, message { role.encode(into: &$0) })
    }

    /// An undo to a time before the migration took the empty store for the state of that time.
    @Test func theImportedRevisionsHaveNoTimes() throws {
        var entry = Command.clusterVersion("3.6.0")
        Command.stamp(&entry, second: 1_000, elapsed: 0)
        _ = machine.apply(entry)
        step(.begin)
        step(.records, 3, [record()])
        #expect(step(.finish) { $0.revision = 4 }.error == nil)
        #expect(try machine.state.times.point(at: 500, current: 4) == nil && machine.state.times.seconds(of: 4) == nil)
    }

    @Test func theResponseSaysWhereTheMigrationStandsAlsoAfterARestart() throws {
        #expect(step(.ask).body.isEmpty && step(.ask).error == nil)
        step(.begin)
        let taken = step(.records, 3, [record("a"), record("b", sub: 1), record("c", sub: 2)])
        // Each record has a key of one byte and three numbers.
        #expect(taken.effect == .imported(bytes: 27))
        let restarted = try machine.restarted()
        let asked = step(.ask, on: restarted) { $0.run = 9 }
        #expect(taken.body == [0x10, 4, 0x18, 2, 0x20, 77, 0x28, 3, 0x48, 1] && asked.body == taken.body)
        #expect(restarted.state.importing == ImportState(source: 77, run: 5, last: Revision(main: 4, sub: 2)))

        let gap = step(.records, on: restarted) { $0.previous = Revision(main: 4, sub: 3) }
        let next = step(.records, on: restarted) {
            $0.previous = Revision(main: 4, sub: 2)
            $0.revision = 4
        }
        #expect(gap.error == .importGap && next.body == taken.body)
    }

    @Test func aMigrationNeedsASourceARunAndAClusterWithNothingInIt() {
        let nameless = [step(.begin) { $0.source = 0 }, step(.begin) { $0.run = 0 }]
        #expect(nameless.map(\.error) == [.malformed, .malformed])
        let entries = [
            Command.leaseGrant(id: 1, ttlSeconds: 5), Command.userAdd("u", passwordHash: "h"),
            Command.compact(revision: 1),
        ]
        for entry in entries {
            let used = Machine()
            used.apply(entry)
            #expect(step(.begin, on: used).error == .notEmpty)
        }
    }

    @Test func onlyRecordsThatEtcdCouldHaveWrittenAreTaken() {
        step(.begin)
        let wrong = [
            [record("")], [record(created: 0)], [record(created: 5)], [record(modified: 5)], [record(version: 0)],
            [record(separator: "-")], [record(mark: "x")], [record(mark: "tt")], [record(sub: 1 << 32)],
            [record("a"), record("b")],
        ]
        for (number, records) in wrong.enumerated() {
            #expect(step(.records, 3, records).error == .malformed, "\(number)")
        }
        #expect(step(.records, 3, [record(created: 2, version: 3)]).error == nil)
    }

    @Test func aCompactionCanBeSentTwice() {
        step(.begin)
        step(.records, 3, [record()])
        let results = ([5, 4, 4, 3] as [Int64]).map { revision in step(.compact) { $0.revision = revision } }
        #expect(results.map(\.error) == [.futureRevision, nil, nil, nil])
        let started = ApplyEffect.compactionStarted(revision: 4, physical: false)
        #expect(results.map { $0.effect == started } == [false, true, false, false])
    }

    @Test func theFirstStepWithLeasesReplacesThoseBefore() throws {
        step(.begin)
        var seen: [[Int64]] = []
        for (id, isFirst) in [(1, true), (2, false), (3, true)] as [(UInt8, Bool)] {
            step(.leases, 4, [[0x08, id, 0x10, 60]]) { $0.isFirst = isFirst }
            seen.append(try machine.restarted().state.leaseIDs().sorted())
        }
        #expect(seen == [[1], [1, 2], [3]])
    }

    @Test func noLeaseEndsBeforeTheCutOverWhereItsTimeBegins() {
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        step(.begin)
        step(.leases, 4, [[0x08, 1, 0x10, 60]])
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        machine.clock = 30_000
        #expect(machine.checkpoint() == nil && machine.state.nextLeaseDeadline == nil)
        machine.clock = 100_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9).isEmpty)
        step(.finish)
        #expect(machine.secondsLeft(1) == 60)
    }

    @Test func theFirstStepWithAccountsReplacesThoseBefore() {
        step(.begin)
        var seen: [[AuthName]] = []
        for (name, isFirst) in [("a", true), ("b", false), ("c", true)] {
            step(.accounts, 5, [user(name)]) { $0.isFirst = isFirst }
            seen.append(machine.state.auth.sortedUsers.map(\.name))
        }
        #expect(seen == [["a"], ["a", "b"], ["c"]])
    }

    @Test func accountsAreSortedAndOnlyTheStepSwitchesAuthenticationOn() {
        step(.begin)
        let sorted = [AuthPermission(.read, "a"), AuthPermission(.write, "a", "c"), AuthPermission(.read, "b")]
        let accounts = [
            user("u", roles: ["s", "r", "s"]), role("r", sorted.reversed() + [AuthPermission(.read, "z", "a")]),
            account("auth", "authEnabled", [1]), account("auth", "authRevision", StateBytes.bigEndian(9)),
        ]
        #expect(step(.accounts, 5, accounts).error == nil)
        let auth = machine.state.auth
        #expect(auth.users["u"]?.roles == ["r", "s"] && auth.roles["r"]?.permissions == sorted)
        #expect(auth.revision == 9 && !auth.isEnabled && auth.permissions(of: "u")?.allows(.write, "b") == true)
    }

    @Test func aNameMustFitIntoAKeyOfTheBackend() {
        step(.begin)
        for (length, error) in [(0, .malformed), (511, nil), (512, .nameTooLong)] as [(Int, ApplyError?)] {
            let name = String(repeating: "n", count: length)
            #expect(step(.accounts, 5, [user(name)]).error == error && step(.accounts, 5, [role(name)]).error == error)
        }
        #expect(step(.accounts, 5, [account("lease", "k", [1])]).error == .malformed)
    }

    @Test func everythingThatAMigrationBringsIsRejectedMeanwhile() {
        step(.begin)
        let rejected = Command.Kind.allCases.filter {
            machine.apply(Command.encode(kind: $0, body: [UInt8]())).error == .importing
        }
        let expected: [UInt8] = Array(1...7) + Array(12...22) + [39]
        #expect(rejected.map(\.rawValue) == expected)
    }
}
