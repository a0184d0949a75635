// Property: the writes that plugins add commit in the revision of their command or not at all, and only if everything that
// the scripts have read still holds.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

private func added(_ key: String, _ value: String?, end: String = "", with path: String = "", lease: Int64 = 0)
    -> AddedWrite
{
    AddedWrite(author: "p", path: path, key: bytes(key), rangeEnd: bytes(end), value: value.map(bytes), lease: lease)
}

private func put(_ key: String, _ value: String = "", lease: Int64 = 0) -> [UInt8] {
    Command.encode(kind: .put, body: Put(key, value, lease: lease).message)
}

@Suite struct PluginWriteSetTests {
    private let machine = Machine()

    @Test func addedWritesShareTheRevisionAndNameTheirAuthor() throws {
        machine.put("old", "1")
        let result = machine.apply(put("a", "1")) { $0.writes = [added("b", "2"), added("old", nil)] }
        #expect(try machine.pairs() == "[a=1(c3 m3 v1) b=2(c3 m3 v1)]")
        #expect((0..<3).map { result.events?.plugin(of: $0) } == [nil, "p", "p"])
        #expect(result.body.isEmpty)
    }

    @Test func onlyTheLastAddedWriteOfAKeyHappens() throws {
        machine.put("k", "0")
        let result = machine.apply(put("a")) {
            $0.writes = [
                added("k", nil), added("k", "1"), added("k", "2"), added("x1", "1"), added("x", nil, end: "y"),
            ]
        }
        #expect(try machine.pairs("k", "z") == "[k=2(c2 m3 v2)]")
        #expect(result.events?.events.count == 2)
    }

    @Test func aTiedWriteRunsOnlyWithItsOperation() throws {
        let inner = Txn(
            [Compare("none", "", Outcome.greater, .version(0))], then: [.put(Put("x"))], else: [.get(Get("x"))])
        let txn = Command.encode(kind: .txn, body: Txn(then: [.txn(inner)], else: [.put(Put("y"))]).message)
        machine.apply(txn) { writeSet in
            writeSet.writes = ["success.0.success.0", "success.0.failure.0", "failure.0", "no.such.path", ""].map {
                added("ran:" + $0, "", with: $0)
            }
        }
        #expect(try machine.pairs() == "[ran:=(c2 m2 v1) ran:success.0.failure.0=(c2 m2 v1)]")
    }

    @Test func aCommandThatFailsWritesNothingThatWasAdded() throws {
        machine.grant(7, ttl: 10)
        let shared = SharedLease(id: 9, ttlSeconds: 5, lifetimeSeconds: 4)
        let errors = [
            machine.apply(put("a", lease: 8)) {
                $0.writes = [added("b", "", lease: 9)]
                $0.leases = [shared]
            },
            machine.apply(put("a")) { $0.writes = [added("b", "", lease: 8)] },
            machine.apply(Command.leaseRevoke(id: 7)) { $0.writes = [added("b", "", lease: 7)] },
        ].map(\.error)
        #expect(errors == [.leaseNotFound, .leaseNotFound, .leaseNotFound])
        machine.alarm(.activate, .noSpace)
        #expect(machine.apply(Command.leaseRevoke(id: 7)) { $0.writes = [added("b", "")] }.error == .noSpace)
        #expect(try machine.pairs() == "[]" && machine.state.leaseIDs() == [7])
    }

    @Test(arguments: [
        (TrackedRead.Expectation.unchanged(keys: 2, since: 3), true), (.unchanged(keys: 2, since: 2), false),
        (.unchanged(keys: 3, since: 3), false), (.keys(2), true), (.keys(1), false), (.keysAtLeast(1), true),
        (.keysAtLeast(3), false), (.size(keys: 2, bytes: 6), true), (.size(keys: 2, bytes: 5), false),
        (.value(bytes("1")), true), (.value(bytes("2")), false),
    ])
    func aReadThatNoLongerHoldsIsAConflict(expectation: TrackedRead.Expectation, holds: Bool) {
        machine.put("k1", "1")
        machine.put("k2", "2")
        let result = machine.apply(put("a")) {
            $0.reads = [TrackedRead(bytes("none"), [], .keys(0)), TrackedRead(bytes("k1"), bytes("l"), expectation)]
        }
        #expect(result.error == (holds ? nil : .conflict))
        #expect(result.unmet == (holds ? [] : [1]) && result.revision == (holds ? 4 : 3))
    }

    @Test func limitsCountAddedWrites() {
        let one = Precondition.encode([Precondition([Condition(.keysAtMost, key: [0], rangeEnd: [0], limit: 1)])])
        let entry = Command.requiring(one, for: put("a"))
        #expect(machine.apply(entry) { $0.writes = [added("b", "")] }.error == .preconditionNotMet)
        #expect(machine.apply(entry) { $0.writes = [added("a", "again")] }.error == nil)
    }

    @Test func aConditionOfAnOperationSeesTheWritesBeforeIt() {
        func isMet(_ condition: Condition, at position: OperationPosition) -> Bool {
            let txn = Txn(then: [.put(Put("parent", "open")), .put(Put("child"))], else: [.put(Put("other"))])
            let precondition = Precondition.encode([Precondition([condition], operation: position)])
            let entry = Command.requiring(precondition, for: Command.encode(kind: .txn, body: txn.message))
            return Machine().apply(entry) { $0.writes = [added("parent", nil), added("late", "")] }.error == nil
        }
        let isOpen = Condition(comparison: Compare("parent", "", Outcome.equal, .value("open")).message)
        for condition in [isOpen, Condition(.present, key: bytes("parent"))] {
            let positions: [OperationPosition] = [
                .own(path: "success.0"), .own(path: "success.1"), .own(path: "failure.0"), .added(0), .added(1),
            ]
            #expect(positions.map { isMet(condition, at: $0) } == [false, true, true, true, false])
        }
    }

    @Test func aSharedLeaseIsGrantedOnceAndObeysNoClient() throws {
        for (key, seconds) in [("a", Int64(10)), ("b", 9)] {
            machine.apply(put(key, lease: 9)) {
                $0.leases = [SharedLease(id: 9, ttlSeconds: seconds, lifetimeSeconds: 8)]
            }
        }
        let next = try machine.restarted()
        next.state.promote(now: next.now, extendMilliseconds: 0)
        next.clock += 4000
        _ = next.state.leaseRenew(9, now: next.now)
        #expect(next.secondsLeft(9) == 6 && next.keys(ofLease: 9) == ["a", "b"])
        #expect(next.revoke(9).error == .leaseIsShared)
        #expect(next.revoke(9, expired: true).events?.events.count == 2)
    }

    @Test func eachStepOfATimerIsTakenOnceAlsoAfterARestart() throws {
        func step(_ sequence: UInt64, on machine: Machine) -> ApplyError? {
            var state = TimerState()
            state.sequence = sequence
            state.cursor = []
            return machine.apply(Command.encode(kind: .txn, origin: .plugin, body: [])) {
                $0.timer = TimerStep(timer: "p/t", state: state)
                $0.writes = [added("ticks", "")]
            }.error
        }
        #expect([1, 1, 3].map { step($0, on: machine) } == [nil, .timerStepTaken, .timerStepTaken])
        let next = try machine.restarted()
        #expect(next.state.timers["p/t"]?.cursor == [])
        #expect([1, 2].map { step($0, on: next) } == [.timerStepTaken, nil])
        #expect(try next.pairs() == "[ticks=(c2 m3 v2)]")
    }

    @Test func aDamagedWriteSetNeverStopsTheProcess() {
        var writeSet = PluginWriteSet()
        writeSet.reads = [TrackedRead(bytes("k"), bytes("l"), .unchanged(keys: 0, since: 1))]
        writeSet.writes = [added("a", "1", lease: 9), added("b", nil, end: "c", with: "success.0")]
        writeSet.leases = [SharedLease(id: 9, ttlSeconds: 5, lifetimeSeconds: 4)]
        let encoded = writeSet.encoded
        for position in encoded.indices {
            for byte in [0, 1, 0x7F, 0xFF] as [UInt8] {
                var damaged = encoded
                damaged[position] = byte
                let result = Machine().apply(Command.adding(damaged, to: put("x")))
                #expect((result.error == nil) == (result.events != nil))
            }
        }
    }
}
