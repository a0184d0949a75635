// Property: after a migration the cluster is equal to the one that the data came from, whatever was sent twice. Until its
// end nobody else changes anything. Method: one state machine takes the place of etcd.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct ImportTests {
    private static let etcd: UInt64 = 77

    /// A cluster with history, deleted keys, leases, users and roles.
    private func source() -> Machine {
        let machine = Machine()
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        machine.grant(7, ttl: 60)
        for number in 0..<40 { machine.put("k\(number % 15)", "\(number)", lease: number % 3 == 0 ? 7 : 0) }
        machine.delete("k1", "k3")
        machine.apply(Command.roleAdd("r"))
        machine.apply(Command.userAdd("u", passwordHash: "hash"))
        machine.apply(Command.userGrantRole("r", to: "u"))
        return machine
    }

    private struct Pair {
        var revision: Revision
        var key, value: [UInt8]
    }

    /// All records as etcd stores them.
    private func records(_ machine: Machine) -> [Pair] {
        machine.commit()
        return machine.backend.records.sorted { $0.key < $1.key }.map { revision, record in
            let key =
                StateBytes.bigEndian(UInt64(revision.main)) + [0x5F] + StateBytes.bigEndian(UInt64(revision.sub))
                + (record.isTombstone ? [0x74] : [])
            return Pair(revision: revision, key: key, value: [UInt8](record.bytes))
        }
    }

    private func step(
        _ action: ImportStep.Action, records: [Pair] = [], leases: [[UInt8]] = [], accounts: [[UInt8]] = [],
        source: UInt64 = Self.etcd,
        _ change: (inout ImportStep) -> Void = { _ in }
    ) -> [UInt8] {
        var step = ImportStep(action: action, source: source, run: 1)
        change(&step)
        var body = ByteWriter()
        body.raw(step.proto.encoded)
        for record in records {
            body.nested(3) {
                $0.data(1, record.key)
                $0.data(2, record.value)
            }
        }
        for lease in leases { body.message(4, lease) }
        for account in accounts { body.message(5, account) }
        return Command.encode(kind: .importData, body: body.bytes)
    }

    private func hash(_ machine: Machine) throws -> UInt32 {
        try machine.store.hash(revision: 0, reader: machine.state.reader).hash
    }

    @Test func aClusterArrivesAsItWas() throws {
        let source = source()
        let all = records(source)
        let target = Machine()
        target.state.promote(now: target.now, extendMilliseconds: 0)
        #expect(target.apply(step(.begin)).error == nil)
        // In parts that overlap, with a restart between them.
        #expect(target.apply(step(.records, records: Array(all[..<20]))).effect != .none)
        target.commit()
        let later = try Machine(restoring: target.backend)
        later.state.promote(now: later.now, extendMilliseconds: 0)
        #expect(later.state.importing?.last == all[19].revision)
        let rest = step(.records, records: Array(all[10...])) { $0.previous = all[9].revision }
        #expect(later.apply(rest).error == nil)
        #expect(later.apply(rest).error == nil)
        var lease = ByteWriter()
        for (field, number) in [(1, 7), (2, 60), (3, 20)] as [(UInt32, Int64)] { lease.int64(field, number) }
        #expect(later.apply(step(.leases, leases: [lease.bytes]) { $0.isFirst = true }).error == nil)
        #expect(later.apply(step(.finish)).effect == .importEnded)

        #expect(later.store.currentRevision == source.store.currentRevision)
        #expect(try hash(later) == hash(source))
        #expect(later.keys(ofLease: 7) == source.keys(ofLease: 7))
        #expect(later.state.leaseTimeToLive(7, now: later.now, withKeys: false)?.remainingSeconds == 20)
        #expect(later.state.importing == nil && later.backend.buckets[.meta]?[Array("import".utf8)] != nil)
        later.commit()
        #expect(later.backend.buckets[.meta]?[Array("import".utf8)] == nil)
        #expect(later.apply(step(.begin) { $0.run = 2 }).error == .importOver)
        #expect(try later.restarted().apply(step(.begin) { $0.run = 2 }).error == .importOver)
        let put = later.put("new", "1")
        #expect(put.revision == source.store.currentRevision + 1)
    }

    /// The newest records of etcd were deletions that it has compacted.
    @Test func theRevisionIsThatOfEtcd() throws {
        let machine = Machine()
        machine.apply(step(.begin))
        #expect(machine.apply(step(.records, records: [records(source())[0]]) { $0.revision = 90 }).revision == 90)
        #expect(machine.state.importing?.last == Revision(main: 90, sub: 0))
        #expect(
            machine.apply(step(.compact) { $0.revision = 90 }).effect
                == .compactionStarted(revision: 90, physical: false))
        machine.apply(step(.finish))
        #expect(try machine.restarted().put("k", "v").revision == 91)
    }

    /// Nobody may see the data before the users and roles are final.
    @Test func nobodyReadsMeanwhile() throws {
        let all = records(source())
        let machine = Machine()
        machine.apply(step(.begin))
        machine.apply(step(.records, records: all))
        func read(_ machine: Machine) throws(MVCCError) -> Int64 {
            var writer = ByteWriter()
            let key: [UInt8] = [0]
            let everything = key.withUnsafeBytes { RangeQuery(key: $0, rangeEnd: $0) }
            return try machine.store.range(everything, reader: machine.state.reader, into: &writer).count
        }
        #expect(throws: MVCCError.sealed) { try read(machine) }
        machine.commit()
        let restarted = try Machine(restoring: machine.backend)
        #expect(throws: MVCCError.sealed) { try read(restarted) }
        restarted.apply(step(.finish))
        #expect(try read(restarted) > 0)
    }

    /// A user of etcd is needed for everything that follows the users, also for the end.
    @Test func usersComeFirst() {
        let machine = Machine()
        machine.apply(step(.begin))
        var root = ByteWriter()
        root.string(1, "root")
        root.string(3, "root")
        var account = ByteWriter()
        account.string(1, "authUsers")
        account.string(2, "root")
        account.message(3, root.bytes)
        let accounts = step(.accounts, accounts: [account.bytes]) {
            $0.isFirst = true
            $0.enablesAuth = true
        }
        let result = machine.apply(accounts)
        #expect(result.effect == .usersImported)
        #expect(machine.state.auth.isEnabled)
        #expect(machine.apply(step(.finish)).error == .userNameEmpty)
        #expect(machine.state.importing != nil)
    }

    /// The end that a run has sent before it was killed must not open the cluster while etcd accepts writes again.
    @Test func aNewRunReplacesTheOldOne() {
        let machine = Machine()
        machine.apply(step(.begin))
        #expect(machine.apply(step(.begin) { $0.run = 2 }).error == nil)
        #expect(machine.apply(step(.finish)).error == .importTakenOver)
        #expect(machine.apply(step(.finish) { $0.run = 2 }).effect == .importEnded)
    }

    @Test func nobodyElseWritesMeanwhile() {
        let machine = Machine()
        machine.apply(step(.begin))
        #expect(machine.put("k", "v").error == .importing)
        #expect(machine.grant(1, ttl: 60).error == .importing)
        #expect(machine.apply(Command.roleAdd("r")).error == .importing)
        #expect(machine.apply(Command.compact(revision: 1, origin: .core)).error == .importing)
        #expect(machine.apply(step(.begin, source: 5)).error == .importing)
        #expect(machine.apply(step(.records, source: 5)).error == .notImporting)
        #expect(machine.apply(Command.alarm(.activate, member: 1, type: .noSpace)).error == nil)
    }

    @Test func onlyAnEmptyClusterIsFilled() {
        let machine = Machine()
        machine.put("k", "v")
        #expect(machine.apply(step(.begin)).error == .notEmpty)
        let other = Machine()
        other.apply(Command.roleAdd("r"))
        #expect(other.apply(step(.begin)).error == .notEmpty)
        #expect(Machine().apply(step(.finish)).error == .notImporting)
    }

    /// A step changes everything or nothing.
    @Test func wrongRecordsChangeNothing() {
        let all = records(source())
        let machine = Machine()
        machine.apply(step(.begin))
        let gap = step(.records, records: Array(all[5...])) { $0.previous = all[4].revision }
        #expect(machine.apply(gap).error == .importGap)
        var wrong = [all[0], all[1], all[0]]
        #expect(machine.apply(step(.records, records: wrong)).error == .malformed)
        wrong = [all[0], Pair(revision: all[1].revision, key: all[1].key, value: all[0].value)]
        #expect(machine.apply(step(.records, records: wrong)).error == .malformed)
        wrong = [all[0], Pair(revision: all[1].revision, key: [1, 2], value: [])]
        #expect(machine.apply(step(.records, records: wrong)).error == .malformed)
        #expect(machine.store.currentRevision == 1 && machine.store.keyCount == 0)
    }
}
